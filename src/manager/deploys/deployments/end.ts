// Decides how a deployment ends, and the revision that it leaves.

import {
  type Caller,
  type CancelDeploymentRequest,
  Deployment,
  DeploymentState,
  PathResult,
  RevisionOutcome,
  type ServiceSpec,
  StepAction,
  StepState,
} from '#proto'
import { conflict, notFound } from '../../../common/index.js'
import {
  equal,
  hasRollback,
  isDeploying,
  isOneOffService,
  millis,
  runsOnce,
  stackOf,
  withMinAvailableOf,
} from '../../objects/index.js'
import { migrationRollbackAdvice } from '../../problems/index.js'
import {
  activeCutover,
  changesRelease,
  closingDeployment,
  needsCompletion,
  restoresOf,
} from '../../project-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { findVolume } from '../../volume-model/index.js'
import { cancelMove } from '../../volumes/commands.js'
import { recordImages } from '../projects/images.js'
import { recordHostPaths } from '../projects/record.js'
import {
  beginRestore,
  hasLostHome,
  isRestorable,
  isUndoBlocked,
  requireNoCutover,
} from '../rehearsals/cutover-restore.js'
import { withCutover } from '../rehearsals/cutover-state.js'
import { isRolledBack, rolledBackStep } from '../stacks/convergence.js'
import { requestPointsForUpdate } from '../stacks/deploy-points.js'
import { judgePaths } from '../stacks/path-results.js'
import { confirmVersions } from '../stacks/path-versions.js'
import { record, revisionsOf, snapshotOf, specsOf, unrecordedAuthors } from '../stacks/revisions.js'
import {
  currentDeployment,
  hasFailed,
  isApplied,
  nameOf,
  runningDeployment,
  serviceNamed,
  stepsOf,
} from '../stacks/steps.js'
import { isRevised } from '../stacks/stored-spec.js'
import { rejectImages } from '../updates/rejections.js'
import { endImageUpdate } from '../updates/result.js'
import { announceRollback } from './failure-alert.js'
import { endProjectDeployment } from './project-end.js'
import { dataRevisionOf, storeRollbackTarget } from './rollback-target.js'
import { withRollbackWindow } from './rollback-window.js'

/** Stores a deployment that has a final state, with the results of its paths. Returns the number of the stack's last revision. */
export function endDeployment(tx: Transaction, ended: Deployment): number {
  const isRestored = isServicesRestored(tx, ended)
  for (const { id, volume } of ended.state === DeploymentState.DEPLOYMENT_CANCELLED ? restoresOf(tx, ended) : [])
    if (findVolume(tx, volume)?.move?.id === id) cancelMove(tx, volume, Math.floor(millis(tx.now)))
  const deployment = withRollbackWindow(
    tx,
    endProjectDeployment(tx, { ...ended, paths: judgePaths(tx, ended) }, isRestored),
  )
  if (ended.state === DeploymentState.DEPLOYMENT_SUCCEEDED || isRestored) confirmVersions(tx, ended)
  // A deployment's success says nothing about the updates that others made meanwhile, so `stack wait` has to follow
  // those.
  const isOutdated = deployment.state === DeploymentState.DEPLOYMENT_SUCCEEDED && deployment.updatedByOthers.length > 0
  const verification = deployment.verification && { ...deployment.verification, routes: [] }
  tx.update('deployment', {
    ...deployment,
    verification,
    createdIds: [],
    isCurrent: deployment.isCurrent && !isOutdated,
  })
  recordImages(tx, deployment)
  rejectImages(tx, deployment)
  const base = revisionsOf(tx, ended.stack).find(({ number }) => number === ended.baseRevision)
  if (!endImageUpdate(tx, deployment, () => migrationRollbackAdvice(tx, dataRevisionOf(tx, deployment))))
    announceRollback(tx, deployment)
  const last = recordDeployment(tx, deployment, ended.project?.manifest)
  storeRollbackTarget(tx, deployment, base?.rollbackTarget ?? null)
  return last
}

/** Records the stack's services as the deployment's one revision, in place of what was recorded for it before. */
export function recordDeployment(
  tx: Transaction,
  deployment: Deployment,
  manifest = deployment.project?.manifest,
): number {
  const { stack, state, options, author, baseRevision } = deployment
  const services = specsOf(tx, stack)
  // All old services may be pruned before a new one is created. The history is still needed then.
  if (services.length === 0 && baseRevision > 0) return baseRevision
  const steps = stepsOf(tx, deployment)
  const isRestored = isServicesRestored(tx, deployment)
  const lacksFiles = deployment.paths.some(({ result }) => result === PathResult.PATH_FAILED)
  const works = (isRestored && !hasFailedJob(tx, deployment)) || state === DeploymentState.DEPLOYMENT_SUCCEEDED
  const isFailed = !works && (hasRollback(deployment) || lacksFiles || steps.some(hasFailed))
  const isPartial =
    (lacksFiles && !isRestored) ||
    steps.some((step) => {
      const service = serviceNamed(tx, stack, step.name)
      return step.action !== StepAction.STEP_KEEP && (!isApplied(step) || (service !== null && isRolledBack(service)))
    })
  const restoredNote = state === DeploymentState.DEPLOYMENT_ROLLED_BACK ? ' (rolled back)' : ' (services rolled back)'
  const note = isRestored ? restoredNote : isFailed ? ' (failed)' : isPartial ? ' (unfinished)' : ''
  // Otherwise the next rollback would undo only what the leader has added.
  const amended =
    works && deployment.project?.isAmendment ? revisionsOf(tx, stack).find((r) => r.number === baseRevision) : undefined
  if (amended) return record(tx, { ...amended, services, countsReplicas: true, after: baseRevision - 1 })
  const { gitCommit = '', gitDirty = false } = manifest ?? {}
  return record(tx, {
    stack,
    services,
    rolledBackDeploy: isRestored ? { gitCommit, gitDirty } : null,
    description:
      (options?.rollbackTo
        ? `${options.rollbackCause && 'automatic '}rollback to ${options.rollbackTo}${deployment.dataRestore ? ' with data' : ''}`
        : 'deploy') + note,
    authors: author ? [author] : [],
    countsReplicas: true,
    after: baseRevision,
    outcome:
      works && deployment.updatedByOthers.length === 0
        ? RevisionOutcome.OUTCOME_SUCCEEDED
        : isFailed
          ? RevisionOutcome.OUTCOME_FAILED
          : RevisionOutcome.OUTCOME_PENDING,
    isPartial,
    replacedIn: state === DeploymentState.DEPLOYMENT_SUPERSEDED ? tx : undefined,
    isRollback: Boolean(options?.rollbackTo),
  })
}

/** Whether the rollback of a failed deployment has succeeded for its services, with or without their files. */
const isServicesRestored = (tx: Transaction, deployment: Deployment): boolean =>
  deployment.state === DeploymentState.DEPLOYMENT_ROLLED_BACK ||
  (deployment.state === DeploymentState.DEPLOYMENT_ROLLBACK_FAILED && !stepsOf(tx, deployment).some(hasFailed))

/** Whether the rollback has left a job that failed in the deploy, as it does outside projects. */
const hasFailedJob = (tx: Transaction, deployment: Deployment): boolean =>
  stepsOf(tx, { ...deployment, firstStep: 0, stepCount: deployment.firstStep }).some(({ name, state }) => {
    const service = serviceNamed(tx, deployment.stack, name)
    return (
      state === StepState.STEP_FAILED && service !== null && runsOnce(service.spec!) && !service.jobStatus?.imported
    )
  })

/** @throws conflict `cutoverInProgress`, `restoreInProgress` if the stack is closed by a deployment that must not be superseded */
export function requireOpen(view: ReadView, stack: string): void {
  requireNoCutover(view, stack)
  const closing = closingDeployment(view, stack)
  if (!closing || !restoresOf(view, closing).some(changesRelease)) return
  throw conflict(
    'restoreInProgress',
    `a restore is still updating stack ${stack} and its data: wait for it with \`shoal stack wait ${stack}\`, or end its wait with \`shoal stack cancel ${stack}\``,
  )
}

/** Makes room for a new deployment, and records the stack as it is. Returns the number of that revision. */
export const supersedeCurrent = (tx: Transaction, stack: string, by: string, caller: Caller | null): number =>
  interrupt(tx, stack, DeploymentState.DEPLOYMENT_SUPERSEDED, by, caller) ??
  record(tx, {
    ...snapshotOf(tx, stack),
    description: '',
    authors: unrecordedAuthors(tx, stack),
    countsReplicas: true,
    replacedIn: tx,
  })

/**
 * Leaves the stack without a current deployment. One in progress ends where it is, without a rollback; then the number
 * of the last revision is returned.
 */
export function interrupt(
  tx: Transaction,
  stack: string,
  state: DeploymentState,
  by: string,
  caller: Caller | null,
): number | null {
  const current = currentDeployment(tx, stack)
  if (current && needsCompletion(current) && state === DeploymentState.DEPLOYMENT_CANCELLED) {
    cancelCutover(tx, current, causeText(by, caller))
    return null
  }
  if (current && isDeploying(current))
    return endDeployment(tx, {
      ...current,
      state,
      error: causeText(by, caller),
      isCurrent: false,
    })
  if (current) tx.update('deployment', { ...current, isCurrent: false })
  return null
}

/**
 * Undoes the update with its data, unless that has begun or the checks have passed. The deployment goes on either way.
 * With `isForced`, it then waits only for the restore.
 */
function cancelCutover(tx: Transaction, deployment: Deployment, by: string, isForced = false): void {
  const marked = isForced ? withCutover(deployment, { isForced }) : deployment
  const undoes = isRestorable(deployment) && !activeCutover(deployment)!.isRepeated
  const next = undoes ? beginRestore(tx, marked, { error: `it was cancelled by ${by}`, isInterrupted: true }) : marked
  if (!equal(next, deployment)) tx.update('deployment', next)
}

const causeText = (by: string, caller: Caller | null): string => (caller ? `${by} (user ${caller.user})` : by)

/**
 * Cancels the deployment with this id or, without one, the one in progress. An unknown id is stored as cancelled, since
 * its request may still be on its way. @throws notFound if it belongs to another stack
 */
export function cancelDeployment(tx: Transaction, request: CancelDeploymentRequest): void {
  const { stack, id, caller, isForced, keepsData } = request
  const state = DeploymentState.DEPLOYMENT_CANCELLED
  const known = id === '' ? null : tx.get('deployment', id)
  if (known && known.stack !== stack) throw notFound('deploymentNotFound', `stack ${stack} has no deployment ${id}`)
  const target = id === '' ? runningDeployment(tx, stack) : known
  if (keepsData) {
    if (target && isUndoBlocked(tx, target)) tx.update('deployment', withCutover(target, { keepsData }))
    else requireNoCutover(tx, stack)
  } else if (target && needsCompletion(target))
    cancelCutover(tx, target, causeText(id === '' ? 'another command' : 'a request', caller), isForced)
  else if (id === '') interrupt(tx, stack, state, 'another command', caller)
  else if (!known)
    tx.create(
      'deployment',
      Deployment.create({ id, stack, state, author: caller?.user ?? '', error: causeText('a request', caller) }),
    )
  // A cancelled deploy stays the stack's last change, so that `stack wait` does not report a release that was never
  // completed.
  else if (isDeploying(known)) endDeployment(tx, { ...known, state, error: causeText('a request', caller) })
}

/**
 * Ends the running deployment that a client's change of a service supersedes. Call it before the change is written.
 * Scaling, restarts, a new minimum and updates of services that the deployment does not change do not supersede it.
 */
export function supersedeDeployment(
  tx: Transaction,
  { from, to }: Record<'from' | 'to', ServiceSpec | null>,
  caller: Caller | null,
): void {
  // The node of a tool's absolute paths is kept for its next run.
  if ([from, to].every((spec) => !spec || isOneOffService(spec))) {
    recordHostPaths(tx, to ? [] : [from])
    return
  }
  const by = `${from && to ? 'an update' : to ? 'the creation' : 'the removal'} of service ${nameOf(from ?? to)}`
  for (const stack of new Set([stackOf(from), stackOf(to)])) {
    if (stack === '') continue
    const running = runningDeployment(tx, stack)
    const isUpdate = running && from && to && stackOf(from) === stackOf(to)
    if (isUpdate && !isRevised(withMinAvailableOf(to, from), to)) recordRollback(tx, running, nameOf(from))
    else if (isUpdate && !needsCompletion(running) && leavesAlone(tx, running, nameOf(from)))
      tx.update('deployment', { ...running, updatedByOthers: [...new Set([...running.updatedByOthers, nameOf(from)])] })
    else {
      if (to) requireOpen(tx, stack)
      // A stack whose data is out of reach can still be removed.
      else if (!running || !(hasLostHome(tx, running) || isUndoBlocked(tx, running))) requireNoCutover(tx, stack)
      interrupt(tx, stack, DeploymentState.DEPLOYMENT_SUPERSEDED, by, caller)
    }
  }
  requestPointsForUpdate(tx, { from, to })
  if (!to) recordHostPaths(tx, [from])
}

/**
 * Records in a deployment's step that its service has rolled itself back. A client's change may clear the service's
 * update status, which is the only other record of that.
 */
function recordRollback(tx: Transaction, deployment: Deployment, name: string): void {
  const service = serviceNamed(tx, deployment.stack, name)
  const step = stepsOf(tx, deployment).find((s) => s.name === name)
  if (service && isRolledBack(service) && step?.state === StepState.STEP_APPLIED && !step.wasStable)
    tx.update('deploymentStep', rolledBackStep(step, service))
}

/** Whether the deployment neither changes the service nor waits for an earlier change of it. */
const leavesAlone = (tx: Transaction, deployment: Deployment, name: string): boolean =>
  stepsOf(tx, deployment).every((step) => step.name !== name || step.wasStable)
