import type { Node, Service, Task, TaskStatus } from '#proto'
import { NodeAvailability, TaskEndReason, TaskState, UpdateOrder } from '#proto'
import {
  byCreation,
  ENFORCER_MESSAGE,
  hasMinAvailable,
  holdsNode,
  isRunning,
  isWanted,
  replacementOrder,
} from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import {
  fits,
  matchesConstraints,
  type Reservation,
  reservationsOf,
  reservedBeyond,
  subtractResources,
  totalsOf,
} from '../placement/index.js'
import type { Unit } from './service-draft.js'

const REASON = 'assigned node no longer meets constraints'

/**
 * The tasks that no longer fit their node after its labels, role, resources or availability have changed. Either the
 * constraints of their service's present specification fail, or all tasks together reserve more than the node has; then
 * the newest have to go.
 */
export function unfitTasks(node: Node, view: Pick<ReadView, 'get' | 'tasksOfNode'>): readonly Task[] {
  // The orchestrator drains a node with availability drain. A paused one keeps its tasks.
  if (node.spec?.availability === NodeAvailability.DRAIN) return []
  const left = totalsOf(node)
  const unfit: Task[] = []
  const kept = new Map<string, Reservation>()
  for (const task of view
    .tasksOfNode(node.id)
    .filter((t) => holdsNode(t) && isWanted(t))
    .sort(byCreation)) {
    const service = task.serviceId === '' ? null : view.get('service', task.serviceId)
    const placement = service?.spec?.task?.placement ?? task.spec?.placement ?? null
    const wants = reservedBeyond(reservationsOf(task), kept.get(task.predecessorId))
    // A node that never described itself has no totals to compare with.
    const isShort = node.description?.resources != null && !fits(wants, left)
    const isAllowed =
      (hasMinAvailable(service) && isRunning(task)) ||
      matchesConstraints(placement?.constraints ?? [], node) ||
      (isLeftToUpdate(service) && matchesConstraints(task.spec?.placement?.constraints ?? [], node))
    if (isShort || !isAllowed) unfit.push(task)
    else {
      subtractResources(left, wants)
      kept.set(task.id, reservationsOf(task))
    }
  }
  return unfit
}

/**
 * Whether tasks that only violate new constraints are moved by an update, in its order and at its pace. Rejecting them
 * would stop them all, although their successors may fit nowhere.
 */
function isLeftToUpdate(service: Service | null): boolean {
  if (service === null) return false
  const status = service.updateStatus
  return status === null ? replacementOrder(service) === UpdateOrder.START_FIRST : status.completedAt === null
}

/** Sets a terminal state from the manager's side, if the task still occupies its node. */
const terminate =
  (taskId: string, why: Partial<TaskStatus>, applies = (_: Task) => true): Unit =>
  (tx) => {
    const task = tx.get('task', taskId)
    if (task === null || task.status === null || !holdsNode(task) || !applies(task)) return
    const { now } = tx
    tx.update('task', { ...task, status: { ...task.status, ...why, timestamp: now, appliedAt: now } })
  }

/** Rejects the task. The orchestrator decides about its desired state, and replaces it as its restart policy says. */
export const reject = (taskId: string): Unit =>
  terminate(
    taskId,
    {
      state: TaskState.TASK_REJECTED,
      message: ENFORCER_MESSAGE,
      err: REASON,
      endReason: TaskEndReason.END_EVICTED,
      mayStillRun: true,
    },
    isWanted,
  )

/** Orphans a task whose node was removed. The dispatcher orphans those of a node that stays down. */
export const orphan = (taskId: string): Unit =>
  terminate(taskId, {
    state: TaskState.TASK_ORPHANED,
    message: 'task orphaned',
    err: 'its node was removed',
    endReason: TaskEndReason.END_HOST_DOWN,
  })
