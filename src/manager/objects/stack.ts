import {
  type Annotations,
  type Deployment,
  DeploymentState,
  RevisionOutcome,
  type StackRevision,
  type StoreSnapshot,
} from '#proto'
import { STACK_LABEL } from '../../common/index.js'
import type { ReadView } from './store-contract.js'

/** The specification of a service, network, secret or config. */
interface LabelledSpec {
  readonly annotations: Pick<Annotations, 'labels'> | null
}

/** Returns the name of an object's stack, or "" for an object outside all stacks. */
export const stackOf = (spec: LabelledSpec | null | undefined): string => spec?.annotations?.labels[STACK_LABEL] ?? ''

export const isDeploying = ({ state }: Deployment): boolean =>
  state === DeploymentState.DEPLOYMENT_RUNNING || state === DeploymentState.DEPLOYMENT_ROLLING_BACK

/** Whether the deployment has stored the steps of its rollback. */
export const hasRollback = ({ firstStep }: Deployment): boolean => firstStep > 0

/** Whether the leader has started the deployment for a project's schedule of updates, so that nobody waits for it. */
export const isScheduledUpdate = (view: Pick<ReadView, 'get'>, { id, stack }: Deployment): boolean =>
  view.get('projectRecord', stack)?.updates?.deploymentId === id

/**
 * Whether a revision's description says that its deploy has not succeeded. Older commands and managers record that
 * nowhere else.
 */
export const describesFailure = (description: string): boolean => /\((failed|unfinished)\)$/.test(description)

const resolved = new WeakMap<StackRevision, StackRevision>()

/** Returns the revisions of all stacks, the oldest first. Unlike in the store, large ones have their `services` too. */
export const stackRevisions = (view: Pick<ReadView, 'list'>): StackRevision[] =>
  view.list('stackRevision').map((revision) => {
    if (revision.specIds.length === 0) return revision
    if (!resolved.has(revision)) {
      const specs = new Map(view.list('revisionSpec').map(({ id, spec }) => [id, spec]))
      resolved.set(revision, { ...revision, services: revision.specIds.map((id) => specs.get(id)!) })
    }
    return resolved.get(revision)!
  })

/** Whether the revision's services have converged. An automatic rollback returns only to such a revision. */
export const hasSucceeded = ({ outcome, description }: StackRevision): boolean =>
  outcome === RevisionOutcome.OUTCOME_UNKNOWN
    ? !describesFailure(description)
    : outcome === RevisionOutcome.OUTCOME_SUCCEEDED

/** Whether the revision has no outcome only because it was replaced within its monitor period. */
export const ranUntilReplaced = (revision: StackRevision): boolean =>
  revision.ranUntilReplaced && revision.outcome === RevisionOutcome.OUTCOME_PENDING

/**
 * Returns the revision that `stack rollback` restores: the last one before the present one that has worked, or else the
 * previous one. A second rollback undoes the first, unless that has replaced a revision that failed.
 */
export function rollbackRevision(revisions: readonly StackRevision[]): StackRevision | undefined {
  const stored = revisions.find(({ number }) => number === revisions.at(-1)!.rollbackTarget?.revision)
  if (stored) return stored
  const previous = revisions.at(-2)
  const isUndecided = previous?.outcome === RevisionOutcome.OUTCOME_PENDING && !previous.isPartial
  if (revisions.at(-1)?.isRollback && isUndecided) return previous
  return revisions.slice(0, -1).findLast((r) => hasSucceeded(r) || ranUntilReplaced(r)) ?? previous
}

/** Returns the state as a backup restores it. Its deployments may have failed or been superseded long ago. */
export function withDeploymentsCancelled(state: StoreSnapshot): StoreSnapshot {
  const cancelled = { state: DeploymentState.DEPLOYMENT_CANCELLED, error: 'the restore of the swarm from a backup' }
  return { ...state, deployments: state.deployments.map((d) => (isDeploying(d) ? { ...d, ...cancelled } : d)) }
}
