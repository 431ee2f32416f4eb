// Stages the tree from which all packages are built, with each file at its installation path.
import { execFileSync } from 'node:child_process'
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { dirname, extname, join } from 'node:path'
import { bundleCli, keepCliCode } from '../bundle.mjs'
import { bundleDashboard } from '../bundle-dashboard.mjs'
import { bundle, bundleScript, copyLevelAddon, LOADER, modulesOf, writeCodeCache } from './bundle.mjs'
import { copyright, thirdPartyLicenses } from './copyright.mjs'
import { libraryPackages } from './libraries.mjs'
import { writeManuals } from './man.mjs'
import { DEBIAN_ARCHITECTURES, writeRuntime } from './runtime.mjs'
import { SBOM_PATH, sbom } from './sbom.mjs'

/** Programs of build/native that run on hosts; the others there serve tests. */
const NATIVE = [
  'shoal.node',
  'shoal-compress',
  'shoal-httpd',
  'shoal-init',
  'shoal-lab-enter',
  'shoal-layer',
  'shoal-lease',
  'shoal-logs',
  'shoal-relay',
  'shoal-resolver',
  'shoal-runtime',
  'shoal-seccomp',
  'shoal-shim',
  'shoal-tls',
]

const COMPLETIONS = {
  bash: 'usr/share/bash-completion/completions/shoal',
  fish: 'usr/share/fish/vendor_completions.d/shoal.fish',
  zsh: 'usr/share/zsh/vendor-completions/_shoal',
}

function put(to, content) {
  mkdirSync(dirname(to), { recursive: true })
  writeFileSync(to, content)
}

function copy(from, to) {
  mkdirSync(dirname(to), { recursive: true })
  cpSync(from, to, { recursive: true, verbatimSymlinks: true })
}

/** The command line that runs programs for `arch` here, or null. */
function runner(arch) {
  if (arch === process.arch) return []
  const emulator = { arm64: 'qemu-aarch64', x64: 'qemu-x86_64' }[arch]
  const libraries = { arm64: '/usr/aarch64-linux-gnu', x64: '/usr/x86_64-linux-gnu' }[arch]
  const found = [`/usr/bin/${emulator}-static`, `/usr/bin/${emulator}`].find((f) => existsSync(f))
  return found && existsSync(libraries) ? [found, '-L', libraries] : null
}

/** @param {import('../version.mjs').BuildVersion} build */
export function writeVersion(lib, build) {
  const { name, description, license, engines } = JSON.parse(readFileSync('package.json', 'utf8'))
  const manifest = { name, version: build.version, sourceVersion: build.sourceVersion, description, license, engines }
  put(join(lib, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)
  put(join(lib, 'build/src/version.json'), JSON.stringify(build))
}

/**
 * conda-forge's Node.js has no startup snapshot, and compiles its own modules at each start. That takes longer than most
 * commands run. Returns the flags with which bin/shoal starts the runtime.
 */
export function writeStartupSnapshot([program, ...args], lib) {
  const run = (...words) =>
    execFileSync(program, [...args, ...words], { encoding: 'utf8', env: { PATH: process.env.PATH } })
  // A snapshot fits only the program that has made it.
  if (!existsSync(join(lib, 'runtime/node'))) return []
  if (run('-p', 'process.config.variables.node_use_node_snapshot').trim() === 'true') return []
  const flags = [`--snapshot-blob=${join(lib, 'build/cli/node.snapshot')}`]
  run(...flags, '--build-snapshot', 'scripts/package/startup-snapshot.cjs')
  return flags
}

/** The command with the modules that it loads on demand, except the lab. Returns the npm packages in them. */
export async function stageCommand(lib) {
  for (const file of LOADER) copy(file, join(lib, file))
  const files = await bundleCli(lib)
  for (const module of ['dashboard/server/index.js', 'common/outbound.js'])
    files.push(...(await bundle(`build/src/${module}`, lib)))
  files.push(...(await bundleDashboard()))
  copy('build/dashboard', join(lib, 'build/dashboard'))
  return modulesOf(files)
}

/**
 * The product alone, below `lib`: bundles, native programs, commands. `node` runs it, as a command line, or null where nothing
 * here can; V8's code is then left out, and each start takes longer.
 */
export async function stageProgram({ arch, lib, node }) {
  writeVersion(lib, JSON.parse(readFileSync('build/src/version.json', 'utf8')))
  for (const command of ['certs', 'shoal', 'shoald']) copy(`bin/${command}`, join(lib, 'bin', command))
  if (existsSync('build/.built')) copy('build/.built', join(lib, 'build/.built'))
  // The default settings of a lab's hosts.
  copy('packaging/daemon.json', join(lib, 'packaging/daemon.json'))
  copy('packaging/upgrade.sh', join(lib, 'packaging/upgrade.sh'))
  copy('exercises', join(lib, 'exercises'))
  const commandModules = await stageCommand(lib)
  const files = []
  for (const module of ['daemon/start.js', 'lab/index.js', 'simulator/main.js'])
    files.push(...(await bundle(`build/src/${module}`, lib)))
  files.push(...(await bundleScript('certs/make.mjs', lib)))

  const native = arch === process.arch ? 'build/native' : `build/native-${DEBIAN_ARCHITECTURES[arch]}`
  for (const program of NATIVE) copy(join(native, program), join(lib, 'build/native', program))
  copyLevelAddon(arch, lib)

  if (node) {
    await keepCliCode([...node, ...writeStartupSnapshot(node, lib)], lib)
    writeCodeCache({ node, tree: lib, command: 'shoald', bundle: 'build/src/daemon/start.cjs', words: ['--validate'] })
  }
  return new Set([...commandModules, ...modulesOf(files)])
}

/** Stages `lib`/runtime. Returns `node` as stageProgram takes it, and the runtime with its `process.versions`. */
function stageRuntime({ arch, lib, source }) {
  const runtime = writeRuntime({ arch, source, to: join(lib, 'runtime') })
  // Throws if hosts could not run it. An archive has no dependencies that would show that.
  libraryPackages(lib)
  const run = runner(arch)
  if (!run) console.log(`no emulator for ${arch} here (qemu-user-static): the package starts slower than it could`)
  const node = run && [...run, join(lib, 'runtime/node')]
  const versions = node
    ? JSON.parse(execFileSync(node[0], [...node.slice(1), '-p', 'JSON.stringify(process.versions)']))
    : { node: source.version }
  return { node, runtime: { ...runtime, versions } }
}

/**
 * Returns a function that completes the tree for a version: with the version itself, the manual pages and the SBOM.
 * @param {{ arch: 'x64' | 'arm64', out: string, source: import('./runtime.mjs').RuntimeSource }} options
 * @returns {Promise<(build: import('../version.mjs').BuildVersion) => Promise<void>>}
 */
export async function stage({ arch, out, source }) {
  rmSync(out, { recursive: true, force: true })
  const lib = join(out, 'usr/lib/shoal')
  const { node, runtime } = stageRuntime({ arch, lib, source })
  const modules = await stageProgram({ arch, lib, node })
  copy('packaging/end.sh', join(lib, 'bin/end'))
  chmodSync(join(lib, 'bin/end'), 0o755)

  mkdirSync(join(out, 'usr/bin'), { recursive: true })
  for (const name of ['shoal', 'shoald']) symlinkSync(`../lib/shoal/bin/${name}`, join(out, 'usr/bin', name))
  for (const unit of readdirSync('packaging').filter((f) => ['.service', '.socket', '.slice'].includes(extname(f))))
    copy(join('packaging', unit), join(out, 'usr/lib/systemd/system', unit))
  copy('packaging/daemon.json', join(out, 'etc/shoal/daemon.json'))
  copy('packaging/needrestart.conf', join(out, 'etc/needrestart/conf.d/shoal.conf'))
  for (const [shell, place] of Object.entries(COMPLETIONS))
    put(join(out, place), execFileSync('bin/shoal', ['completion', shell]))
  copy('packaging/monitoring', join(out, 'usr/share/shoal/monitoring'))
  const doc = join(out, 'usr/share/doc/shoal')
  for (const page of ['README.md', 'LICENSE', 'NOTICE', 'docs']) copy(page, join(doc, page))
  put(join(doc, 'copyright'), copyright())
  put(join(doc, 'THIRD-PARTY-LICENSES'), thirdPartyLicenses({ modules, runtime }))
  return async (build) => {
    writeVersion(lib, build)
    await writeManuals(join(out, 'usr/share/man'), build.version)
    const bom = sbom({ build, architecture: DEBIAN_ARCHITECTURES[arch], modules, runtime })
    put(join(out, SBOM_PATH), `${JSON.stringify(bom, null, 2)}\n`)
  }
}
