// What the health checks of a project mean for its deployment (docs/reference/projects.md, "Health checks"). Pure.
import {
  type Deployment,
  DeploymentState,
  type DeploymentStep,
  FirstHealthCheck,
  type Service,
  StepAction,
  StepState,
  type Task,
} from '#proto'
import { secondsText } from '../../../common/index.js'
import { FIRST_LISTEN_WAIT_MS, missingFirstPort } from '../../../common/rules/first-start.js'
import { awaitsHealthCheck, healthCheckSource } from '../../../common/rules/health-checks.js'
import { isOfProject } from '../../../common/rules/listening.js'
import type { ServiceCondition } from '../../../common/rules/service-condition.js'
import { isDirty, isRunning, isTerminal, isWanted, statusMs } from '../../objects/index.js'
import { activeCutover, DEPENDENCY_WAIT_MS, startsWhenOpen } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { hasFailed, isApplied, serviceNamed } from './steps.js'

interface Input {
  readonly view: ReadView
  readonly deployment: Deployment
  readonly steps: readonly DeploymentStep[]
  /** The cluster time, in ms. */
  readonly nowMs: number
}

/** What the advisory health checks of its dependencies mean for a step. */
export interface DependencyHealth {
  readonly isPending: boolean
  /** Why the step cannot be applied, or "". */
  readonly error: string
  readonly warnings: readonly string[]
}

/**
 * Judges the dependencies with `service_healthy` whose tasks run although their check has not passed. As in Compose, a
 * step waits until such a check passes or fails, and only a required one can fail it. `isLate` ends the wait.
 */
export function dependencyHealth(input: Input, step: DeploymentStep, isLate: () => boolean): DependencyHealth {
  const { view, deployment, steps, nowMs } = input
  const result = { isPending: false, error: '', warnings: [] as string[] }
  for (const { name, condition, isOptional } of isForward(deployment) ? step.dependencies : []) {
    if (condition !== 'service_healthy' || startsWhenOpen(deployment, name)) continue
    const service = serviceNamed(view, deployment.stack, name)
    const tasks = service ? uncheckedTasks(view, service).filter(isRunning) : []
    if (tasks.length === 0 || !steps.some((other) => other.name === name && isApplied(other) && !hasFailed(other)))
      continue
    const hasWaited = isOptional && tasks.every((task) => nowMs - statusMs(task) > DEPENDENCY_WAIT_MS)
    const state = tasks.some(isFailing) ? 'is unhealthy' : hasWaited || isLate() ? 'is not healthy yet' : ''
    const text = `dependency ${name} ${state} (${healthCheckSource(tasks[0]!.spec)})`
    if (state === '') result.isPending = true
    else if (isOptional) result.warnings.push(`optional ${text}`)
    else result.error ||= text
  }
  return result
}

/**
 * Returns the step of an unchanged service as converged, if that is unhealthy and all its dependents have
 * `required: false`. Otherwise it returns null. A failure would roll those dependents back.
 */
export function excusedDependency(
  { view, deployment, steps }: Input,
  step: DeploymentStep,
  { reason, message }: ServiceCondition,
): DeploymentStep | null {
  if (step.action !== StepAction.STEP_KEEP || reason !== 'not_ready') return null
  if (!isForward(deployment) || activeCutover(deployment)) return null
  const uses = steps.flatMap(({ dependencies }) => dependencies.filter(({ name }) => name === step.name))
  const isOptional = uses.length > 0 && uses.every((use) => use.isOptional)
  return isOptional && isOfProject(serviceNamed(view, deployment.stack, step.name)?.spec?.task)
    ? { ...step, state: StepState.STEP_CONVERGED, message: `optional dependency ${step.name}: ${message}` }
    : null
}

/** Returns a converged step, with a warning if the deployment has gone on without a health check or a port of its service. */
export function withUnverifiedWarning(view: ReadView, step: DeploymentStep, service: Service): DeploymentStep {
  if (step.action === StepAction.STEP_KEEP) return step
  const failing = uncheckedTasks(view, service).find(isFailing)
  const silent = view.tasksOfService(service.id).find((task) => isRunning(task) && task.status!.startup?.lacksFirstPort)
  const port = silent && missingFirstPort(silent.status!.startup!.ports, silent.startupProbe)
  const warnings = [
    step.message,
    failing && `${step.name} runs, but has never passed its health check (${healthCheckSource(failing.spec)})`,
    port &&
      `${step.name} runs, but does not listen on ${port} after ${secondsText(FIRST_LISTEN_WAIT_MS)}: see \`shoal service logs ${step.name}\``,
  ]
  return { ...step, message: warnings.filter(Boolean).join('; ') }
}

/** For the end of a timeout's message: says so if a task of the service is waiting for its health check. Otherwise "". */
export function awaitedCheckText(view: ReadView, service: Service | null): string {
  const task = service && uncheckedTasks(view, service).find((other) => !isRunning(other))
  return task ? `; a task has not passed its health check yet (${healthCheckSource(task.spec)})` : ''
}

/** Whether the deployment is no rollback. Those wait for no optional condition. */
const isForward = ({ state, options }: Deployment): boolean =>
  state === DeploymentState.DEPLOYMENT_RUNNING && !options?.rollbackTo

/** Returns the service's up-to-date tasks whose health check has not passed. */
const uncheckedTasks = (view: ReadView, service: Service): Task[] =>
  view
    .tasksOfService(service.id)
    .filter((task) => awaitsHealthCheck(task) && isWanted(task) && !isTerminal(task))
    .filter((task) => !isDirty(task, service, view.get('node', task.nodeId)))

const isFailing = ({ status }: Task): boolean => status?.firstHealthCheck === FirstHealthCheck.FIRST_CHECK_FAILING
