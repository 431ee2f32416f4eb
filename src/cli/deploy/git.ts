// Finds out what git knows about a checkout.
import { type SpawnSyncReturns, spawnSync } from 'node:child_process'
import { existsSync, lstatSync, readdirSync, type Stats } from 'node:fs'
import { basename, dirname, join, relative } from 'node:path'
import type { ManifestJson } from '../../common/api/project.js'
import { isWithin, overlap } from '../../common/rules/mount-paths.js'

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

/** What git says about the files of a directory. */
export interface TrackedDirectory {
  /** Whether it has neither untracked nor ignored files, also in its submodules. */
  readonly isFullyTracked: boolean
  /**
   * The relative paths that git has not checked out: those outside a sparse checkout, and submodules that are not initialized.
   * "" stands for the whole directory.
   */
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
): TrackedDirectory {
  const root = repositoryOf(directory)
  const entries = root === null ? null : indexEntries(root, directory)
  if (root === null || entries === null) return NOT_TRACKED
  const nameOf = (path: string): string => (isWithin(directory, path) ? '' : relative(directory, path))
  const notCheckedOut: string[] = []
  let isFullyTracked = entries.length > 0 ? existsSync(directory) : couldBeTracked(root, directory, projectDirectory)
  for (const { path, isSubmodule, skipsWorktree } of entries) {
    if (isSubmodule && existsSync(join(path, '.git'))) {
      const inner = trackedDirectory(path, projectDirectory, (name) => isLeftOut(join(nameOf(path), name)))
      isFullyTracked &&= inner.isFullyTracked
      notCheckedOut.push(...inner.notCheckedOut.map((name) => nameOf(join(path, name))))
    } else if (isSubmodule) {
      // Git does not list the files that were copied into its directory.
      isFullyTracked &&= !statsOf(path)?.isDirectory() || readdirSync(path).length === 0
      notCheckedOut.push(nameOf(path))
    } else if (skipsWorktree && !statsOf(path)) notCheckedOut.push(nameOf(path))
  }
  return { isFullyTracked: isFullyTracked && !hasUntrackedFiles(directory, isLeftOut), notCheckedOut }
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

/** Returns the top directory of the innermost repository that has this path, or null. */
const repositoryOf = (path: string): string | null =>
  existsSync(join(path, '.git')) ? path : path === dirname(path) ? null : repositoryOf(dirname(path))

const isInRepository = (path: string): boolean => repositoryOf(path) !== null

const git = (cwd: string, ...args: string[]): SpawnSyncReturns<string> =>
  spawnSync('git', args, { cwd, encoding: 'utf8', maxBuffer: Number.POSITIVE_INFINITY })
