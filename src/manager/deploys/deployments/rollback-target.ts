// Where `stack rollback --with-data` goes without a revision number. It is stored in the stack's last revision. Pure.
import { type Deployment, DeploymentState, RollbackTarget, type StackRevision, StepAction } from '#proto'
import { equal, hasSucceeded, isDeploying, ranUntilReplaced, rollbackRevision } from '../../objects/index.js'
import { latestPointOf } from '../../problems/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { leavesData } from '../rehearsals/rehearsal-result.js'
import { storedRevision } from '../stacks/revision-specs.js'
import { revisionsOf } from '../stacks/revisions.js'
import { currentDeployment, deployStepsOf, isApplied } from '../stacks/steps.js'

/** Returns the number of the default revision of a rollback with data; 0 if there is none. */
export function defaultDataRevision(view: ReadView, stack: string): number {
  const revisions = revisionsOf(view, stack)
  // The current deployment may be in progress, or may have been ended by a leader that did not store its target.
  const current = currentDeployment(view, stack)
  const number = (current && targetAfter(view, current)) ?? revisions.at(-1)?.rollbackTarget?.dataRevision
  return number || (rollbackRevision(revisions)?.number ?? 0)
}

/** Stores the target after a deployment whose revision is recorded. `before` is the target of the revision that it began with. */
export function storeRollbackTarget(tx: Transaction, deployment: Deployment, before: RollbackTarget | null): void {
  const revisions = revisionsOf(tx, deployment.stack)
  const last = revisions.at(-1)
  if (!last) return
  const dataRevision = targetAfter(tx, deployment)
  let target = RollbackTarget.create({ revision: last.rollbackTarget?.revision ?? 0, dataRevision: dataRevision ?? 0 })
  // The repair of a job has made the stack equal to the revision that its rollback had returned to.
  if (dataRevision === null && last.number < deployment.baseRevision) target = { ...target, dataRevision: last.number }
  else if (dataRevision === null) target = before ?? target
  // The point of a cutover that was undone has the data that the rollback is meant to replace.
  const cutoverId = deployment.project?.rehearsal?.cutover?.id
  const revision = revisions.find(({ number }) => number === target.dataRevision)
  if (dataRevision === null && cutoverId && revision)
    target = { ...target, restorePoint: latestPointOf(tx, revision, cutoverId)?.id ?? target.restorePoint }
  if (!equal(target, last.rollbackTarget ?? RollbackTarget.create()))
    tx.update('stackRevision', storedRevision({ ...last, rollbackTarget: target }))
}

/**
 * Returns the default revision after a deployment: 0 for that of a plain rollback, and null if the deployment does not move it.
 * If only the services were rolled back, their data is still to follow.
 */
function targetAfter(view: ReadView, deployment: Deployment): number | null {
  const { stack, options, state, baseRevision, dataRestore } = deployment
  const hasLeftRevision = baseRevision !== revisionsOf(view, stack).at(-1)?.number
  // A second rollback undoes the first, with data as well as without.
  if (options?.rollbackTo) return dataRestore?.isComplete && hasLeftRevision ? 0 : options.rollbackTo
  if (!mayHaveChangedData(view, deployment)) return null
  if (hasLeftRevision || state === DeploymentState.DEPLOYMENT_SUCCEEDED) return 0
  return revisionBefore(view, deployment)?.number ?? 0
}

/** Whether a deployment has changed a service or a path, and has not restored the data afterwards. */
export function mayHaveChangedData(view: ReadView, deployment: Deployment): boolean {
  const { paths, project } = deployment
  if (project?.isAmendment || leavesData(deployment)) return false
  const steps = deployStepsOf(view, deployment)
  return (
    steps.some((step) => step.action !== StepAction.STEP_KEEP && isApplied(step)) ||
    paths.some(({ version, previousVersion }) => version !== previousVersion)
  )
}

/** Returns the revision that undoes a deployment. Before a deploy, failed ones are skipped: they may have damaged the data. */
export function revisionBefore(
  view: ReadView,
  { stack, baseRevision, dataRestore }: Deployment,
): StackRevision | undefined {
  const earlier = revisionsOf(view, stack).filter(({ number }) => number <= baseRevision)
  const working = earlier.findLast((revision) => hasSucceeded(revision) || ranUntilReplaced(revision))
  return dataRestore ? earlier.at(-1) : (working ?? earlier.at(-1))
}

/**
 * Returns the revision to which a rollback with data would undo a deployment that has ended, if it has a restore point. For a
 * rollback that has failed on the present data, it is that rollback's own target.
 */
export function dataRevisionOf(view: ReadView, deployment: Deployment): StackRevision | undefined {
  const { stack, state, options, dataRestore } = deployment
  if (isDeploying(deployment) || !(dataRestore || mayHaveChangedData(view, deployment))) return undefined
  const lacksData = options?.rollbackTo && !dataRestore && state !== DeploymentState.DEPLOYMENT_SUCCEEDED
  const base = lacksData
    ? revisionsOf(view, stack).find(({ number }) => number === options.rollbackTo)
    : revisionBefore(view, deployment)
  const point = base && latestPointOf(view, base)
  return point && (!dataRestore || dataRestore.id === point.id) ? base : undefined
}
