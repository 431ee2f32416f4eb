// The Node.js that a package brings: an official build with libatomic, or conda-forge's with its shared libraries.
import { execFileSync, spawnSync } from 'node:child_process'
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { dirname, isAbsolute, join, relative, resolve } from 'node:path'
import { NODE_MAJOR } from '../node-version.mjs'
import { neededLibraries } from './libraries.mjs'
import { runningRelease } from './node-release.mjs'

/** @typedef {import('./node-release.mjs').NodeRelease | { version: string }} RuntimeSource without `program` for conda-forge's */

/**
 * @typedef {object} Runtime
 * @property {string} license the text of Node.js's licence, and of those of its libraries
 * @property {object[]} packages the conda packages that its files come from
 * @property {string} [libatomic] the Debian package that its libatomic comes from
 */

/** The installation path. OpenSSL reads its configuration below it, so only root may write there. */
const INSTALLED = '/usr/lib/shoal/runtime'
/** Has conda-forge's builds as VERSION-ARCH. */
const CACHE = 'build/package/runtime'
const LIBATOMIC = 'libatomic.so.1'
const LICENSE_HEADING = 'Node.js is licensed for use as follows'
export const PLATFORMS = { x64: 'linux-64', arm64: 'linux-aarch64' }
/** Maps Node's architecture names to those of the Makefile and Debian. */
export const DEBIAN_ARCHITECTURES = { x64: 'amd64', arm64: 'arm64' }
/** The prefixes of Debian's compilers and binutils. */
export const TRIPLETS = { x64: 'x86_64-linux-gnu', arm64: 'aarch64-linux-gnu' }

/** conda itself cannot relocate an environment, so it is not among them. */
const findInstaller = () =>
  ['micromamba', 'mamba'].find((name) => process.env.PATH.split(':').some((dir) => existsSync(join(dir, name))))

export function installer() {
  const found = findInstaller()
  if (found) return found
  throw new Error('micromamba is not on the PATH: install it (https://mamba.readthedocs.io)')
}

const condaArguments = (arch, prefix) => [
  ...['create', '-y', '-p', resolve(prefix)],
  ...['-c', 'conda-forge', '--platform', PLATFORMS[arch]],
]

/** The version of conda-forge's newest Node.js for `arch`, or null. Warns if conda-forge cannot be read. */
function newestInConda(arch) {
  const args = [...condaArguments(arch, join(CACHE, 'plan')), '--dry-run', '--json', `nodejs=${NODE_MAJOR}`]
  const { status, stdout } = spawnSync(installer(), args, { encoding: 'utf8', timeout: 300_000, maxBuffer: 1 << 26 })
  if (status === 0) return JSON.parse(stdout).actions.LINK.find(({ name }) => name === 'nodejs').version
  if (!/"solver_problems"/.test(stdout) || /download error|not loaded/i.test(stdout))
    console.error(`warning: failed to ask conda-forge for its newest Node.js ${NODE_MAJOR}`)
  return null
}

const cachedNames = (arch) => (existsSync(CACHE) ? readdirSync(CACHE) : []).filter((name) => name.endsWith(`-${arch}`))

/**
 * The builds of Node.js for `arch` that this machine has or can fetch. The official one is first, since it starts faster.
 * @returns {RuntimeSource[]}
 */
export function runtimeSources(arch) {
  const running = arch === process.arch ? runningRelease() : null
  const inConda = [...cachedNames(arch).map((name) => name.split('-')[0]), findInstaller() && newestInConda(arch)]
  return [running, ...inConda.map((version) => version && { version })].filter(Boolean)
}

/**
 * Chooses the newest release of the major version that packages bring, and the first among equal ones.
 * @param {RuntimeSource[]} sources
 * @param {'x64' | 'arm64'} arch
 * @returns {RuntimeSource}
 */
export function chooseRuntime(sources, arch) {
  const [newest] = sources
    .filter(({ version }) => Number.parseInt(version, 10) === NODE_MAJOR)
    .toSorted((a, b) => b.version.localeCompare(a.version, 'en', { numeric: true }))
  if (newest) return newest
  throw new Error(
    `found no Node.js ${NODE_MAJOR} for ${arch} that the packages can bring: download node-v${NODE_MAJOR}.X.Y-linux-${arch}.tar.xz from nodejs.org, and name it with --node FILE`,
  )
}

/**
 * Writes a runtime to the directory `to`: `bin/node`, its libraries in `lib`, and the link `node`.
 * @param {{ arch: 'x64' | 'arm64', source: RuntimeSource, to: string }} options
 * @returns {Runtime}
 */
export function writeRuntime({ arch, source, to }) {
  const runtime = source.program ? copyRelease(arch, source, to) : copyCondaBuild(arch, source.version, to)
  symlinkSync('bin/node', join(to, 'node'))
  return runtime
}

/**
 * The official build needs libatomic, which a minimal host lacks and an upgrade cannot fetch. The program finds the bundled
 * copy by its RUNPATH: LD_LIBRARY_PATH would also apply to every program that the daemon starts.
 */
function copyRelease(arch, { program, prefix }, to) {
  const node = join(to, 'bin/node')
  copyStripped(arch, program, node)
  // In an archive of Node.js, and in NodeSource's packages.
  const files = ['LICENSE', 'share/doc/nodejs/LICENSE'].map((file) => join(prefix, file)).filter(existsSync)
  const license = nodeLicense(files.map((file) => readFileSync(file, 'utf8')))
  if (!neededLibraries(node).includes(LIBATOMIC)) return { license, packages: [] }
  const { file, owner } = findLibatomic(arch)
  copyStripped(arch, file, join(to, 'lib', LIBATOMIC))
  execFileSync('patchelf', ['--set-rpath', '$ORIGIN/../lib', node])
  return { license, packages: [], libatomic: owner }
}

/** The libatomic of the compiler for `arch`, and the Debian package that owns it. */
function findLibatomic(arch) {
  const compiler = `${TRIPLETS[arch]}-g++`
  const path = execFileSync(compiler, [`-print-file-name=${LIBATOMIC}`], { encoding: 'utf8' }).trim()
  if (!isAbsolute(path))
    throw new Error(`Node.js needs ${LIBATOMIC}, which ${compiler} does not have: reinstall that compiler with apt`)
  const file = realpathSync(path)
  return { file, owner: execFileSync('dpkg-query', ['--search', file], { encoding: 'utf8' }).split(':')[0] }
}

/**
 * Returns the first of `texts` that has Node.js's licence, or else the copy in packaging/: a prefix such as /usr/local may
 * have no LICENSE, or another program's. Adds the licence of libffi, which Node.js contains and its file omits.
 */
function nodeLicense(texts) {
  const copyOf = (name) => readFileSync(new URL(`../../packaging/licenses/${name}.txt`, import.meta.url), 'utf8')
  return `${texts.find((text) => text.includes(LICENSE_HEADING)) ?? copyOf('node')}\n${copyOf('libffi')}`
}

function copyStripped(arch, from, to) {
  mkdirSync(dirname(to), { recursive: true })
  execFileSync(`${TRIPLETS[arch]}-strip`, ['--strip-unneeded', '-o', to, from])
  chmodSync(to, /\.so[.\d]*$/.test(to) ? 0o644 : 0o755)
}

function copyCondaBuild(arch, version, to) {
  const cached = join(CACHE, `${version}-${arch}`)
  if (!existsSync(cached)) fetchCondaBuild(arch, version, cached)
  for (const part of ['bin', 'lib']) cpSync(join(cached, part), join(to, part), { recursive: true })
  const read = (name) => readFileSync(join(cached, name), 'utf8')
  return { license: nodeLicense([read('LICENSE')]), packages: JSON.parse(read('packages.json')) }
}

/** Writes `bin`, `lib`, `LICENSE` and `packages.json` to `cached`, and removes other versions from the cache. */
function fetchCondaBuild(arch, version, cached) {
  const work = resolve(`${cached}.new`)
  rmSync(work, { recursive: true, force: true })
  mkdirSync(work, { recursive: true })
  const root = join(work, 'root')
  const tree = join(work, 'tree')
  const args = [...condaArguments(arch, tree), '-q', '--relocate-prefix', INSTALLED, `nodejs==${version}`]
  const { status } = spawnSync(installer(), args, {
    env: { ...process.env, MAMBA_ROOT_PREFIX: root, CONDA_PKGS_DIRS: join(root, 'pkgs') },
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  if (status !== 0)
    throw new Error(`failed to fetch Node.js ${version} from conda-forge: name an archive of it with --node FILE`)
  // A Set's iterator also visits the entries that the loop adds.
  const files = new Set(['bin/node'])
  for (const file of files) {
    copyStripped(arch, join(tree, file), join(work, file))
    for (const name of neededLibraries(join(work, file)))
      if (existsSync(join(tree, 'lib', name))) files.add(join('lib', name))
  }
  writeFileSync(join(work, 'packages.json'), JSON.stringify(packagesOf(tree, files)))
  writeFileSync(join(work, 'LICENSE'), licences(join(root, 'pkgs')))
  for (const dir of [root, tree, ...cachedNames(arch).map((name) => join(CACHE, name))])
    rmSync(dir, { recursive: true })
  renameSync(work, cached)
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
