// Decides which services have their requests held, and for which restarts (docs/internals/gateway.md, "Holds"). Pure.

import { type Deployment, OperationState, type Service, type Task } from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { expectedHoldMs, HOLD_LABEL, HOLD_MS_MAX, holdMsOf, isNoHold } from '../../common/rules/request-hold.js'
import { HIDDEN_ERROR_MS } from '../../common/rules/verification.js'
import { groupOf } from '../../common/rules/volume-kind.js'
import { isCrashLoop } from '../objects/crash-loop.js'
import { usesGateway } from '../objects/gateway.js'
import { desiredReplicas } from '../objects/replicas.js'
import { isDeploying, stackOf } from '../objects/stack.js'
import type { ReadView } from '../objects/store-contract.js'
import { isJob, isWanted } from '../objects/task.js'
import { isRunning, isStable } from '../objects/task-health.js'
import { closureId } from './data-restores.js'
import { readyLimitMs } from './deployment-deadlines.js'
import { phaseNamed } from './phases.js'
import { isWorker, keepsData, runningOrder } from './stop-order.js'

type View = Pick<ReadView, 'get' | 'list' | 'byName' | 'tasksOfService'>

/** Returns the value of the service's label `shoal.domain.hold`. */
export const holdLabelOf = ({ spec }: Pick<Service, 'spec'>): string | undefined =>
  spec?.annotations?.labels[HOLD_LABEL] ?? spec?.task?.container?.labels[HOLD_LABEL]

/** Whether an operator has stopped all tasks of the service, or scaled it to 0. */
export const isStopped = (service: Service): boolean =>
  (service.halt?.all ?? false) ||
  (service.spec?.mode?.replicated != null && desiredReplicas(service) <= (service.halt?.places.length ?? 0))

/** Whether a project's task is wanted, and has not become stable yet. */
export const isStartingTask = (task: Task | null): boolean =>
  task !== null && isOfProject(task.spec) && isWanted(task) && !isStable(task)

/** Whether the orchestrator is about to stop the task, and has asked for a hold first. */
export const asksForHold = (task: Task | null): boolean => task !== null && task.hold !== null && isRunning(task)

/**
 * Whether the service is a project's, and Shoal is restarting it or a service that its routes wait for. That begins with
 * an operation on the whole project, or when the orchestrator asks for a hold, whatever has caused that stop. It lasts
 * until the new tasks are stable, or keep crashing.
 */
export function isRestartPlanned(view: View, service: Service): boolean {
  const stack = stackOf(service.spec)
  if (!isOfProject(service.spec?.task) || stack === '') return false
  const services = view.list('service').filter((s) => stackOf(s.spec) === stack)
  if (hasOperation(view, stack, services)) return true
  const awaits = (isMet: (tasks: readonly Task[]) => boolean): boolean =>
    services.some(
      (other) => isAwaitedInHolds(other) && isMet(view.tasksOfService(other.id)) && waitsFor(view, service, other),
    )
  if (awaits((tasks) => tasks.some(asksForHold))) return true
  const route = view
    .list('domain')
    .flatMap(({ routes }) => routes)
    .find((stored) => stored.isRestartPlanned && (stored.access ?? stored).serviceId === service.id)
  return route !== undefined && (route.hold !== null || awaits(isStillStarting))
}

/** Whether the project with these services is closed, or a rolling update, a move of its data or a reboot may restart it. */
function hasOperation(view: View, stack: string, services: readonly Service[]): boolean {
  if (closureId(view, stack)) return true
  if (view.list('deployment').some((d) => d.stack === stack && isDeploying(d) && d.baseRevision > 0)) return true
  if (view.list('cluster')[0]?.maintenance?.operation?.state === OperationState.OPERATION_RUNNING) return true
  return services
    .flatMap((s) => s.spec!.task?.container?.mounts ?? [])
    .some(({ source }) => view.byName('volume', groupOf(view.byName('volume', source)) ?? source)?.move)
}

/** Whether a service with these tasks has no stable one yet, but one that may become so. */
const isStillStarting = (tasks: readonly Task[]): boolean =>
  tasks.some((task) => isStartingTask(task) && !isCrashLoop(task.earlierFailures)) &&
  !tasks.some((task) => isRunning(task) && isStable(task))

/** Returns how long gateways may hold each request of the service, in ms, or 0 if they must not. */
export function holdLimitMs(view: View, service: Service): number {
  if (!usesGateway(service) || service.pendingDelete || isStopped(service)) return 0
  const label = holdLabelOf(service)
  if (label !== undefined) return holdMsOf(label)
  return isRestartPlanned(view, service) ? plannedHoldMs(view, stackOf(service.spec)) : 0
}

/**
 * Returns the limit that follows from the start on a rehearsal's copy, and from the project's last restart, in ms. In a verified
 * update, requests also wait for the verdict, which that restart may follow as the rollback.
 */
export function plannedHoldMs(view: View, stack: string): number {
  const deployment = view.list('deployment').find((d) => d.stack === stack && isDeploying(d))
  const restartMs = Math.max(
    deployment?.project?.rehearsal?.startMs ?? 0,
    view.get('projectRecord', stack)?.restartMs ?? 0,
  )
  return Math.min(HOLD_MS_MAX, expectedHoldMs(restartMs) + Math.ceil(verdictMs(deployment) / 1000) * 1000)
}

/** Returns how long a deployment may take to find that its release fails, in ms. */
function verdictMs(deployment: Deployment | undefined): number {
  if (!deployment?.verification || deployment.options?.rollbackTo) return 0
  const { mayHaveMigrated, startLimitMs } = deployment.verification
  if (phaseNamed(deployment, 'stop')) return readyLimitMs(deployment)
  return HIDDEN_ERROR_MS + (mayHaveMigrated ? 0 : startLimitMs)
}

/** Whether the routes of the service's stack may wait for it while it restarts. */
export const isAwaitedInHolds = (service: Service): boolean =>
  stackOf(service.spec) !== '' &&
  !service.pendingDelete &&
  !isJob(service) &&
  !isStopped(service) &&
  !isNoHold(holdLabelOf(service))

/**
 * Whether the routes of `held` wait for another service of its stack. They never wait for a worker. Without the label,
 * they wait only for a service that `held` uses, or that keeps data.
 */
export function isHeldFor(view: View, held: Service, restarted: Service): boolean {
  const stack = stackOf(held.spec)
  if (held.id === restarted.id || stackOf(restarted.spec) !== stack || isWorker(view, restarted)) return false
  if (holdLabelOf(held) !== undefined || keepsData(restarted.spec!)) return true
  return (
    runningOrder(view, stack).get(held.spec!.annotations!.name)?.uses.has(restarted.spec!.annotations!.name) ?? false
  )
}

/** Whether the requests of `held` wait while `restarted` does not work. Both may be the same service. */
export const waitsFor = (view: View, held: Service, restarted: Service): boolean =>
  held.id === restarted.id || isHeldFor(view, held, restarted)

/** Whether gateways have to prepare a hold before the service's last ready task is stopped. */
export function needsHoldToStop(view: View, service: Service): boolean {
  if (!isAwaitedInHolds(service)) return false
  const isHeld = (other: Service): boolean => {
    if (!usesGateway(other) || other.pendingDelete || isStopped(other) || isNoHold(holdLabelOf(other))) return false
    if (isOfProject(other.spec?.task)) return waitsFor(view, other, service)
    // With the label, gateways are always prepared to hold for the service's own tasks.
    return isHeldFor(view, other, service) && holdLimitMs(view, other) > 0
  }
  return view.list('service').some(isHeld)
}
