// The software bill of materials of a package, in CycloneDX 1.5.
import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { GCC_RUNTIME_LICENSE, LINKED_LICENSES } from './copyright.mjs'

/** The SBOM's place in the staged tree. */
export const SBOM_PATH = 'usr/share/shoal/sbom.cdx.json'

/** Entries of `process.versions` that number an interface or a data set, and are no software. */
const NOT_LIBRARIES = ['node', 'modules', 'napi', 'cldr', 'tz', 'unicode']

/** conda-forge's names for libraries of `process.versions`, which has the versions of the headers at compile time. */
const CONDA_NAMES = {
  ares: 'c-ares',
  brotli: 'libbrotlicommon',
  nghttp2: 'libnghttp2',
  sqlite: 'libsqlite',
  uv: 'libuv',
  zlib: 'libzlib',
}

/** The components that come without package metadata, by licence: Node.js, its libraries, and those of the addons. */
const LICENSES = {
  MIT: 'node acorn ada amaro ares brotli libffi llhttp merve nbytes ncrypto nghttp2 nghttp3 ngtcp2 simdutf undici uv uvwasi',
  'Apache-2.0': 'lief openssl simdjson',
  'BSD-3-Clause': 'leveldb snappy v8 zstd',
  'Unicode-3.0': 'icu',
  Zlib: 'zlib',
  blessing: 'sqlite',
}

function licenseOf(name) {
  const license = Object.keys(LICENSES).find((key) => LICENSES[key].split(' ').includes(name))
  if (!license) console.error(`warning: the SBOM has no licence for ${name}: add it to scripts/package/sbom.mjs`)
  return license
}

const licenseChoice = (text) => (/ (OR|AND|WITH) /.test(text) ? { expression: text } : { license: { name: text } })

/** Vulnerability scanners match software outside a distribution by its CPE. */
const CPE_PRODUCTS = { node: 'nodejs:node.js', nodejs: 'nodejs:node.js', openssl: 'openssl:openssl' }

function component({ name, version, purl, usage, license }) {
  const cpe = purl.startsWith('pkg:npm/') || purl.startsWith('pkg:deb/') ? undefined : CPE_PRODUCTS[name]
  return {
    type: 'library',
    'bom-ref': purl,
    name,
    version,
    purl,
    cpe: cpe && `cpe:2.3:a:${cpe}:${version}:*:*:*:*:*:*:*`,
    licenses: typeof license === 'string' ? [licenseChoice(license)] : undefined,
    properties: [{ name: 'shoal:usage', value: usage }],
  }
}

const generic = (name, version, usage) =>
  component({
    name,
    version,
    usage,
    license: licenseOf(name),
    purl: `pkg:generic/${name}@${encodeURIComponent(version)}`,
  })

function npmComponent(dir, usage) {
  const { name, version, license } = JSON.parse(readFileSync(join(dir, 'package.json'), 'utf8'))
  return component({ name, version, license, usage, purl: `pkg:npm/${name.replace('@', '%40')}@${version}` })
}

/** The conda packages that the runtime's files come from, and the libraries that Node.js reports beyond those. */
function runtimeComponents({ packages, versions }) {
  const usage = 'runtime'
  const components = packages.map(({ name, version, build, subdir, license }) => {
    const purl = `pkg:conda/${name}@${version}?build=${build}&channel=conda-forge&subdir=${subdir}`
    return component({ name, version, license, usage, purl })
  })
  if (packages.length === 0) components.push(generic('node', versions.node, usage))
  for (const [name, version] of Object.entries(versions)) {
    const isListed = packages.some((p) => p.name === (CONDA_NAMES[name] ?? name))
    if (version && !isListed && !NOT_LIBRARIES.includes(name)) components.push(generic(name, version, usage))
  }
  return components
}

/** This host's distribution, as package URLs name it. */
export function hostDistribution() {
  const release = readFileSync('/etc/os-release', 'utf8')
  const [id, number] = ['ID', 'VERSION_ID'].map((key) => new RegExp(`^${key}="?([^"\n]*)`, 'm').exec(release)?.[1])
  return { id, distro: number ? `${id}-${number}` : id }
}

/** A package of the build host. A cross build links the same packages of the other architecture. */
function debianComponent({ name, architecture, license, usage }) {
  const { id, distro } = hostDistribution()
  // biome-ignore lint/suspicious/noTemplateCurlyInString: dpkg-query's own fields
  const fields = execFileSync('dpkg-query', ['-W', '-f', '${Version} ${source:Package}\n', name], { encoding: 'utf8' })
  const [version, source] = fields.split(/\s/)
  const qualifiers = `arch=${architecture}&distro=${distro}&upstream=${source}`
  const purl = `pkg:deb/${id}/${name}@${encodeURIComponent(version)}?${qualifiers}`
  return component({ name, version, purl, license, usage })
}

/** What is compiled into the addons. */
function compiledComponents() {
  const usage = 'statically linked'
  const deps = 'node_modules/classic-level/deps'
  const numbers = (file, pattern) => [...readFileSync(join(deps, file), 'utf8').matchAll(pattern)].map((m) => m[1])
  const leveldb = numbers('leveldb/leveldb-1.20/include/leveldb/db.h', /k(?:Major|Minor)Version = (\d+)/g)
  const snappy = numbers('snappy/linux/snappy-stubs-public.h', /define SNAPPY_(?:MAJOR|MINOR|PATCHLEVEL) (\d+)/g)
  return [
    npmComponent('node_modules/node-addon-api', usage),
    generic('leveldb', leveldb.join('.'), usage),
    generic('snappy', snappy.join('.'), usage),
  ]
}

/**
 * @param {object} of
 * @param {import('../version.mjs').BuildVersion} of.build
 * @param {string} of.architecture Debian's name
 * @param {ReadonlySet<string>} of.modules directories of the bundled npm packages
 * @param {import('./runtime.mjs').Runtime & { versions: Record<string, string> }} of.runtime with its `process.versions`
 */
export function sbom({ build, architecture, modules, runtime }) {
  const all = [
    ...runtimeComponents(runtime),
    ...(runtime.libatomic
      ? [debianComponent({ name: runtime.libatomic, architecture, license: GCC_RUNTIME_LICENSE, usage: 'runtime' })]
      : []),
    ...Object.entries(LINKED_LICENSES).map(([name, license]) =>
      debianComponent({ name, architecture, license, usage: 'statically linked' }),
    ),
    ...compiledComponents(),
    ...[...modules].sort().map((dir) => npmComponent(dir, 'bundled')),
  ]
  // npm may install one version of a package in several places.
  const components = [...new Map(all.map((c) => [c.purl, c])).values()]
  const purl = `pkg:generic/shoal@${build.version}?arch=${architecture}`
  return {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    serialNumber: `urn:uuid:${randomUUID()}`,
    version: 1,
    metadata: {
      timestamp: new Date().toISOString(),
      component: {
        type: 'application',
        'bom-ref': purl,
        name: 'shoal',
        version: build.version,
        purl,
        licenses: [{ license: { id: 'Apache-2.0' } }],
        properties: [{ name: 'shoal:commit', value: build.commit }],
      },
    },
    components,
    dependencies: [{ ref: purl, dependsOn: components.map((c) => c.purl) }],
  }
}
