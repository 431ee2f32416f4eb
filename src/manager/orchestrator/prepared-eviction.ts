import { NodeAvailability, type Task, TaskState } from '#proto'
import {
  createdMs,
  isGlobal,
  isJob,
  isLostNode,
  isPaused,
  isReady,
  isUnschedulable,
  isWanted,
  stateOf,
} from '../objects/index.js'
import type { ServiceDraft } from './service-draft.js'

/** How long an eviction waits for the successor's image, in ms. A pull that hangs must not block a drain. */
export const PREPARE_TIMEOUT_MS = 5 * 60_000

/**
 * Prepares the successor of a task that leaves its node in the order stop-first, as in a drain or a reboot. Returns true
 * while the task keeps running, which is until the successor has its image, has failed, or has found no node.
 *
 * @param later the newer tasks of the slot
 */
export function keepsRunningForSuccessor(
  draft: ServiceDraft,
  key: string,
  task: Task,
  later: readonly Task[],
): boolean {
  if (!leavesWorkingNode(draft, task)) return false
  // An update creates its own successors.
  const mayCreate = !later.some(isWanted) && !draft.isDirty(task)
  const successor = mayCreate
    ? draft.create({
        key,
        replaces: task,
        predecessor: task,
        desiredState: TaskState.TASK_READY,
        awaitsDependencies: draft.hasDependencies(),
      })
    : later.find((other) => isWanted(other) && other.predecessorId === task.id)
  if (!successor || stateOf(successor) >= TaskState.TASK_READY || isUnschedulable(successor)) return false
  const timeoutMs = createdMs(successor) + PREPARE_TIMEOUT_MS
  draft.wakeAt(timeoutMs)
  return timeoutMs > draft.nowMs
}

/** Whether a task that serves is replaced by one on another node. A volume's move fetches the images of its tasks itself. */
function leavesWorkingNode(draft: ServiceDraft, task: Task): boolean {
  const { service } = draft
  const node = draft.node(task.nodeId)
  if (!isReady(task) || isLostNode(node) || node?.status?.unresponsive) return false
  if (isJob(service) || isGlobal(service) || isPaused(service) || draft.isAtHome(task)) return false
  // A task that an operator restarts on an active node is stopped at once.
  return task.replace === null || task.isMisplaced || node?.spec?.availability !== NodeAvailability.ACTIVE
}
