// Decides which services have their requests held, and for which restarts (docs/internals/gateway.md, "Holds"). Pure.
import { OperationState, type Service, type Task } from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { expectedHoldMs, HOLD_LABEL, holdMsOf, isNoHold } from '../../common/rules/request-hold.js'
import { groupOf } from '../../common/rules/volume-kind.js'
import { usesGateway } from './gateway.js'
import { desiredReplicas } from './replicas.js'
import { isDeploying, stackOf } from './stack.js'
import { isWorker, keepsData, runningOrder } from './stop-order.js'
import type { ReadView } from './store-contract.js'
import { isJob, isWanted } from './task.js'
import { isStable } from './task-health.js'
import { millis } from './time.js'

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

/** Whether the service is a project's, and a deploy, a move or restore of its data, or a reboot may restart that project. */
export function isRestartPlanned(view: View, { spec }: Service): boolean {
  const stack = stackOf(spec)
  if (!isOfProject(spec?.task) || stack === '') return false
  if (view.list('deployment').some((d) => d.stack === stack && isDeploying(d) && d.baseRevision > 0)) return true
  if (view.list('cluster')[0]?.maintenance?.operation?.state === OperationState.OPERATION_RUNNING) return true
  const services = view.list('service').filter((s) => stackOf(s.spec) === stack)
  const volumes = services
    .flatMap((s) => s.spec!.task?.container?.mounts ?? [])
    .flatMap(({ source }) => view.byName('volume', groupOf(view.byName('volume', source)) ?? source) ?? [])
  if (volumes.some(({ move }) => move)) return true
  // A move ends before the tasks that it has replaced start.
  const movedMs = Math.max(0, ...volumes.map(({ lastMove }) => millis(lastMove?.ended ?? null)))
  const isReplacement = (task: Task): boolean => isStartingTask(task) && millis(task.meta!.createdAt) <= movedMs
  return movedMs > 0 && services.some((s) => !isJob(s) && view.tasksOfService(s.id).some(isReplacement))
}

/** Returns how long gateways may hold each request of the service, in ms, or 0 if they must not. */
export function holdLimitMs(view: View, service: Service): number {
  if (!usesGateway(service) || service.pendingDelete || isStopped(service)) return 0
  const label = holdLabelOf(service)
  if (label !== undefined) return holdMsOf(label)
  return isRestartPlanned(view, service) ? plannedHoldMs(view, stackOf(service.spec)) : 0
}

/** Returns the limit that follows from the start on a rehearsal's copy, and from the project's last restart, in ms. */
export function plannedHoldMs(view: View, stack: string): number {
  const rehearsal = view.list('deployment').find((d) => d.stack === stack && isDeploying(d))?.project?.rehearsal
  return expectedHoldMs(Math.max(rehearsal?.startMs ?? 0, view.get('projectRecord', stack)?.restartMs ?? 0))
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

/** Returns the other services whose requests are held while this one restarts. */
export function servicesHeldFor(view: View, service: Service): Service[] {
  if (!isAwaitedInHolds(service)) return []
  return view.list('service').filter((s) => usesGateway(s) && isHeldFor(view, s, service) && holdLimitMs(view, s) > 0)
}
