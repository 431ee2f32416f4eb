// Compares a checkout's commit and variables with what is deployed (docs/internals/projects.md, "Other checkouts"). Pure.
import type { DeployRequest, ProjectManifest } from '#proto'
import { STACK_BUSY } from '../../../common/api/deployment.js'
import type { CheckoutJson, DeployedCommit, VariableChange } from '../../../common/api/project-plan.js'
import { conflict } from '../../../common/index.js'
import { isVariableDigest } from '../../../common/rules/variable-digest.js'
import { hasRollback, managersSupport } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { deployerText } from '../stacks/deployer-text.js'
import { runningDeployment } from '../stacks/steps.js'
import type { ProjectPlan } from './plan.js'
import { checkUntrackedFiles, recordedCheckout } from './recorded-checkout.js'

interface Input {
  readonly view: ReadView
  readonly request: DeployRequest
  readonly checkout: CheckoutJson
}

/** Adds the commits of other checkouts and the changed variables to a plan, and stores what the next plan needs for that. */
export function withCheckoutChanges(input: Input, plan: ProjectPlan): ProjectPlan {
  const { view, request, checkout } = input
  const last = view.get('projectRecord', request.stack)?.manifest ?? null
  const json = {
    ...plan.json,
    RecordsCheckout: true,
    RecordsLocalFiles: managersSupport(view, 'local-files'),
    DeployedCommits: deployedCommits(input),
    ChangedVariables: last ? changedVariables(last, checkout) : [],
  }
  const manifest = plan.deployment?.manifest
  if (!manifest) return { ...plan, json }
  if (last) checkUntrackedFiles(last, checkout)
  const digests = new Map([
    // A deploy of some services, or without a profile, keeps the variables of the others.
    ...(last?.variables ?? []).map(({ name, valueDigest }) => [name, valueDigest] as const),
    ...Object.entries(checkout.VariableDigests ?? {}),
  ])
  const recorded = {
    ...manifest,
    checkout: json.RecordsLocalFiles ? recordedCheckout(checkout, last) : null,
    gitCommitTime: checkout.CommitTime ?? 0,
    deployedBy: manifest.gitCommit && deployerText(view, request.caller?.user ?? '', request.client),
    variables: manifest.variables.map((variable) => ({ ...variable, valueDigest: digests.get(variable.name) ?? '' })),
  }
  return { ...plan, json, deployment: { ...plan.deployment!, manifest: recorded } }
}

/**
 * Returns the commit that runs and the one that is being deployed. Those of this checkout count only in CI, where the jobs of
 * many commits can share a directory.
 */
function deployedCommits({ view, request: { stack }, checkout }: Input): DeployedCommit[] {
  const record = view.get('projectRecord', stack)
  const running = runningDeployment(view, stack)
  const isNew = running && !hasRollback(running) && !running.project?.isAmendment
  const describe = (manifest: ProjectManifest | null | undefined, IsInProgress: boolean): DeployedCommit[] => {
    const isOwn = checkout.Origin && manifest?.origins.at(-1) === checkout.Origin
    if (!manifest?.gitCommit || (isOwn && !checkout.IsCiJob)) return []
    const { gitCommit: Commit, gitDirty: IsDirty, gitCommitTime: CommitTime, deployedBy } = manifest
    const User = deployedBy || ((IsInProgress ? running : record)?.author ?? '')
    return [{ Commit, IsDirty, CommitTime, User, IsInProgress }]
  }
  const deployed = describe(record?.manifest, false)
  const next = describe(isNew ? running.project?.manifest : null, true)
  return [...deployed.filter(({ Commit }) => Commit !== next[0]?.Commit), ...next]
}

/** Returns the variables of the Compose files that differ from the last deploy's. A record without digests has none. */
function changedVariables({ variables }: ProjectManifest, checkout: CheckoutJson): VariableChange[] {
  const { VariableDigests = {}, UnsetVariables } = checkout
  const before = new Map(variables.map(({ name, valueDigest }) => [name, valueDigest]))
  const changes = Object.entries(VariableDigests).flatMap(([Name, digest]): VariableChange | [] => {
    if (!before.has(Name)) return { Name, Change: 'added' }
    return [before.get(Name), digest].every(isVariableDigest) && before.get(Name) !== digest
      ? { Name, Change: 'changed' }
      : []
  })
  const removed = UnsetVariables.filter((name) => before.get(name))
  return [...changes, ...removed.map((Name): VariableChange => ({ Name, Change: 'removed' }))]
}

/** @throws conflict `stackBusy` if another checkout has deployed a commit since the command has got its plan */
export function requireComparedCommits({ json }: ProjectPlan, { ComparedCommits = [] }: CheckoutJson): void {
  const added = json.DeployedCommits?.find(({ Commit }) => !ComparedCommits.includes(Commit))
  if (!added || ComparedCommits.length === 0) return
  throw conflict(STACK_BUSY, `${added.User || 'another checkout'} has deployed another commit meanwhile`)
}
