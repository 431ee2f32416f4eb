// What the condition of a service means for a deployment or a revision. Pure.
import {
  DeploymentStep,
  RevisionOutcome,
  type Service,
  type ServiceSpec,
  type StackRevision,
  StepAction,
  StepState,
  UpdateState,
} from '#proto'
import type { Steps } from '../../common/index.js'
import type { ServiceCondition } from '../../common/service-condition.js'
import { isEquivalent } from '../../common/spec-normal-form.js'
import { equal, hasSucceeded, isJob, isPaused, isUpdating, serviceCondition, stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { nameOf, serviceNamed, servicesOf } from './steps.js'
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
    conditions.set(step.name, yield* serviceCondition(view, isRestored ? { ...service, updateStatus: null } : service))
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

/** The service's own stable specification is not enough: it may have replicas that no node has ever taken. */
function hasWorked(view: ReadView, spec: ServiceSpec): boolean {
  const revision = view.list('stackRevision').findLast((r) => r.stack === stackOf(spec) && hasSucceeded(r))
  const earlier = revision?.services.find((s) => nameOf(s) === nameOf(spec))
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

/** Judges the services that differ from the last of the `earlier` revisions, or from the last that has worked. */
export function* outcomeOf(view: ReadView, stack: string, earlier: readonly StackRevision[]): Steps<RevisionOutcome> {
  const bases = [earlier.at(-1), earlier.findLast(hasSucceeded)].map(
    (r) => new Map(r?.services.map((s) => [nameOf(s), s])),
  )
  const steps = servicesOf(view, stack)
    .filter(({ spec }) => bases.some((base) => !equal(base.get(nameOf(spec)), storedSpec(spec!))))
    .map((service) => observedStep(view, service))
  const conditions = yield* conditionsOf(view, stack, steps)
  const states = new Set(steps.map((step) => judged(step, conditions.get(step.name)!).state))
  if (states.has(StepState.STEP_FAILED)) return RevisionOutcome.OUTCOME_FAILED
  return states.has(StepState.STEP_APPLIED) ? RevisionOutcome.OUTCOME_PENDING : RevisionOutcome.OUTCOME_SUCCEEDED
}
