// Whether a task works, from what its status records (docs/internals/orchestration.md, "Task health").

import { type Node, type Task, TaskEndReason, TaskReadiness, TaskState, type TaskStatus } from '#proto'
import { LIFETIME_MAX_MS } from '../../common/crash-loop.js'
import { CRASH_LOOP_FAILURES } from '../../common/service-condition.js'
import { UNHEALTHY_ERROR } from '../../common/unhealthy.js'
import { createdMs, ENFORCER_MESSAGE, isTerminal, isWanted, stateOf, statusMs } from './task.js'
import { NANOS_PER_MS } from './time.js'

/** Commands would wait too long for the replacement of a task that has lived longer than this, in ms. */
const SHORT_LIFETIME_MS = 60_000

/** Whether the task runs, and is meant to. */
export const isRunning = (task: Task): boolean => isWanted(task) && stateOf(task) === TaskState.TASK_RUNNING

/** Whether the task is meant to run, and has been paused by hand or fails its readiness check. */
export const isUnready = (task: Task): boolean =>
  isWanted(task) &&
  !isTerminal(task) &&
  (task.status?.readiness === TaskReadiness.READINESS_UNHEALTHY ||
    task.status?.readiness === TaskReadiness.READINESS_PAUSED)

/** Whether the task runs and works. A backup may have suspended it for a moment. */
export const isReady = (task: Task): boolean => isRunning(task) && !isUnready(task)

/** Whether the task has run for its monitor period. It may have ended since. */
export const isStable = (task: Task): boolean => task.status?.isStable ?? false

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

/**
 * How many tasks of its slot have ended by themselves in a row, up to this one. A reboot neither counts nor resets the
 * count. A service's task that has lived long resets it.
 */
export function failuresInRow(task: Task): number {
  const isLongLived = task.jobIteration === null && isStable(task) && statusMs(task) - createdMs(task) > LIFETIME_MAX_MS
  if (isLongLived || task.replace !== null) return 0
  if (hasEndedByItself(task)) return task.earlierFailures + 1
  return endReason(task) === TaskEndReason.END_HOST_DOWN ? task.earlierFailures : 0
}

/**
 * How long the task's replacement has to run to be stable, in ms, if the slot's tasks keep failing soon after their
 * monitor period; otherwise 0.
 */
export function recoveryMs(task: Task): number {
  if (!hasFailedByItself(task) || failuresInRow(task) < CRASH_LOOP_FAILURES) return 0
  if (!isStable(task)) return Math.min((task.monitor ?? 0) / NANOS_PER_MS, 2 * SHORT_LIFETIME_MS)
  const lifetimeMs = statusMs(task) - createdMs(task)
  return lifetimeMs <= SHORT_LIFETIME_MS ? 2 * lifetimeMs : 0
}

/** The error of a task that has ended, for messages. */
export const errorOf = (task: Task): string =>
  task.status?.err || (stateOf(task) === TaskState.TASK_COMPLETE ? 'task: exited with status 0' : '')
