import { Deployment, DeploymentState, type DeploymentStep, StepState } from '#proto'
import { notFound, type Steps } from '../../../common/index.js'
import type { ServiceCondition } from '../../../common/rules/service-condition.js'
import { isJob, unrecoveredLoop } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { type Conditions, conditionsOf, judged, observedStep } from '../stacks/convergence.js'
import { currentDeployment, errorOfSteps, isApplied, servicesOf, stepsOf } from '../stacks/steps.js'

export interface DeploymentStatus {
  readonly deployment: Deployment
  readonly steps: readonly DeploymentStep[]
  readonly conditions: Conditions
}

/**
 * Returns the status of the deployment with this id, or of the "current" one. If another client has made the stack's
 * last change, that is one without an id, made from the conditions of the services. `nowMs` is cluster time. @throws
 * notFound
 */
export function* deploymentStatus(view: ReadView, stack: string, id: string, nowMs: number): Steps<DeploymentStatus> {
  const deployment = id === 'current' ? currentDeployment(view, stack) : view.get('deployment', id)
  if (deployment?.stack === stack) {
    const steps = stepsOf(view, deployment)
    const found = yield* conditionsOf(view, stack, steps.filter(isApplied))
    if (id !== 'current' || deployment.state !== DeploymentState.DEPLOYMENT_SUCCEEDED)
      return { deployment, steps, conditions: found }
    // The deployment has ended, but its tasks may have begun to crash after their monitor period.
    const conditions = yield* withCrashLoops(view, found, nowMs)
    const rejudged = steps.map((step) => rejudge(view, step, conditions.get(step.name)))
    return { deployment: { ...deployment, ...resultOf(rejudged) }, steps: rejudged, conditions }
  }
  if (id !== 'current') throw notFound('deploymentNotFound', `stack ${stack} has no deployment ${id}`)
  const observed = servicesOf(view, stack).map((service) => observedStep(view, service))
  if (observed.length === 0) throw notFound('stackNotFound', `stack ${stack} not found`)
  const conditions = yield* withCrashLoops(view, yield* conditionsOf(view, stack, observed), nowMs)
  const steps = observed.map((step) => judged(step, conditions.get(step.name)!))
  return { deployment: Deployment.create({ stack, ...resultOf(steps) }), steps, conditions }
}

/** Returns the step of a deployment that has succeeded, by the present condition of its service. */
function rejudge(view: ReadView, step: DeploymentStep, condition: ServiceCondition | undefined): DeploymentStep {
  if (!condition) return step
  const { state, reason, running, desired } = condition
  const isServer = !isJob(view.byName('service', step.name)!)
  const isDown = isServer && running === 0 && desired > 0
  const isInDoubt =
    reason === 'crash_loop' ||
    reason === 'monitoring' ||
    (reason === 'task_failed' && isServer) ||
    (isDown && state === 'progressing')
  if (isInDoubt) return judged({ ...step, state: StepState.STEP_APPLIED }, condition)
  // The wait for a blocked service would have no end.
  if (!isDown || state !== 'blocked') return step
  return { ...step, message: `${step.name} was deployed, but none of its tasks is running now: ${condition.message}` }
}

/**
 * Returns the conditions with those of crash-looping services corrected. A task does not count as stable until it has
 * ended its slot's crash loop, which may take longer than its monitor period.
 */
function* withCrashLoops(view: ReadView, conditions: Conditions, nowMs: number): Steps<Conditions> {
  const result = new Map(conditions)
  for (const [name, condition] of conditions) {
    yield
    const service = condition.reason === 'stable' ? view.byName('service', name) : null
    const loop = service && unrecoveredLoop(view.tasksOfService(service.id), nowMs)
    if (!loop) continue
    const message = `crash loop: exited ${loop.count} times in a row; waiting until a task has run twice as long`
    result.set(name, {
      ...condition,
      state: 'progressing',
      reason: 'monitoring',
      stable: condition.stable - 1,
      message,
      lastError: message,
    })
  }
  return result
}

function resultOf(steps: readonly DeploymentStep[]): Pick<Deployment, 'state' | 'error'> {
  const error = errorOfSteps(steps)
  const isRunning = steps.some((step) => step.state === StepState.STEP_APPLIED)
  const state = error
    ? DeploymentState.DEPLOYMENT_FAILED
    : isRunning
      ? DeploymentState.DEPLOYMENT_RUNNING
      : DeploymentState.DEPLOYMENT_SUCCEEDED
  return { state, error }
}
