// Keeps a checkout from undoing the commit of another unnoticed (docs/reference/project-record.md, "Stale checkouts").
import type { ManifestJson } from '../../common/api/project.js'
import type { CheckoutJson, DeployedCommit, PlanJson } from '../../common/api/project-plan.js'
import { printable } from '../../common/printable.js'
import { variableDigest } from '../../common/rules/variable-digest.js'
import { Exit } from '../command.js'
import { StackBusy } from '../stack/deployment.js'
import { gitState } from './git.js'
import { commitTime, isAncestor, isDescendant, isShallow } from './git-history.js'
import type { LocalCheckout } from './local-checkout.js'

const SHORT_COMMIT_LENGTH = 12
/** The variables that differ between checkouts, and only lead to their local paths. */
const PATH_VARIABLES = ['PWD', 'HOME']

type LocalCommit = Pick<LocalCheckout, 'directory' | 'GitCommit'>

/** Something that another checkout has deployed, and that this one lacks or may lack. */
export interface MissingCommit {
  /** The plan's line. */
  readonly line: string
  /** `uncommitted`: only changes beside the commit are missing. `later`: it follows this checkout's commit, or has a later date. */
  readonly kind: 'uncommitted' | 'other' | 'later'
  /** Its short ID. */
  readonly commit: string
}

/** Compares the commits of other checkouts with the history of this one. */
export function findMissingCommits(
  { directory, GitCommit }: LocalCommit,
  deployed: readonly DeployedCommit[],
): MissingCommit[] {
  return deployed.flatMap(({ Commit, IsDirty, CommitTime, User, IsInProgress }): MissingCommit | [] => {
    const commit = printable(Commit.slice(0, SHORT_COMMIT_LENGTH))
    const subject = `Commit ${commit}${IsDirty ? '-dirty' : ''}: ${IsInProgress ? 'being deployed' : 'deployed'} by ${printable(User) || 'another checkout'}`
    if (!GitCommit)
      return { commit, kind: 'other', line: `${subject}, and git finds no commit here to compare it with` }
    if (isAncestor(directory, Commit))
      return IsDirty ? { commit, kind: 'uncommitted', line: `${subject}, with changes that were not committed` } : []
    const isLater =
      isDescendant(directory, Commit) ||
      (CommitTime || commitTime(directory, Commit)) > commitTime(directory, GitCommit)
    const place = isShallow(directory) ? 'this shallow clone' : 'the history of this checkout'
    return { commit, kind: isLater ? 'later' : 'other', line: `${subject}, and not in ${place}` }
  })
}

/**
 * Decides about missing commits. With `ask`, a person does. Without, only the date can tell a stale checkout from a squashed merge
 * or a shallow clone. @throws Exit
 */
export async function confirmMissingCommits(
  missing: readonly MissingCommit[],
  ask: ((question: string) => Promise<boolean>) | null,
): Promise<void> {
  const commits = missing.flatMap(({ kind, commit }) => (kind === 'uncommitted' ? [] : commit))
  if (ask && commits.length > 0 && !(await ask(`Deploy although that may undo commit ${commits.join(' and ')}?`)))
    throw new Exit(1, 'nothing was deployed')
  const later = missing.find(({ kind }) => kind === 'later')
  if (ask || !later) return
  throw new Exit(
    1,
    `this checkout is older than commit ${later.commit}, which another has deployed: pull that commit, or add --allow-stale to undo it`,
  )
}

/** Puts the likely remedy before those of the leader's refusal, which would run the stale code. */
export function withMissingCommits(error: unknown, missing: readonly MissingCommit[]): unknown {
  const commits = missing.flatMap(({ kind, commit }) => (kind === 'uncommitted' ? [] : commit))
  if (commits.length === 0 || !(error instanceof Exit) || error instanceof StackBusy) return error
  error.message = `this checkout may lack commit ${commits.join(' and ')}. If so, pull it and deploy again. Otherwise:\n${error.message}`
  return error
}

/** Returns what the leader records for the next plan, and the commits that this plan has named. */
export function describeHistory(
  { directory, GitCommit }: LocalCommit,
  { DeployedCommits = [] }: PlanJson,
): Pick<CheckoutJson, 'CommitTime' | 'ComparedCommits'> {
  return {
    CommitTime: GitCommit ? commitTime(directory, GitCommit) : 0,
    ComparedCommits: [GitCommit ?? '', ...DeployedCommits.map(({ Commit }) => Commit)],
  }
}

/** Returns a digest of each variable that the Compose files use, by which the leader finds those that have changed. */
export function variableDigests(
  variables: ManifestJson['Variables'],
  lookup: (name: string) => string | undefined,
): Record<string, string> {
  const names = variables.map(({ Name }) => Name).filter((name) => lookup(name) && !PATH_VARIABLES.includes(name))
  return Object.fromEntries(names.map((name) => [name, variableDigest(name, lookup(name)!)]))
}

/**
 * Wraps a deploy that is repeated after a wait. It then reads the files again, and its user may have gone on working in them.
 * The result throws Exit if git shows that.
 */
export function withSameCommit(directory: () => string, attempt: () => Promise<void>): () => Promise<void> {
  const state = (): string => JSON.stringify(gitState(directory()))
  let planned: string | undefined
  return async () => {
    if (planned !== undefined && planned !== state())
      throw new Exit(1, 'the checkout has changed while the deploy was waiting, so nothing was deployed: run it again')
    await attempt().catch((error: unknown) => {
      if (error instanceof StackBusy) planned ??= state()
      throw error
    })
  }
}
