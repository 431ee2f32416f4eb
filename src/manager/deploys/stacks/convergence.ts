// What the condition of a service means for a deployment or a revision. Pure.

import {
  DeploymentStep,
  RestartCondition,
  RevisionOutcome,
  type Service,
  type ServiceSpec,
  type StackRevision,
  StepAction,
  StepState,
  type Task,
  UpdateState,
} from '#proto'
import type { Steps } from '../../../common/index.js'
import type { ServiceCondition } from '../../../common/rules/service-condition.js'
import { isEquivalent } from '../../../common/rules/spec-normal-form.js'
import { serviceCondition } from '../../derived-state/index.js'
import {
  equal,
  hasEndedByItself,
  hasFailedByItself,
  hasSucceeded,
  isJob,
  isPaused,
  isRunning,
  isStable,
  isUpdating,
  stackOf,
  stackRevisions,
  withoutConstantHostname,
} from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { withErrorRate } from './request-notes.js'
import { nameOf, serviceNamed, servicesOf, specNamed, stepTo } from './steps.js'
import { storedSpec } from './stored-spec.js'

/** By the services' names. */
export type Conditions = ReadonlyMap<string, ServiceCondition>

export function* conditionsOf(view: ReadView, stack: string, steps: readonly DeploymentStep[]): Steps<Conditions> {
  const conditions = new Map<string, ServiceCondition>()
  for (const step of steps) {
    const service = serviceNamed(view, stack, step.name)
    if (!service) continue
    // The rollback of an earlier update has led to the specification that is wanted now.
    const isRestored = step.wasStable && service.updateStatus?.state === UpdateState.ROLLBACK_COMPLETED
    const condition = yield* serviceCondition(view, isRestored ? { ...service, updateStatus: null } : service)
    conditions.set(step.name, withErrorRate(view, service, condition))
  }
  return conditions
}

/** Whether the service's last update is being rolled back, or has been. */
export const isRolledBack = ({ updateStatus }: Service): boolean =>
  updateStatus?.state === UpdateState.ROLLBACK_STARTED || updateStatus?.state === UpdateState.ROLLBACK_COMPLETED

/** The step after its service has rolled itself back. */
export const rolledBackStep = (step: DeploymentStep, { updateStatus }: Service): DeploymentStep => ({
  ...step,
  state: StepState.STEP_FAILED,
  message: `rolled back: ${updateStatus!.message}`,
})

/** The step for a service that needs no update. An earlier update that is still in progress has to converge. */
export function keepStep(view: ReadView, service: Service): DeploymentStep {
  const isSettled = !isJob(service) && !isUpdating(service) && !isPaused(service)
  const wasStable = isRolledBack(service) || (isSettled && hasWorked(view, service.spec!))
  return DeploymentStep.create({ name: nameOf(service.spec), action: StepAction.STEP_KEEP, wasStable })
}

/**
 * The step of a rollback for a service that has the wanted specification. If its update is paused, that is resumed, since the
 * pause is the result of an earlier attempt.
 */
export const keepOrResumeStep = (view: ReadView, service: Service): DeploymentStep =>
  isPaused(service) ? stepTo(service, service.spec) : keepStep(view, service)

/** The service's own stable specification is not enough: it may have replicas that no node has ever taken. */
function hasWorked(view: ReadView, spec: ServiceSpec): boolean {
  const revision = stackRevisions(view).findLast((r) => r.stack === stackOf(spec) && hasSucceeded(r))
  const earlier = specNamed(revision, nameOf(spec))
  return earlier !== undefined && isEquivalent(earlier, storedSpec(spec))
}

/** The step for a service that another client may have changed. */
export function observedStep(view: ReadView, service: Service): DeploymentStep {
  const step = { ...keepStep(view, service), state: StepState.STEP_APPLIED }
  return step.wasStable && !isRolledBack(service) ? step : { ...step, action: StepAction.STEP_UPDATE, wasStable: false }
}

/** An applied step after this condition: converged, failed, or as it is. */
export function judged(step: DeploymentStep, condition: ServiceCondition): DeploymentStep {
  const { state, reason, message, lastError, stable, running, desired } = condition
  const isEarlierRun = step.action === StepAction.STEP_KEEP && reason === 'job_running' && running > 0
  if (state === 'available' || isEarlierRun) return { ...step, state: StepState.STEP_CONVERGED }
  if (step.wasStable && stable > 0 && reason !== 'rolling_back' && reason !== 'updating') {
    const warning = `${step.name} is unchanged, and has ${running} of ${desired} tasks${message && `: ${message}`}`
    return { ...step, state: StepState.STEP_CONVERGED, message: running < desired ? warning : step.message }
  }
  if (state !== 'failed') return step
  const cause = message.includes(lastError) ? message : `${message}: ${lastError}`
  return {
    ...step,
    state: StepState.STEP_FAILED,
    message: reason === 'rolled_back' ? `rolled back: ${message}` : cause,
  }
}

/** For the services that differ from the last of the `earlier` revisions, or from the last that has succeeded. */
function changedSteps(view: ReadView, stack: string, earlier: readonly StackRevision[]): DeploymentStep[] {
  const bases = [earlier.at(-1), earlier.findLast(hasSucceeded)]
  return servicesOf(view, stack)
    .filter(({ spec }) => bases.some((base) => !equal(specNamed(base, nameOf(spec)), storedSpec(spec!))))
    .map((service) => observedStep(view, service))
}

/** Judges the services that have changed since the `earlier` revisions. */
export function* outcomeOf(view: ReadView, stack: string, earlier: readonly StackRevision[]): Steps<RevisionOutcome> {
  const steps = changedSteps(view, stack, earlier)
  const conditions = yield* conditionsOf(view, stack, steps)
  const states = new Set(steps.map((step) => judged(step, conditions.get(step.name)!).state))
  if (states.has(StepState.STEP_FAILED)) return RevisionOutcome.OUTCOME_FAILED
  return states.has(StepState.STEP_APPLIED) ? RevisionOutcome.OUTCOME_PENDING : RevisionOutcome.OUTCOME_SUCCEEDED
}

/** Whether each of those services has converged, or runs all its new tasks without a restart. */
export function* isRunningWithoutFailure(
  view: ReadView,
  stack: string,
  earlier: readonly StackRevision[],
): Steps<boolean> {
  const steps = changedSteps(view, stack, earlier)
  const conditions = yield* conditionsOf(view, stack, steps)
  const isRestarted = (task: Task): boolean => isRunning(task) && !isStable(task) && task.earlierFailures > 0
  return steps.every((step) => {
    const condition = conditions.get(step.name)!
    const { state } = judged(step, condition)
    if (state !== StepState.STEP_APPLIED) return state === StepState.STEP_CONVERGED
    const { id } = serviceNamed(view, stack, step.name)!
    return condition.running >= Math.max(1, condition.desired) && !view.tasksOfService(id).some(isRestarted)
  })
}

/** Whether a task that the revision has and `base` has not has failed in its monitor period, since the revision was stored. */
export function hasFailedSince(view: ReadView, revision: StackRevision, base: StackRevision | undefined): boolean {
  const isNewFailure = (task: Task): boolean => {
    const mayComplete =
      task.jobIteration ||
      (task.spec?.restart?.condition ?? RestartCondition.RESTART_ANY) !== RestartCondition.RESTART_ANY
    const hasFailed = mayComplete ? hasFailedByItself(task) : hasEndedByItself(task)
    return hasFailed && !isStable(task) && task.meta!.version!.index >= revision.meta!.version!.index
  }
  return revision.services.some((spec) => {
    const service = serviceNamed(view, revision.stack, nameOf(spec))
    if (!service) return false
    const isOfRevision = (task: Task): boolean =>
      equal(
        storedSpec({ ...spec, task: task.spec && withoutConstantHostname(task.spec, spec.task, service) }).task,
        spec.task,
      )
    const hasFailed = view.tasksOfService(service.id).some((task) => isNewFailure(task) && isOfRevision(task))
    return hasFailed && !equal(specNamed(base, nameOf(spec))?.task, spec.task)
  })
}
