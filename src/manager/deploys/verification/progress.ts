// How far the services of a verified update have been replaced. Pure.
import { type Deployment, type DeploymentStep, type Service, StepAction, StepState, type Task, TaskState } from '#proto'
import { isStartingUp } from '../../../common/rules/startup.js'
import { isUnverified } from '../../../common/rules/verification.js'
import {
  byCreation,
  isDirty,
  isJob,
  isReady,
  isRunning,
  isTerminal,
  isUnready,
  isWanted,
  stateOf,
  usesGateway,
} from '../../objects/index.js'
import { canReportEnd, hasAppliedStep, runningOrder, runsDataStore } from '../../project-policy/index.js'
import type { ReadView } from '../../store/index.js'
import { nameOf, serviceNamed, stepsOf } from '../stacks/steps.js'

export const isOutdated = (view: ReadView, service: Service, task: Task): boolean =>
  isDirty(task, service, view.get('node', task.nodeId))

/** Whether the task's container runs. The task itself does so only once its health check has passed, or it listens. */
export const hasContainer = (task: Task): boolean =>
  isRunning(task) ||
  (isWanted(task) &&
    stateOf(task) === TaskState.TASK_STARTING &&
    Boolean(task.status!.container?.containerId) &&
    task.status!.blockingContainerId === '')

/** Whether the task's node reports it as ready. */
export const isReadyOnNode = (task: Task): boolean => isRunning(task) && !isUnready(task) && !isStartingUp(task)

/** Returns the new tasks of a service that run, and wait for their verification. The oldest comes first. */
export function unverifiedTasks(view: ReadView, deployment: Deployment, service: Service): Task[] {
  if (!hasAppliedStep(view, deployment, nameOf(service.spec))) return []
  return view
    .tasksOfService(service.id)
    .filter((task) => isUnverified(task) && hasContainer(task) && !isOutdated(view, service, task))
    .sort(byCreation)
}

/** Whether a task of the earlier release is ready. */
export const hasReadyOldTask = (view: ReadView, service: Service): boolean =>
  view.tasksOfService(service.id).some((task) => isReady(task) && isOutdated(view, service, task))

/** Returns the steps whose services are not replaced yet. An old task may still run beside its ready successor. */
export function unreplacedSteps(view: ReadView, deployment: Deployment): DeploymentStep[] {
  return stepsOf(view, deployment).filter(({ name, action, state }) => {
    const isVerified = deployment.verification!.services.some((entry) => entry.name === name)
    if (state === StepState.STEP_CONVERGED || (action === StepAction.STEP_KEEP && !isVerified)) return false
    const service = serviceNamed(view, deployment.stack, name)
    if (state !== StepState.STEP_APPLIED || !service || isJob(service)) return true
    const wanted = view.tasksOfService(service.id).filter(isWanted)
    const slotOf = (task: Task): number | string => task.slot || task.nodeId
    const ready = new Set(wanted.filter((task) => isReady(task) && !isOutdated(view, service, task)).map(slotOf))
    return ready.size === 0 || !wanted.every((task) => ready.has(slotOf(task)))
  })
}

/** Returns the other changed services that the pages may need, and that are not replaced yet. They never wait for this one. */
export function awaitedServices(view: ReadView, deployment: Deployment, service: Service): string[] {
  const { stack, verification } = deployment
  const own = nameOf(service.spec)
  const order = runningOrder(view, stack)
  const isVerified = (name: string): boolean => verification!.services.some((entry) => entry.name === name)
  return unreplacedSteps(view, deployment).flatMap(({ name, spec, dependencies }) => {
    const isClient = order.get(name)?.uses.has(own) || dependencies.some((dependency) => dependency.name === own)
    if (name === own || !spec || isClient) return []
    if (isJob({ spec })) return verification!.mayHaveMigrated ? name : []
    const isNeeded =
      order.get(own)?.uses.has(name) ||
      runsDataStore({ spec }) ||
      (!usesGateway({ spec }) && (isVerified(name) || !order.has(name)))
    return isNeeded ? name : []
  })
}

/** Whether an old task of a service without a domain still runs. A proxy may send requests over its open connections to it. */
export const hasOldBackendTask = (view: ReadView, { stack, verification }: Deployment): boolean =>
  verification!.services.some(({ name }) => {
    const service = serviceNamed(view, stack, name)
    if (!service || usesGateway(service)) return false
    const runs = (task: Task): boolean => !isTerminal(task) && canReportEnd(view, task)
    return view.tasksOfService(service.id).some((task) => runs(task) && isOutdated(view, service, task))
  })
