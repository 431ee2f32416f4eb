import type { Node, Service, Task } from '#proto'
import { TaskState } from '#proto'
import { hasFullDisk, hostnameOf, stateOf } from '../objects/index.js'
import type { ServiceDraft } from './service-draft.js'

/** Separates an update's message from the reason why it cannot proceed. Clients look for it (docs/internals/orchestration.md). */
const BLOCKED = '; blocked: '

/** Whether the service's update cannot proceed. A change of any node may end that. */
export const isBlocked = ({ updateStatus }: Service): boolean => updateStatus?.message.includes(BLOCKED) ?? false

/** Why a new task ended. */
export const errorOf = (task: Task): string =>
  task.status?.err || (stateOf(task) === TaskState.TASK_COMPLETE ? 'task: exited with status 0' : '')

/** Docker's message for the failure that stops an update, followed by the task's error. */
export const failureCause = (taskId: string, error: string): string =>
  `due to failure or early termination of task ${taskId}${error === '' ? '' : `: ${error}`}`

/** The message of a finished rollback. An automatic one keeps its cause, since it can be over before a client polls. */
export function rollbackCompleted(message: string): string {
  const cause = /^update rolled back (due to .*)/s.exec(withoutReason(message))?.[1]
  return cause === undefined ? 'rollback completed' : `rollback completed; the update was rolled back ${cause}`
}

/** Why a new task has no address or no node, and the remedy. `keepsOld`: the old task of its slot still runs. */
export function pendingReason(task: Task, keepsOld: boolean): string {
  const remedy = !keepsOld
    ? 'make room, change the service, or roll back'
    : stateOf(task) === TaskState.TASK_NEW
      ? 'the old task keeps running: resize the network, change the service, or roll back'
      : task.predecessorId !== ''
        ? 'the old task keeps running: make room, change the service, or roll back'
        : 'the old task keeps running: make room, set the update order to stop-first, or roll back'
  return `a new task cannot start: ${task.status?.err}; ${remedy}`
}

/** The reason for a slot whose new tasks keep failing beside the old one. */
export const failingReason = (error: string): string =>
  `new tasks keep failing${error === '' ? '' : `: ${error}`}; the old task keeps running: fix the service, or roll back`

/** The reason for a slot whose new task could run only on a node that takes none. */
export function unavailableNodeReason(node: Node): string {
  const name = hostnameOf(node)
  return hasFullDisk(node)
    ? `the disk of node ${name} is full or read-only; the old task keeps running: free space there, or roll back`
    : `node ${name} is paused; the old task keeps running: run shoal node update --availability active ${name}, or roll back`
}

/** Adds the reason why the update in progress cannot proceed to its status message. With null it is removed. */
export function reportBlocked(draft: ServiceDraft, reason: string | null): void {
  const status = draft.service.updateStatus
  if (status === null) return
  const message = withoutReason(status.message) + (reason === null ? '' : BLOCKED + reason)
  if (message !== status.message) draft.setUpdateStatus(status.state, message)
}

const withoutReason = (message: string): string => message.split(BLOCKED)[0]!
