// The Node.js that a package brings: an official build, or conda-forge's with its shared libraries. Or a link to the host's.
import { execFileSync, spawnSync } from 'node:child_process'
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { neededLibraries } from './libraries.mjs'

const { node: VERSION } = JSON.parse(readFileSync(new URL('../../packaging/runtime.json', import.meta.url), 'utf8'))
/** The installation path. OpenSSL reads its configuration below it, so only root may write there. */
const INSTALLED = '/usr/lib/shoal/runtime'
export const PLATFORMS = { x64: 'linux-64', arm64: 'linux-aarch64' }
/** Maps Node's architecture names to those of the Makefile and Debian. */
export const DEBIAN_ARCHITECTURES = { x64: 'amd64', arm64: 'arm64' }
const LINE = Number.parseInt(VERSION, 10)
const CONDA_SPEC = `nodejs>=${VERSION},<${LINE + 1}`
const { engines } = JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8'))
/** The value of --node for a package that brings no Node.js, and depends on the distribution's. */
export const SYSTEM_NODE = 'system'
export const NODE_DEPENDENCY = `nodejs (${engines.node.replace('>=', '>= ')})`

const findProgram = (names) =>
  names.find((name) => process.env.PATH.split(':').some((dir) => existsSync(join(dir, name))))
const cacheDir = (arch) => join('build/package/runtime', `${VERSION}-${arch}`)
/** In an archive of Node.js, and in NodeSource's packages. */
const licenseOf = (prefix) => ['LICENSE', 'share/doc/nodejs/LICENSE'].map((f) => join(prefix, f)).find(existsSync)

export function installer() {
  const found = findProgram(['micromamba', 'mamba', 'conda'])
  if (found) return found
  throw new Error('micromamba is not on the PATH: install it (https://mamba.readthedocs.io)')
}

/** Whether conda-forge has answered that it has no such Node.js. A failed download must not change what a package brings. */
function isMissingInConda(arch) {
  const args = ['create', '--dry-run', '--json', '-y', '-p', resolve(`${cacheDir(arch)}.plan`), '-c', 'conda-forge']
  const { stdout } = spawnSync(installer(), [...args, '--platform', PLATFORMS[arch], CONDA_SPEC], { encoding: 'utf8' })
  return /"solver_problems"/.test(stdout) && !/download error|not loaded/i.test(stdout)
}

/** The sources of a Node.js for `arch` on this machine, for `chooseRuntime`. */
export function runtimeSources(arch) {
  const prefix = dirname(dirname(process.execPath))
  // A distribution's build needs that distribution's libraries.
  const isShared = Object.entries(process.config.variables).some(([k, v]) => k.startsWith('node_shared') && v === true)
  const isPortable = arch === process.arch && !isShared && licenseOf(prefix)
  return {
    // conda itself cannot relocate an environment.
    hasConda:
      existsSync(cacheDir(arch)) || (findProgram(['micromamba', 'mamba']) !== undefined && !isMissingInConda(arch)),
    isCrossBuild: arch !== process.arch,
    running: isPortable ? { prefix, version: process.versions.node } : null,
  }
}

/**
 * Chooses the Node.js that runs the build if it is a newer one of the line in runtime.json, or if there is no other.
 * A cross build without conda-forge's depends on the distribution's.
 * @param {{ hasConda: boolean, isCrossBuild?: boolean, running: { prefix: string, version: string } | null }} sources
 * @returns {{ release?: string, warning?: string }} without `release` for conda-forge's
 */
export function chooseRuntime({ hasConda, isCrossBuild, running }) {
  const remedy = `run this with the newest Node.js ${LINE} from nodejs.org, or name its archive with --node FILE`
  if (!running) {
    if (hasConda) return {}
    if (isCrossBuild)
      return {
        release: SYSTEM_NODE,
        warning: `found no Node.js ${LINE} for this architecture, so the Debian package depends on ${NODE_DEPENDENCY}, which Debian 13 has, and no .tar.gz is made: for other hosts, name an archive from nodejs.org with --node FILE`,
      }
    throw new Error(`the packages bring Node.js, and this build of it would not run on the hosts: ${remedy}`)
  }
  const { prefix: release, version } = running
  if (version.startsWith(`${LINE}.`) && version.localeCompare(VERSION, 'en', { numeric: true }) >= 0) return { release }
  return hasConda ? {} : { release, warning: `the packages bring Node.js ${version}; for production, ${remedy}` }
}

/**
 * Copies `bin/node` and those libraries of `from` that it needs; the package depends on the rest.
 * Returns the copied paths.
 */
function copyProgram(from, to, strip) {
  const waiting = ['bin/node']
  const done = new Set()
  for (let file = waiting.pop(); file; file = waiting.pop()) {
    if (done.has(file)) continue
    done.add(file)
    const target = join(to, file)
    mkdirSync(dirname(target), { recursive: true })
    execFileSync(strip, ['--strip-unneeded', '-o', target, join(from, file)])
    chmodSync(target, /\.so[.\d]*$/.test(target) ? 0o644 : 0o755)
    for (const name of neededLibraries(target)) if (existsSync(join(from, 'lib', name))) waiting.push(join('lib', name))
  }
  symlinkSync('bin/node', join(to, 'node'))
  return done
}

/** The packages of a conda environment that own any of `files`, for the SBOM. */
function packagesOf(environment, files) {
  const dir = join(environment, 'conda-meta')
  return readdirSync(dir)
    .filter((name) => name.endsWith('.json'))
    .map((name) => JSON.parse(readFileSync(join(dir, name), 'utf8')))
    .filter((record) => record.files.some((file) => files.has(file)))
    .map(({ name, version, build, subdir, license }) => ({ name, version, build, subdir, license }))
}

/** All files named as licences below the packages that were unpacked, in one text. */
function licences(packages) {
  const texts = readdirSync(packages, { recursive: true, withFileTypes: true })
    .filter((e) => e.isFile() && `${e.parentPath}/`.includes('/info/licenses/'))
    .map((e) => join(e.parentPath, e.name))
    .sort()
  return texts.map((f) => `${relative(packages, f)}\n\n${readFileSync(f, 'utf8')}`).join('\n\n')
}

/**
 * Directory with `node`, `bin`, `lib`, `LICENSE` and `packages.json`; kept from one packaging to the next.
 * @param {'x64' | 'arm64'} arch
 * @param {string} [release] an unpacked release of Node.js to take instead
 */
export function runtime(arch, release) {
  const kept = cacheDir(arch)
  if (!release && existsSync(join(kept, 'packages.json'))) return kept
  const work = resolve(`${kept}.new`)
  rmSync(work, { recursive: true, force: true })
  mkdirSync(work, { recursive: true })
  const machine = { arm64: 'aarch64', x64: 'x86_64' }[arch]
  const strip = arch === process.arch ? 'strip' : `${machine}-linux-gnu-strip`
  if (release) {
    copyProgram(resolve(release), work, strip)
    cpSync(licenseOf(release), join(work, 'LICENSE'))
    writeFileSync(join(work, 'packages.json'), '[]')
    return work
  }
  const root = join(work, 'root')
  const tree = join(work, 'tree')
  const words = ['create', '-y', '-q', '-p', tree, '-c', 'conda-forge', '--platform', PLATFORMS[arch]]
  execFileSync(installer(), [...words, '--relocate-prefix', INSTALLED, CONDA_SPEC], {
    env: { ...process.env, MAMBA_ROOT_PREFIX: root, CONDA_PKGS_DIRS: join(root, 'pkgs') },
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  const files = copyProgram(tree, work, strip)
  writeFileSync(join(work, 'packages.json'), JSON.stringify(packagesOf(tree, files)))
  writeFileSync(join(work, 'LICENSE'), licences(join(root, 'pkgs')))
  for (const dir of [root, tree]) rmSync(dir, { recursive: true })
  rmSync(kept, { recursive: true, force: true })
  renameSync(work, kept)
  return kept
}
