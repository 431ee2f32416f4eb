// npm run package [-- OPTIONS]: the packages for hosts, and the one with only the command (packaging/README.md).
// It checks its prerequisites before it builds, so modules that need node_modules or build/ are imported later.
import { spawnSync } from 'node:child_process'
import { mkdirSync, readdirSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { fail, parseOptions } from './options.mjs'
import { checkCopyrightFiles } from './package/copyright.mjs'
import { nodeRelease } from './package/node-release.mjs'
import { chooseRuntime, DEBIAN_ARCHITECTURES, runtimeSources, TRIPLETS } from './package/runtime.mjs'
import { buildVersion, isVersion } from './version.mjs'

const FORMATS = ['deb', 'tar', 'npm', 'cli']
const COMPRESSIONS = ['xz', 'gzip', 'none']

const values = parseOptions({
  arch: { type: 'string', default: process.arch },
  compression: { type: 'string', default: 'xz' },
  format: { type: 'string', multiple: true },
  level: { type: 'string', default: '6' },
  node: { type: 'string' },
  out: { type: 'string', default: 'build/package' },
  version: { type: 'string', multiple: true },
})
const { out, compression, format: formats = FORMATS } = values
const arch = { amd64: 'x64' }[values.arch] ?? values.arch
const architecture = DEBIAN_ARCHITECTURES[arch]
if (!architecture)
  fail(`--arch ${values.arch}: packages are made for ${Object.keys(DEBIAN_ARCHITECTURES).join(' and ')}`)
if (!/^\d$/.test(values.level)) fail(`--level ${values.level}: specify a compression level, 0 to 9`)
if (!COMPRESSIONS.includes(compression)) fail(`--compression ${compression}: specify one of ${COMPRESSIONS.join(', ')}`)
for (const format of formats)
  if (!FORMATS.includes(format)) fail(`--format ${format}: specify one of ${FORMATS.join(', ')}`)
for (const version of values.version ?? [])
  if (!isVersion(version)) fail(`--version ${version}: specify a version such as 1.2.3 or 1.2.3-rc.1`)

const build = buildVersion()
const versions = values.version ?? [build.version]
const hostFormats = formats.filter((format) => format !== 'cli')
const isMissing = (program) => spawnSync(program, ['--version']).error !== undefined
const report = (file) => console.log(`${(statSync(file).size / 1e6).toFixed(1).padStart(6)} MB  ${file}`)

function run(program, ...args) {
  const { error, status } = spawnSync(program, args, { stdio: 'inherit' })
  if (error) fail(`failed to run ${program}: ${error.message}`)
  // It has printed its own error.
  if (status !== 0) process.exit(1)
}

/** Development builds have a new name at each commit, so they would accumulate. */
function removeDevelopmentBuilds(pattern) {
  mkdirSync(out, { recursive: true })
  for (const name of readdirSync(out)) if (/[~-]dev\b/.test(name) && pattern.test(name)) rmSync(join(out, name))
}

/** Installs the build tools, and returns the Node.js that the packages bring. */
function prepareHostBuild() {
  if (process.platform !== 'linux' || isMissing('dpkg-deb'))
    fail('packages for hosts are built on Debian or Ubuntu; for only the command, run: npm run package -- --format cli')
  const found = values.node ? null : chooseRuntime(runtimeSources(arch), arch)
  if (arch !== process.arch && isMissing(`${TRIPLETS[arch]}-g++`))
    fail(`--arch ${values.arch} needs a cross compiler: apt install g++-${TRIPLETS[arch].replace('_', '-')}`)
  run('sh', 'scripts/setup.sh', '--build-tools')
  checkCopyrightFiles()
  // This needs readelf, which is among the build tools.
  return found ?? nodeRelease({ path: values.node, arch, scratch: join(out, `node-${arch}`) })
}

async function buildHostPackages() {
  const source = prepareHostBuild()
  console.log(`the packages bring Node.js ${source.version}, from ${values.node ?? source.program ?? 'conda-forge'}`)
  run('sh', 'scripts/setup.sh', '--build-only')
  run('make', '-s', '-C', 'native', '-j2', `ARCH=${architecture}`, 'all')
  const writers = {
    deb: (await import('./package/deb.mjs')).deb,
    tar: (await import('./package/tarball.mjs')).tarball,
    npm: (await import('./package/npm.mjs')).npmPackage,
  }
  const tree = `${out}/tree-${arch}`
  const setVersion = await (await import('./package/stage.mjs')).stage({ arch, out: tree, source })
  removeDevelopmentBuilds(new RegExp(`^shoal[_-].*[_-](${architecture}\\.deb|${arch}\\.(tar\\.gz|tgz))$`))
  for (const version of versions) {
    await setVersion({ ...build, version })
    for (const format of hostFormats)
      report(writers[format]({ tree, arch, version, out, compression, level: Number(values.level) }))
  }
}

if (hostFormats.length > 0) {
  await buildHostPackages().catch((e) => fail(e.message))
} else {
  if (values.node) fail('--node does not apply to --format cli, which brings no Node.js: omit it')
  run('sh', 'scripts/setup.sh', '--npm-only')
  for (const part of ['proto', 'cli']) run(process.execPath, 'scripts/build.mjs', part)
}

if (formats.includes('cli')) {
  const { cliPackage } = await import('./package/cli.mjs')
  removeDevelopmentBuilds(/^shoal-cli-.*\.tgz$/)
  for (const version of versions) report(await cliPackage({ build: { ...build, version }, out }))
}
