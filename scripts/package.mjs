// npm run package [-- OPTIONS]: what is installed on hosts, all of it from one staged tree (packaging/README.md).
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { fail, parseOptions } from './options.mjs'
import { deb } from './package/deb.mjs'
import { nodeRelease } from './package/node-release.mjs'
import { npmPackage } from './package/npm.mjs'
import { DEBIAN_ARCHITECTURES, stage } from './package/stage.mjs'
import { tarball } from './package/tarball.mjs'
import { buildVersion, isVersion } from './version.mjs'

const FORMATS = { deb, tar: tarball, npm: npmPackage }
const COMPRESSIONS = ['xz', 'gzip', 'none']

const values = parseOptions({
  arch: { type: 'string', default: process.arch },
  compression: { type: 'string', default: 'xz' },
  format: { type: 'string', multiple: true, default: Object.keys(FORMATS) },
  level: { type: 'string', default: '6' },
  node: { type: 'string' },
  out: { type: 'string', default: 'build/package' },
  version: { type: 'string', multiple: true },
})
const { out, compression } = values
const arch = { amd64: 'x64' }[values.arch] ?? values.arch
const architecture = DEBIAN_ARCHITECTURES[arch]
if (!architecture)
  fail(`--arch ${values.arch}: packages are made for ${Object.keys(DEBIAN_ARCHITECTURES).join(' and ')}`)
if (!/^\d$/.test(values.level)) fail(`--level ${values.level}: specify a compression level, 0 to 9`)
if (!COMPRESSIONS.includes(compression)) fail(`--compression ${compression}: specify one of ${COMPRESSIONS.join(', ')}`)
for (const format of values.format)
  if (!Object.hasOwn(FORMATS, format)) fail(`--format ${format}: specify one of ${Object.keys(FORMATS).join(', ')}`)
for (const version of values.version ?? [])
  if (!isVersion(version)) fail(`--version ${version}: specify a version such as 1.2.3 or 1.2.3-rc.1`)
let release
try {
  release = values.node && nodeRelease({ path: values.node, arch, scratch: join(out, `node-${arch}`) })
} catch (e) {
  fail(e.message)
}

mkdirSync(out, { recursive: true })
execFileSync('make', ['-s', '-C', 'native', '-j2', `ARCH=${architecture}`, 'all'], { stdio: 'inherit' })
const tree = `${out}/tree-${arch}`
const setVersion = await stage({ arch, out: tree, release })

// Development builds have a new name at each commit, so they would accumulate.
const developmentPackage = new RegExp(`^shoal[_-].*[~-]dev\\b.*[_-](${architecture}\\.deb|${arch}\\.(tar\\.gz|tgz))$`)
for (const name of readdirSync(out)) if (developmentPackage.test(name)) rmSync(join(out, name))

const build = buildVersion()
for (const version of values.version ?? [build.version]) {
  await setVersion({ ...build, version })
  for (const format of values.format) {
    const file = FORMATS[format]({ tree, arch, version, out, compression, level: Number(values.level) })
    console.log(`${(statSync(file).size / 1e6).toFixed(1).padStart(6)} MB  ${file}`)
  }
}
