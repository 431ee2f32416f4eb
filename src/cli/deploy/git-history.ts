// Asks git about the history of a checkout. Call these functions only if `gitState` has found a commit.
import { type SpawnSyncReturns, spawnSync } from 'node:child_process'

/** Matches a commit's ID. One from the cluster was sent by another user, and must not reach git as an option. */
const COMMIT_ID = /^[0-9a-f]{40}([0-9a-f]{24})?$/

/** Whether the history of HEAD has this commit. False if the repository lacks it. */
export const isAncestor = (directory: string, commit: string): boolean =>
  COMMIT_ID.test(commit) && git(directory, 'merge-base', '--is-ancestor', commit, 'HEAD').status === 0

/** Returns a commit's committer date, in seconds since 1970; 0 if the repository lacks the commit. */
export function commitTime(directory: string, commit: string): number {
  if (!COMMIT_ID.test(commit)) return 0
  return Number.parseInt(git(directory, 'rev-list', '--max-count=1', '--timestamp', commit, '--').stdout, 10) || 0
}

export const isShallow = (directory: string): boolean =>
  git(directory, 'rev-parse', '--is-shallow-repository').stdout.trim() === 'true'

/** Returns the commits of HEAD's history that have no parent. A shallow clone does not know them, and has none. */
export function rootCommits(directory: string): string[] {
  if (isShallow(directory)) return []
  return git(directory, 'rev-list', '--max-parents=0', 'HEAD', '--').stdout.split('\n').filter(Boolean).sort()
}

/** Whether HEAD is in the history of this commit. False if the repository lacks it. */
export const isDescendant = (directory: string, commit: string): boolean =>
  COMMIT_ID.test(commit) && git(directory, 'merge-base', '--is-ancestor', 'HEAD', commit).status === 0

/** Returns the files and submodules that a commit has below a directory, relative to that. Null if the repository lacks the commit. */
export function pathsOfCommit(directory: string, commit: string): string[] | null {
  if (!COMMIT_ID.test(commit)) return null
  const { status, stdout } = git(directory, 'ls-tree', '-r', '-z', '--name-only', commit)
  return status === 0 ? stdout.split('\0').filter(Boolean) : null
}

// A partial clone would otherwise ask its remote for a commit that it lacks.
const git = (cwd: string, ...args: string[]): SpawnSyncReturns<string> =>
  spawnSync('git', args, {
    cwd,
    encoding: 'utf8',
    maxBuffer: Number.POSITIVE_INFINITY,
    env: { ...process.env, GIT_NO_LAZY_FETCH: '1' },
  })
