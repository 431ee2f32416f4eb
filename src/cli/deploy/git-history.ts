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

// A partial clone would otherwise ask its remote for a commit that it lacks.
const git = (cwd: string, ...args: string[]): SpawnSyncReturns<string> =>
  spawnSync('git', args, { cwd, encoding: 'utf8', env: { ...process.env, GIT_NO_LAZY_FETCH: '1' } })
