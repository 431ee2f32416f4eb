// The static directory that `npm run release` writes. Its layout is in packaging/README.md, "Releases".
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { SBOM_PATH } from '../package/sbom.mjs'
import { fromDebianVersion, isVersion } from '../version.mjs'

/** @typedef {{ version: string, name: string, content: Buffer }} Artifact */

const SUITE = 'stable'
/** Both have an index, even an empty one, so that apt finds no package instead of an unsupported repository. */
const ARCHITECTURES = { amd64: 'x64', arm64: 'arm64' }
const CHECKSUMS = 'SHA256SUMS'

const sha256 = (content) => createHash('sha256').update(content).digest('hex')
const run = (program, args, cwd) => execFileSync(program, args, { cwd, stdio: 'pipe', maxBuffer: 1 << 28 })
const list = (dir) => (existsSync(dir) ? readdirSync(dir).sort() : [])

/** Replaces a file atomically, since a web server may be serving the directory. */
function put(path, content) {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(`${path}.tmp`, content)
  renameSync(`${path}.tmp`, path)
}

/**
 * What a file of `npm run package` adds to a release: itself, and the SBOM of a Debian package.
 * @returns {Artifact[]}
 */
export function artifactsOf(file) {
  const refusal = (why) => new Error(`--package ${file}: ${why}: specify a file that \`npm run package\` made`)
  if (!existsSync(file)) throw refusal('no such file')
  if (!file.endsWith('.deb')) {
    const name = basename(file)
    const version =
      (/^shoal-cli-(.+)\.tgz$/.exec(name) ??
        /^shoal-(.+?)-(?:linux-\w+\.tar\.gz|npm-linux-\w+\.tgz)$/.exec(name))?.[1] ?? ''
    if (!isVersion(version)) throw refusal('not the name of a package or archive of Shoal')
    try {
      run('gzip', ['--test', '--', file])
    } catch {
      throw refusal('the archive is damaged')
    }
    return [{ version, name, content: readFileSync(file) }]
  }
  let control
  let files
  try {
    control = String(run('dpkg-deb', ['--field', file]))
    files = execFileSync('dpkg-deb', ['--fsys-tarfile', file], { stdio: 'pipe', maxBuffer: 1 << 30 })
  } catch (e) {
    throw refusal(String(e.stderr).trim().split('\n')[0])
  }
  const field = (name) => new RegExp(`^${name}: (.*)$`, 'm').exec(control)?.[1] ?? ''
  const [version, architecture] = [fromDebianVersion(field('Version')), field('Architecture')]
  if (field('Package') !== 'shoal' || !isVersion(version) || !Object.hasOwn(ARCHITECTURES, architecture))
    throw refusal(`it is ${field('Package')} ${field('Version')} for ${architecture}`)
  const artifacts = [{ version, name: `shoal_${field('Version')}_${architecture}.deb`, content: readFileSync(file) }]
  try {
    const content = execFileSync('tar', ['-xO', `./${SBOM_PATH}`], { input: files, stdio: 'pipe' })
    artifacts.push({ version, name: `shoal-${version}-linux-${ARCHITECTURES[architecture]}.cdx.json`, content })
  } catch {
    console.error(`warning: ${file} contains no SBOM, so the release has none for it`)
  }
  return artifacts
}

/** The checksums of a released version, by file name. */
export function checksumsOf(out, version) {
  const file = join(out, 'releases', version, CHECKSUMS)
  const lines = existsSync(file) ? readFileSync(file, 'utf8').matchAll(/^(\w{64}) {2}(.+)$/gm) : []
  return new Map([...lines].map(([, sum, name]) => [name, sum]))
}

/**
 * Adds artifacts to the site in `out`, and signs all of it. Nothing is written unless all checks pass, and an
 * interrupted run can be repeated.
 * @param {{ out: string, site: string, signer: import('./signer.mjs').Signer, artifacts: Artifact[] }} options
 * @returns {string[]} the versions that the site has now
 */
export function publish({ out, site, signer, artifacts }) {
  const releases = new Map(list(join(out, 'releases')).map((version) => [version, checksumsOf(out, version)]))
  verifyFiles(out, releases)
  for (const { version, name, content } of artifacts) {
    if (!releases.has(version)) releases.set(version, new Map())
    const sums = releases.get(version)
    const sum = sha256(content)
    if ((sums.get(name) ?? sum) !== sum)
      throw new Error(`${name} is already released in ${out} with other content: release a new version instead`)
    sums.set(name, sum)
  }
  for (const [version, sums] of releases) {
    const unlisted = list(join(out, 'releases', version)).find((name) => name.endsWith('.deb') && !sums.has(name))
    if (unlisted)
      throw new Error(
        `${join(out, 'releases', version, unlisted)} is not in ${CHECKSUMS}: remove it, or add it with --package`,
      )
  }

  for (const { version, name, content } of artifacts) put(join(out, 'releases', version, name), content)
  for (const [version, sums] of releases) {
    const lines = [...sums.keys()].sort().map((name) => `${sums.get(name)}  ${name}\n`)
    put(join(out, 'releases', version, CHECKSUMS), lines.join(''))
    put(join(out, 'releases', version, `${CHECKSUMS}.asc`), signer.detachSign(lines.join('')))
  }
  put(join(out, 'shoal.gpg'), signer.publicKey)
  put(
    join(out, 'shoal.sources'),
    `Types: deb\nURIs: ${site}\nSuites: ${SUITE}\nComponents: main\nSigned-By: /usr/share/keyrings/shoal.gpg\n`,
  )
  writeAptIndex(out, signer)
  return [...releases.keys()].sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
}

/** Earlier releases are signed again, so they must still be what they were. */
function verifyFiles(out, releases) {
  for (const [version, sums] of releases)
    for (const [name, sum] of sums) {
      const file = join(out, 'releases', version, name)
      if (!existsSync(file) || sha256(readFileSync(file)) !== sum)
        throw new Error(`${file} is missing or does not match ${CHECKSUMS}: restore it from the published site`)
    }
}

function writeAptIndex(out, signer) {
  const dists = join(out, 'dists', SUITE)
  const indexes = []
  for (const architecture of Object.keys(ARCHITECTURES)) {
    const packages = run('apt-ftparchive', ['--arch', architecture, 'packages', 'releases'], out)
    const dir = `main/binary-${architecture}`
    for (const [name, content] of Object.entries({ Packages: packages, 'Packages.gz': gzipSync(packages) })) {
      const sum = sha256(content)
      // With Acquire-By-Hash, a client that has the previous InRelease from a cache still finds the index that matches it.
      put(join(dists, dir, 'by-hash/SHA256', sum), content)
      put(join(dists, dir, name), content)
      indexes.push(` ${sum} ${content.length} ${dir}/${name}`)
    }
  }
  const release = `Origin: Shoal
Label: Shoal
Suite: ${SUITE}
Codename: ${SUITE}
Date: ${new Date().toUTCString().replace('GMT', 'UTC')}
Architectures: ${Object.keys(ARCHITECTURES).join(' ')}
Components: main
Acquire-By-Hash: yes
SHA256:
${indexes.join('\n')}
`
  put(join(dists, 'Release'), release)
  put(join(dists, 'Release.gpg'), signer.detachSign(release))
  put(join(dists, 'InRelease'), signer.clearSign(release))
}
