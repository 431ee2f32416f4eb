// When a slot's crash loop begins and ends (docs/internals/orchestration.md, "Crash loops").
import { type Task, TaskEndReason, TaskState } from '#proto'
import { humanDuration } from '../../common/duration.js'
import { CRASH_LOOP_FAILURES } from '../../common/rules/service-condition.js'
import { byCreation, createdMs, isTerminal, isWanted, stateOf, statusMs } from './task.js'
import { endReason, hasEndedByItself, hasFailedByItself, isRunning, isStable } from './task-health.js'
import { NANOS_PER_MS } from './time.js'

/** A task that lived longer than this, in ms, is not part of a crash loop. Kubernetes resets its back-off after as long. */
const LIFETIME_MAX_MS = 10 * 60_000
/** A crash loop is reported for at least this long after a task has started, in ms, so that its problem does not flap. */
const REPORTED_MIN_MS = 30_000
/** Updates, drains and reboots wait for a recovery only if it takes at most this long, in ms. */
const AWAITED_RECOVERY_MAX_MS = 120_000

const lifetimeMs = (task: Task): number => statusMs(task) - createdMs(task)
const runningMs = (task: Task, nowMs: number): number => nowMs - statusMs(task)

/** Whether so many exits in a row are a crash loop. */
export const isCrashLoop = (failures: number): boolean => failures >= CRASH_LOOP_FAILURES

/**
 * How many tasks of its slot have ended by themselves in a row, up to this one. A reboot neither counts nor resets the
 * count. A service's task that has lived long resets it.
 */
export function failuresInRow(task: Task): number {
  const isLongLived = task.jobIteration === null && isStable(task) && lifetimeMs(task) > LIFETIME_MAX_MS
  if (isLongLived || task.replace !== null) return 0
  if (hasEndedByItself(task)) return task.earlierFailures + 1
  return endReason(task) === TaskEndReason.END_HOST_DOWN ? task.earlierFailures : 0
}

/** How long a task has to run after this one's exit to end the crash loop, in ms. */
const recoveryAfterMs = (exited: Task): number => 2 * lifetimeMs(exited)

/** The least monitor period of the task's replacement, in ms. 0 unless the slot's tasks keep failing. */
export function recoveryMs(task: Task): number {
  if (!hasFailedByItself(task) || !isCrashLoop(failuresInRow(task))) return 0
  if (!isStable(task)) return Math.min((task.monitor ?? 0) / NANOS_PER_MS, AWAITED_RECOVERY_MAX_MS)
  return recoveryAfterMs(task) <= AWAITED_RECOVERY_MAX_MS ? recoveryAfterMs(task) : 0
}

/** One task of a slot. */
export interface Attempt {
  readonly task: Task
  /** `exited`: it ended by itself, whatever its exit status. `stopped`: the cluster ended it. */
  readonly state: 'starting' | 'running' | 'exited' | 'stopped'
  /** When it reached its state. */
  readonly stateMs: number
}

export const attemptOf = (task: Task, isJob: boolean): Attempt => ({
  task,
  state: attemptState(stateOf(task), isJob),
  stateMs: statusMs(task),
})

function attemptState(state: TaskState, isJob: boolean): Attempt['state'] {
  if (state < TaskState.TASK_RUNNING) return 'starting'
  if (state === TaskState.TASK_RUNNING) return 'running'
  if (state === TaskState.TASK_COMPLETE) return isJob ? 'stopped' : 'exited'
  return state === TaskState.TASK_FAILED || state === TaskState.TASK_REJECTED ? 'exited' : 'stopped'
}

/**
 * The tasks of a slot that exited in a row, up to its newest task and with the same specification; the latest first.
 * `slot` has the oldest task first.
 */
export function exitsInRow(slot: readonly Attempt[]): Attempt[] {
  const newest = slot.at(-1)
  const exits: Attempt[] = []
  for (const attempt of [...slot].reverse()) {
    if (attempt === newest && attempt.state !== 'exited') continue
    if (attempt.state !== 'exited' || attempt.task.specVersion?.index !== newest?.task.specVersion?.index) break
    exits.push(attempt)
  }
  return exits
}

export interface CrashLoop {
  readonly count: number
  /** Those of the exits that the task history has, the latest first. */
  readonly exits: readonly Attempt[]
}

/** Null if the slot is in no crash loop, or has recovered. `slot` has the oldest task first; `nowMs` is cluster time. */
export function crashLoop(slot: readonly Attempt[], nowMs: number): CrashLoop | null {
  const newest = slot.at(-1)
  if (!newest || newest.state === 'stopped') return null
  const { task } = newest
  const all = exitsInRow(slot)
  const longLived = all.findIndex((a) => lifetimeMs(a.task) > LIFETIME_MAX_MS)
  const exits = (longLived < 0 ? all : all.slice(0, longLived)).filter((a) => hasEndedByItself(a.task))
  // The tasks of an older leader have neither a monitor period nor a count.
  const count = task.monitor === null ? exits.length : isTerminal(task) ? failuresInRow(task) : task.earlierFailures
  const lastsMs = Math.max(REPORTED_MIN_MS, ...exits.map((a) => recoveryAfterMs(a.task)))
  const hasRecovered = newest.state === 'running' && runningMs(task, nowMs) > lastsMs
  return isCrashLoop(count) && !hasRecovered ? { count, exits } : null
}

/** The crash loops of a service that is no job, each with its slot's current task. */
export function crashLoopsOf(tasks: readonly Task[], nowMs: number): (CrashLoop & { readonly current: Task })[] {
  const slotOf = (task: Task): number | string => task.slot || task.nodeId
  const suspects = tasks.filter((task) => isWanted(task) && isCrashLoop(task.earlierFailures))
  const slots = new Map(suspects.map((task) => [slotOf(task), [] as Task[]]))
  for (const task of tasks) slots.get(slotOf(task))?.push(task)
  return [...slots.values()].flatMap((slot) => {
    const loop = crashLoop(
      slot.sort(byCreation).map((task) => attemptOf(task, false)),
      nowMs,
    )
    return loop ? { ...loop, current: slot.at(-1)! } : []
  })
}

/** A crash loop whose running task is stable, although its predecessors were too, and then failed. */
export const unrecoveredLoop = (tasks: readonly Task[], nowMs: number): CrashLoop | undefined =>
  crashLoopsOf(tasks, nowMs).find(
    ({ current, exits }) =>
      isRunning(current) &&
      exits.some(
        ({ task }) => isStable(task) && hasFailedByItself(task) && runningMs(current, nowMs) <= recoveryAfterMs(task),
      ),
  )

/** "4 times in the last 50 seconds". */
export function timesSince({ count, exits }: CrashLoop, nowMs: number): string {
  if (exits.length < CRASH_LOOP_FAILURES) return `${count} times in a row`
  const spanMs = Math.max(2000, nowMs - Math.min(...exits.map((a) => a.stateMs)))
  return `${exits.length} times in the last ${humanDuration(spanMs).replace(/^About an? /, '')}`
}
