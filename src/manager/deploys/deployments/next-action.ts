// Chooses what the leader does next with a deployment (docs/internals/deployments.md, "The driver"). Pure.
import {
  type Cutover,
  CutoverState,
  Deployment,
  DeploymentState,
  type DeploymentStep,
  PhaseState,
  StepAction,
  StepState,
  type Takeover,
  TakeoverState,
  type Timestamp,
} from '#proto'
import { STILL_STARTING } from '../../../common/api/deployment.js'
import type { PhaseName } from '../../../common/api/project-plan.js'
import { isOfProject } from '../../../common/rules/listening.js'
import { clusterMs, hasRollback, isDeploying } from '../../objects/index.js'
import {
  activeCutover,
  awaitsRecordedPages,
  deploymentPart,
  judgesPages,
  phaseRule,
  startsWhenOpen,
} from '../../project-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { stopWriters } from '../../volume-model/index.js'
import {
  currentPhase,
  isFollowUp,
  isOpen,
  needsFollowUps,
  needsUndo,
  takeoverOf,
  withPhase,
} from '../projects/phases.js'
import { interruptionOf, stopForCutover } from '../rehearsals/cutover.js'
import { isRestorable } from '../rehearsals/cutover-restore.js'
import { planEarlyStart } from '../rehearsals/late-services.js'
import { planDataRestore } from '../stacks/data-restore-plan.js'
import { awaitsPaths, errorOfPaths } from '../stacks/path-results.js'
import { applyVersions, hasDueVersions } from '../stacks/path-versions.js'
import { errorOfSteps, hasFailed, isWaiting, stepsOf } from '../stacks/steps.js'

/** How long a rollback waits before it removes a project's failed service, in ms. The command reads its log meanwhile. */
const LOG_READ_MS = 2000

const keptReleaseText = ({ stack }: Deployment): string =>
  `nothing is rolled back, since the release may have migrated the data: if the earlier release still fits it, run \`shoal stack rollback ${stack}\``

/** An action that the leader takes on a deployment. */
export type Action =
  | { readonly type: 'wait' }
  /** Changes the state of a phase, or has its function in `PHASE_RUNNERS` go on with it. */
  | { readonly type: 'start' | 'run' | 'succeed' | 'skip'; readonly phase: PhaseName }
  /** Gives the deployment of a restore its steps. */
  | { readonly type: 'storeSteps'; readonly next: Deployment; readonly steps: readonly DeploymentStep[] }
  /** Writes services regardless of their dependencies. */
  | { readonly type: 'applySteps'; readonly steps: readonly DeploymentStep[] }
  | { readonly type: 'write'; readonly writes: readonly ((tx: Transaction) => void)[] }
  /** Begins to return the data of a cutover to its restore point. */
  | { readonly type: 'restore'; readonly error: string; readonly isInterrupted: boolean }
  /** Stores the steps of the rollback. */
  | { readonly type: 'rollBack'; readonly error: string }
  /**
   * Begins to undo the takeover, or stores the final state. Both first remove the objects with these ids, and the
   * stack's outdated secrets and configs. With null, they remove nothing.
   */
  | { readonly type: 'undo' | 'end'; readonly error: string; readonly unusedIds: readonly string[] | null }
  /** Removes the takeover from the project's record, and leaves the containers as they are. */
  | { readonly type: 'dropTakeover' }

const WAIT: Action = { type: 'wait' }

/** Returns the deployments that have work left. A takeover or an open phase can outlast the end of its deployment. */
export function unfinishedDeployments(view: ReadView): Deployment[] {
  const hasWork = (d: Deployment): boolean =>
    isDeploying(d) || Boolean(d.project?.phases.some(isOpen) || takeoverOf(view, d))
  // A takeover can even outlast the removal of its deployment.
  const removed = view.list('projectRecord').flatMap(({ id: stack, takeover }) => {
    if (!takeover || view.get('deployment', takeover.deploymentId)) return []
    return Deployment.create({ id: takeover.deploymentId, stack, state: DeploymentState.DEPLOYMENT_CANCELLED })
  })
  return [...view.list('deployment').filter(hasWork), ...removed]
}

/** Returns the action that is due. It depends only on the store, so a new leader continues where the old one stopped. */
export function nextAction(view: ReadView, deployment: Deployment, now: Timestamp): Action {
  const takeover = takeoverOf(view, deployment)
  if (takeover?.state === TakeoverState.TAKEOVER_UNDOING) return { type: 'run', phase: 'undo' }
  if (!isDeploying(deployment)) return afterEnd(view, deployment, takeover)
  const cutover = activeCutover(deployment)
  return (
    (cutover && undoCutover(view, deployment, cutover)) ??
    advancePhase(view, deployment, now) ??
    advanceServices(view, deployment, now)
  )
}

/** Chooses the action of a deployment that has its final state. */
function afterEnd(view: ReadView, deployment: Deployment, takeover: Takeover | null): Action {
  if (takeover?.state === TakeoverState.TAKEOVER_REMOVING) return { type: 'run', phase: 'cleanup' }
  // Only a restore of the swarm ends a deployment without its takeover. The containers are of a later time then.
  if (takeover) return { type: 'dropTakeover' }
  const phase = deployment.project?.phases.find(isOpen)
  if (!phase) return WAIT
  const last = view.list('deployment').findLast(({ stack, stepCount }) => stack === deployment.stack && stepCount > 0)
  const isNeeded = needsFollowUps(deployment) && isFollowUp(phase) && last?.id === deployment.id
  if (!isNeeded) return { type: 'skip', phase: phase.name as PhaseName }
  return { type: phase.state === PhaseState.PHASE_PENDING ? 'start' : 'run', phase: phase.name as PhaseName }
}

/** Chooses the action that undoes a cutover. Returns null if the update, or the rollback of its services, may go on. */
function undoCutover(view: ReadView, deployment: Deployment, cutover: Cutover): Action | null {
  switch (cutover.state) {
    case CutoverState.CUTOVER_UPDATING: {
      const error = interruptionOf(view, deployment)
      return error ? { type: 'restore', error, isInterrupted: true } : null
    }
    case CutoverState.CUTOVER_RESTORING:
      return { type: 'run', phase: 'restore' }
    case CutoverState.CUTOVER_ROLLING_BACK: {
      if (!hasRollback(deployment)) return { type: 'rollBack', error: deployment.error }
      // The end of the cutover would let the pending tasks of the undone revision start.
      const { writes } = stopForCutover(view, deployment)
      return writes.length > 0 ? { type: 'write', writes } : null
    }
    default:
      return null
  }
}

/** Chooses the action of the phase that is due. Returns null if only the services and the end are left to decide. */
function advancePhase(view: ReadView, deployment: Deployment, now: Timestamp): Action | null {
  const phase = deployment.state === DeploymentState.DEPLOYMENT_RUNNING ? currentPhase(deployment) : undefined
  if (!phase || isFollowUp(phase)) return null
  const name = phase.name as PhaseName
  if (phase.state === PhaseState.PHASE_PENDING) return { type: 'start', phase: name }
  if (phase.state === PhaseState.PHASE_RUNNING) return name === 'services' ? null : { type: 'run', phase: name }
  const error = phase.message || `the phase ${name} has failed`
  if (phaseRule(phase).onFailure === 'rollBack') return afterFailure(view, deployment, { cause: error, now })
  // A phase before the services has changed none, and one after them does not make them bad.
  return end(view, deployment, error, deployment.project!.rehearsal ? deployment.createdIds : null)
}

/** Chooses the action for the steps of the deploy or of its rollback, and what follows them. */
function advanceServices(view: ReadView, deployment: Deployment, now: Timestamp): Action {
  if (deployment.dataRestore?.isComplete === false) {
    const plan = planDataRestore(view, deployment, now)
    return plan.type === 'fail' ? afterFailure(view, deployment, { cause: plan.error, now }) : plan
  }
  if (awaitsRecordedPages(deployment)) return { type: 'run', phase: 'services' }
  const { writes } = stopWriters(view, [deploymentPart(view, deployment, 'rollout')])
  if (writes.length > 0) return { type: 'write', writes }
  const steps = stepsOf(view, deployment)
  const isAwaited = (step: DeploymentStep): boolean =>
    isWaiting(step) || (step.state === StepState.STEP_APPLIED && !startsWhenOpen(deployment, step.name))
  if (steps.some(isAwaited)) {
    const earlyStart = planEarlyStart(view, deployment, clusterMs(now))
    return earlyStart ? { type: 'write', writes: [earlyStart] } : { type: 'run', phase: 'services' }
  }
  if (errorOfSteps(steps)) return afterFailure(view, deployment, { cause: errorOfSteps(steps), steps, now })

  if (hasDueVersions(view, deployment)) return { type: 'write', writes: [(tx) => applyVersions(tx, deployment, [])] }
  const endedMs = Math.max(...[deployment, ...steps].map(({ meta }) => clusterMs(meta?.updatedAt)))
  if (awaitsPaths(view, deployment, clusterMs(now) - endedMs)) return WAIT
  const cause = errorOfPaths(view, deployment)
  if (cause) return afterFailure(view, deployment, { cause, steps, now })

  const verification = judgesPages(deployment) ? deployment.verification : null
  if (verification?.isFinished === false) return { type: 'run', phase: 'services' }
  if (verification?.error) {
    const error = `service ${verification.failedService}: ${verification.error}`
    if (!verification.keepsRelease) return afterFailure(view, deployment, { cause: error, steps, now })
    const text = deployment.options?.rollbackOnFailure ? `${error}\n${keptReleaseText(deployment)}` : error
    return end(view, deployment, text, null)
  }

  if (deployment.state === DeploymentState.DEPLOYMENT_ROLLING_BACK)
    return end(view, deployment, '', deployment.createdIds)
  return hasPhaseAfterServices(deployment) ? { type: 'succeed', phase: 'services' } : end(view, deployment, '', [])
}

/** Whether the phase "services" is running, and the deployment's success depends on a later one. */
function hasPhaseAfterServices(deployment: Deployment): boolean {
  if (currentPhase(deployment)?.name !== 'services') return false
  const next = currentPhase(withPhase(deployment, 'services', { state: PhaseState.PHASE_SUCCEEDED }))
  return next !== undefined && !isFollowUp(next)
}

interface Failure {
  readonly cause: string
  /** The steps, if all of them have ended. */
  readonly steps?: readonly DeploymentStep[]
  readonly now: Timestamp
}

/** Chooses what follows a failure of the services, of their data or of their checks. */
function afterFailure(view: ReadView, deployment: Deployment, { cause, steps = [], now }: Failure): Action {
  const failed = steps.filter((step) => hasFailed(step) && step.message)
  // Neither a closed stack nor the containers of a takeover can wait for tasks that are left starting.
  const isStillStarting =
    failed.length > 0 &&
    failed.every((step) => step.isStillStarting) &&
    !activeCutover(deployment) &&
    !needsUndo(view, deployment)
  const error = isStillStarting ? `${cause}\n${STILL_STARTING}` : cause
  if (deployment.state === DeploymentState.DEPLOYMENT_ROLLING_BACK)
    return end(view, deployment, error, errorOfSteps(steps) ? null : deployment.createdIds)
  if (isStillStarting || !deployment.options?.rollbackOnFailure) return end(view, deployment, error, null)
  const isLogAwaited = ({ action, spec, meta }: DeploymentStep): boolean =>
    action === StepAction.STEP_CREATE &&
    isOfProject(spec?.task) &&
    clusterMs(now) - clusterMs(meta?.updatedAt) < LOG_READ_MS
  if (failed.some(isLogAwaited)) return WAIT
  return isRestorable(deployment) ? { type: 'restore', error, isInterrupted: false } : { type: 'rollBack', error }
}

/** Ends the deployment. One that has not succeeded first undoes its takeover. */
function end(view: ReadView, deployment: Deployment, error: string, unusedIds: readonly string[] | null): Action {
  const isSuccess = error === '' && deployment.state === DeploymentState.DEPLOYMENT_RUNNING
  return { type: !isSuccess && needsUndo(view, deployment) ? 'undo' : 'end', error, unusedIds }
}
