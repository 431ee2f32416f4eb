// Whether a task works, from what its status records (docs/internals/orchestration.md, "Task health").

import { type Node, type Task, TaskEndReason, TaskReadiness, TaskState, type TaskStatus } from '#proto'
import { isStartingUp } from '../../common/rules/startup.js'
import { UNHEALTHY_ERROR } from '../../common/rules/unhealthy.js'
import { isUnverified } from '../../common/rules/verification.js'
import { ENFORCER_MESSAGE, isTerminal, isWanted, stateOf } from './task.js'

/** Whether the task runs, and is meant to. */
export const isRunning = (task: Task): boolean => isWanted(task) && stateOf(task) === TaskState.TASK_RUNNING

/** Whether the task is meant to run, and has been paused by hand or fails its readiness check. */
export const isUnready = (task: Task): boolean =>
  isWanted(task) &&
  !isTerminal(task) &&
  (task.status?.readiness === TaskReadiness.READINESS_UNHEALTHY ||
    task.status?.readiness === TaskReadiness.READINESS_PAUSED)

/** Whether the task runs and works. A backup may have suspended it for a moment. */
export const isReady = (task: Task): boolean =>
  isRunning(task) && !isUnready(task) && !isStartingUp(task) && !isUnverified(task)

/** Whether the task has run for its monitor period. It may have ended since. One that is not verified has not worked yet. */
export const isStable = (task: Task): boolean => (task.status?.isStable ?? false) && !isUnverified(task)

/** Whether the task's host has rebooted since it began to run. A node registers before it reports that its tasks have ended. */
export function isFromEarlierBoot(task: Task, node: Node | null): boolean {
  const [started, current] = [task.status?.bootId, node?.description?.maintenance?.bootId]
  return !!started && !!current && started !== current
}

/** Whether the task has found no address or no node. */
export const isUnschedulable = (task: Task): boolean => stateOf(task) < TaskState.TASK_ASSIGNED && !!task.status?.err

/** Whether its node cannot start the task, because another container writes to its volume. */
export const isWaitingForVolume = (task: Task): boolean =>
  stateOf(task) === TaskState.TASK_STARTING && !!task.status?.blockingContainerId

/** Why the task has ended; END_UNSPECIFIED if it has not. */
export function endReason(task: Task): TaskEndReason {
  if (!isTerminal(task)) return TaskEndReason.END_UNSPECIFIED
  const { endReason: stored, state, isInterrupted, message, err } = task.status!
  if (stored !== TaskEndReason.END_UNSPECIFIED) return stored
  // Older versions record no reason.
  if (isInterrupted || state === TaskState.TASK_ORPHANED) return TaskEndReason.END_HOST_DOWN
  if (state === TaskState.TASK_FAILED && err.startsWith(UNHEALTHY_ERROR)) return TaskEndReason.END_UNHEALTHY
  if (state === TaskState.TASK_REJECTED)
    return message.startsWith(ENFORCER_MESSAGE) ? TaskEndReason.END_EVICTED : TaskEndReason.END_REJECTED
  return state === TaskState.TASK_COMPLETE || state === TaskState.TASK_FAILED
    ? TaskEndReason.END_EXITED
    : TaskEndReason.END_STOPPED
}

/** A start that fails after the managers have chosen to replace the task, as when a move seals its volume, is no failure. */
export function storedEndReason(task: Task, { endReason: reported }: TaskStatus): TaskEndReason {
  if (reported !== TaskEndReason.END_REJECTED || task.replace === null) return reported
  return isTerminal(task) ? endReason(task) : TaskEndReason.END_STOPPED
}

/** Whether the task exited with any status, was unhealthy or could not start. Its host and the managers had no part. */
export function hasEndedByItself(task: Task): boolean {
  const reason = endReason(task)
  return (
    reason === TaskEndReason.END_EXITED ||
    reason === TaskEndReason.END_UNHEALTHY ||
    reason === TaskEndReason.END_REJECTED
  )
}

/** The same, except for an exit with status 0. */
export const hasFailedByItself = (task: Task): boolean =>
  hasEndedByItself(task) && stateOf(task) !== TaskState.TASK_COMPLETE

/** Whether the process of a task has exited, and its Compose file has `restart: "no"`. */
export const hasFinalExit = (task: Task): boolean =>
  Boolean(task.spec?.container?.host?.compose?.exitIsFinal) && endReason(task) === TaskEndReason.END_EXITED

/** The error of a task that has ended, for messages. */
export const errorOf = (task: Task): string =>
  task.status?.err || (stateOf(task) === TaskState.TASK_COMPLETE ? 'task: exited with status 0' : '')
