import { type Service, type Task, TaskMoveState, TaskState } from '#proto'
import type { Steps } from '../../common/index.js'
import {
  clusterMs,
  hasFailedByItself,
  hasUnfinishedMove,
  hostnameOf,
  isDirty,
  isReady,
  isWanted,
} from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { NodeInfo, ServiceCounts } from '../placement/node-info.js'
import { serviceName } from '../placement/placement-labels.js'
import type { PlacementPolicies } from '../placement/placement-policies.js'
import type { PlannedMove, SkippedService } from './contract.js'
import { UPDATING, whyNotMovable } from './movable.js'

/** After a failed move, automatic moves leave the service alone for this long, in ms, unless it is updated. */
export const RETRY_FAILED_MS = 30 * 60_000

/** The nodes as the scheduler will see them when the unfinished moves are done. */
export interface ProjectedNodes {
  readonly nodes: ReadonlyMap<string, NodeInfo>
  readonly counts: ServiceCounts
}

/** Reads the nodes with the tasks of these services. */
export function* projectNodes(
  view: ReadView,
  policies: PlacementPolicies,
  serviceIds: Iterable<string>,
): Steps<ProjectedNodes> {
  const counts = new ServiceCounts(policies)
  const nodes = new Map(view.list('node').map((node) => [node.id, new NodeInfo(node, counts)]))
  for (const serviceId of serviceIds)
    for (const task of view.iterateTasksOfService(serviceId)) {
      const node = nodes.get(task.nodeId)
      if (hasFailedByItself(task)) node?.recordFailure(task)
      if (isWanted(task) && task.move?.state === TaskMoveState.TASK_MOVE_QUEUED)
        projectMove(task, node, nodes.get(task.move.toNodeId))
      else node?.updateTask(hasUnfinishedMove(task) ? stopping(task) : task)
      yield
    }
  return { nodes, counts }
}

/** Counts the task at its target. Its reservation stays on the source too, since both run for a while. */
export function projectMove(task: Task, source: NodeInfo | undefined, target: NodeInfo | undefined): void {
  source?.updateTask(stopping(task))
  target?.updateTask({ ...task, id: `${task.id}/moved`, nodeId: target.node.id, assignedGenericResources: [] })
}

const stopping = (task: Task): Task => ({ ...task, desiredState: TaskState.TASK_SHUTDOWN })

/** The tasks of a service that can be moved now. */
export interface Candidates {
  /** Running, and alone in their slots. */
  readonly tasks: readonly Task[]
  /** A task as a move would create it, for the scheduler's filters; null if the service has no task to move. */
  readonly sample: Task | null
}

/** @param isAutomatic whether no operator has asked for the moves. They are then not retried soon after a failure */
export function* candidatesOf(
  view: ReadView,
  service: Service,
  { isAutomatic, nowMs }: { readonly isAutomatic: boolean; readonly nowMs: number },
): Steps<Candidates | SkippedService> {
  const skip = (reason: string, isTemporary: boolean): SkippedService => ({
    service: serviceName(service),
    reason,
    isTemporary,
  })
  const reason = whyNotMovable(service)
  if (reason !== null) return skip(reason, reason === UPDATING)
  const bySlot = new Map<number, Task | null>()
  for (const task of view.iterateTasksOfService(service.id)) {
    yield
    if (hasUnfinishedMove(task)) return skip('is being rebalanced already', true)
    const failedMs = task.move?.state === TaskMoveState.TASK_MOVE_FAILED ? clusterMs(task.move.endedAt) : 0
    if (isAutomatic && failedMs > nowMs - RETRY_FAILED_MS && task.move?.specVersion === specIndex(service))
      return skip('had a failed move a short time ago', true)
    if (!isWanted(task)) continue
    if (isDirty(task, service, view.get('node', task.nodeId))) return skip(UPDATING, true)
    const isSettled = isReady(task) && task.replace === null && !bySlot.has(task.slot)
    bySlot.set(task.slot, isSettled ? task : null)
  }
  const tasks = [...bySlot.values()].filter((task) => task !== null).sort((a, b) => a.slot - b.slot)
  const current = {
    nodeId: '',
    spec: service.spec?.task ?? null,
    specVersion: service.specVersion,
    assignedGenericResources: [],
  }
  return { tasks, sample: tasks[0] ? { ...tasks[0], ...current } : null }
}

export const specIndex = (service: Service): number => service.specVersion?.index ?? 0

export function describeMove(view: ReadView, task: Task, toNodeId: string): PlannedMove {
  const nameOf = (id: string): string => {
    const node = view.get('node', id)
    return node === null ? id : hostnameOf(node)
  }
  return {
    serviceId: task.serviceId,
    service: task.serviceAnnotations?.name ?? task.serviceId,
    taskId: task.id,
    slot: task.slot,
    from: nameOf(task.nodeId),
    to: nameOf(toNodeId),
    toNodeId,
  }
}
