// Finds out what git knows about a checkout.
import { type SpawnSyncReturns, spawnSync } from 'node:child_process'
import { existsSync, lstatSync, readdirSync, readFileSync, type Stats } from 'node:fs'
import { basename, dirname, join, relative } from 'node:path'
import type { ManifestJson } from '../../common/api/project.js'
import { isWithin, overlap } from '../../common/rules/mount-paths.js'
import { digestOfHex } from '../../common/rules/source-files.js'

/**
 * Returns the commit that is checked out, and whether tracked files differ from it. The result is empty outside a
 * repository, and without git.
 */
export function gitState(directory: string): Partial<Pick<ManifestJson, 'GitCommit' | 'GitDirty'>> {
  if (!isInRepository(directory)) return {}
  const { status, stdout } = git(directory, 'rev-parse', '--verify', 'HEAD')
  if (status !== 0) return {}
  return { GitCommit: stdout.trim(), GitDirty: git(directory, 'diff', '--quiet', 'HEAD', '--').status === 1 }
}

/** Returns git's message if it cannot read the repository that has a directory, as one of another user. Otherwise returns "". */
export function gitFailure(directory: string): string {
  if (!isInRepository(directory)) return ''
  const { status, stderr, error } = git(directory, 'rev-parse', '--git-dir')
  return status === 0 ? '' : (error?.message ?? stderr.trim().replace(/\s*\n\s*/g, ' '))
}

/** A path that git tracks. `name` is relative to the directory that was asked about, and "" stands for all of that. */
export interface TrackedPath {
  readonly name: string
  readonly kind: 'file' | 'lfs' | 'submodule'
  /** False outside a sparse checkout, for a submodule that is not initialized, and for a file that has only its LFS pointer. */
  readonly isCheckedOut: boolean
  /** Of an LFS pointer: the `fileDigest` of the file that it stands for, as far as the contents decide that. */
  readonly pointedDigest?: string
}

/** Lists what git tracks in a directory and its submodules, or of one file. Null outside a repository, and without git. */
export function trackedPaths(directory: string): TrackedPath[] | null {
  const root = repositoryOf(directory)
  const entries = root === null ? null : indexEntries(root, directory)
  if (root === null || entries === null) return null
  const lfsFiles = new Set(listFiles(root, ':(attr:filter=lfs)').map((name) => join(root, name)))
  return entries.flatMap(({ path, isSubmodule, skipsWorktree }): TrackedPath[] => {
    const name = isWithin(directory, path) ? '' : relative(directory, path)
    if (isSubmodule) {
      const isCheckedOut = existsSync(join(path, '.git'))
      const inner = (isCheckedOut && trackedPaths(path)) || []
      return [{ name, kind: 'submodule', isCheckedOut }, ...inner.map((p) => ({ ...p, name: join(name, p.name) }))]
    }
    if (skipsWorktree && !statsOf(path)) return [{ name, kind: 'file', isCheckedOut: false }]
    if (!lfsFiles.has(path)) return [{ name, kind: 'file', isCheckedOut: true }]
    const pointedDigest = readLfsPointer(path)
    return [{ name, kind: 'lfs', isCheckedOut: pointedDigest === null, ...(pointedDigest && { pointedDigest }) }]
  })
}

/**
 * Returns the digest that a pointer names, or null for another file. As in the specification of Git LFS, a pointer has less than
 * 1024 bytes, and begins with its version.
 */
function readLfsPointer(path: string): string | null {
  const stats = statsOf(path)
  const text = stats?.isFile() && stats.size < 1024 ? readFileSync(path, 'latin1') : ''
  if (!text.startsWith('version https://git-lfs.github.com/spec/')) return null
  const [, sha256, size] = /^oid sha256:(\w+)\s+size (\d+)/m.exec(text) ?? []
  return sha256 ? digestOfHex(sha256, Number(size)) : ''
}

/** Lists the files in a directory and its submodules whose names begin with ".env", and that git ignores. */
export function ignoredEnvFiles(directory: string, tracked: readonly TrackedPath[] | null): string[] {
  if (!tracked || !statsOf(directory)?.isDirectory()) return []
  const submodules = tracked.flatMap(({ name, kind, isCheckedOut }) =>
    kind === 'submodule' && isCheckedOut ? name : [],
  )
  return ['', ...submodules].flatMap((prefix) =>
    listFiles(join(directory, prefix), '--others', '--ignored', '--exclude-standard', ':(glob)**/.env*')
      .filter((name) => !name.endsWith('/') && basename(name).startsWith('.env'))
      .map((name) => join(prefix, name)),
  )
}

/** Returns the names that `git ls-files` prints; none if it fails. */
function listFiles(directory: string, ...args: string[]): string[] {
  const { status, stdout } = git(directory, 'ls-files', '-z', ...args)
  return status === 0 ? stdout.split('\0').filter(Boolean) : []
}

/** What git says about the files of a directory. */
export interface TrackedDirectory {
  /** Whether it has neither untracked nor ignored files, also in its submodules. */
  readonly isFullyTracked: boolean
  /** The names of the paths that git has not checked out, as in `TrackedPath`. */
  readonly notCheckedOut: readonly string[]
}

export const NOT_TRACKED: TrackedDirectory = { isFullyTracked: false, notCheckedOut: [] }

/**
 * Asks git about a directory, which need not exist. Nothing is tracked outside a repository, and without git. Both paths are
 * real paths. `isLeftOut` gets the relative path of an untracked file, and says whether a deploy does not send it.
 */
export function trackedDirectory(
  directory: string,
  projectDirectory: string,
  isLeftOut: (name: string) => boolean = () => false,
  tracked: readonly TrackedPath[] | null = trackedPaths(directory),
): TrackedDirectory {
  if (tracked === null) return NOT_TRACKED
  const hasOtherFiles = ({ name, isCheckedOut }: TrackedPath): boolean => {
    const path = join(directory, name)
    if (isCheckedOut) return hasUntrackedFiles(path, (inner) => isLeftOut(join(name, inner)))
    // Git does not list the files that were copied into the directory of such a submodule.
    return Boolean(statsOf(path)?.isDirectory()) && readdirSync(path).length > 0
  }
  const isKnown =
    tracked.length > 0 ? existsSync(directory) : couldBeTracked(repositoryOf(directory)!, directory, projectDirectory)
  return {
    isFullyTracked:
      isKnown &&
      !tracked.some((path) => path.kind === 'submodule' && hasOtherFiles(path)) &&
      !hasUntrackedFiles(directory, isLeftOut),
    notCheckedOut: tracked.flatMap(({ name, isCheckedOut }) => (isCheckedOut ? [] : name)),
  }
}

interface IndexEntry {
  readonly path: string
  readonly isSubmodule: boolean
  readonly skipsWorktree: boolean
}

/** Returns the index entries in a directory, and that of a submodule above it. Null if git fails. */
function indexEntries(root: string, directory: string): IndexEntry[] | null {
  const top = relative(root, directory).split('/')[0] || '.'
  const { status, stdout } = git(root, '--literal-pathspecs', 'ls-files', '-z', '-t', '--stage', '--', top)
  if (status !== 0) return null
  return [...stdout.matchAll(/(\S) (\d+) [^\t]*\t([^\0]*)\0/g)]
    .map(([, tag, mode, name]) => ({
      path: join(root, name!),
      isSubmodule: mode === '160000',
      skipsWorktree: tag === 'S',
    }))
    .filter(({ path }) => overlap(path, directory))
}

/**
 * Whether a directory without tracked files is empty since git has deleted them. One that is ignored, or outside the project's
 * repository, may have had those of another repository.
 */
function couldBeTracked(root: string, directory: string, projectDirectory: string): boolean {
  const own = repositoryOf(projectDirectory)
  if (own === null || !isWithin(root, own)) return false
  return root === directory || git(root, 'check-ignore', '--quiet', `./${relative(root, directory)}/`).status === 1
}

function hasUntrackedFiles(directory: string, isLeftOut: (name: string) => boolean): boolean {
  if (!existsSync(directory)) return false
  const { status, stdout } = git(directory, 'ls-files', '-z', '--others', '--directory', '--no-empty-directory')
  return status !== 0 || stdout.split('\0').some((name) => name !== '' && !isLeftOut(name.replace(/\/$/, '')))
}

function statsOf(path: string): Stats | null {
  try {
    return lstatSync(path)
  } catch {
    // Also if a parent has become a file.
    return null
  }
}

/** Returns a test for the relative paths in a directory that git ignores. It ignores none outside a repository, and without git. */
export function ignoredPaths(directory: string): (path: string) => boolean {
  const list = (): string =>
    git(directory, 'ls-files', '-z', '--others', '--ignored', '--exclude-standard', '--directory').stdout
  const ignored = new Set(isInRepository(directory) ? list()?.split('\0') : [])
  return (path) =>
    ignored.has(path) || [...path.matchAll(/\//g)].some(({ index }) => ignored.has(path.slice(0, index + 1)))
}

/** Whether git's index has a file. */
export const isTrackedFile = (path: string): boolean =>
  isInRepository(path) && git(dirname(path), 'ls-files', '--error-unmatch', '--', basename(path)).status === 0

/** Whether git ignores a file. */
export const isIgnoredFile = (path: string): boolean =>
  isInRepository(path) && git(dirname(path), 'check-ignore', '--quiet', '--', basename(path)).status === 0

/** Returns the top directory of the innermost repository that has this path, or null. */
const repositoryOf = (path: string): string | null =>
  existsSync(join(path, '.git')) ? path : path === dirname(path) ? null : repositoryOf(dirname(path))

export const isInRepository = (path: string): boolean => repositoryOf(path) !== null

const git = (cwd: string, ...args: string[]): SpawnSyncReturns<string> =>
  spawnSync('git', args, { cwd, encoding: 'utf8', maxBuffer: Number.POSITIVE_INFINITY })
