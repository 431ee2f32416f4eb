import { type RestartHistory, type RestartRecord, type Task, TaskState, type Timestamp } from '#proto'
import { clusterMs, hasEndedByItself, NANOS_PER_MS, stateOf, statusMs } from '../objects/index.js'

/**
 * The number of failures within the restart window that are stored one by one. Beyond that, those in the same fraction
 * of the window share a record, so that a task never has more than about twice as many records.
 */
const EXACT_RECORDS = 64

/** Whether the task exited, failed or was rejected, as opposed to being stopped by the orchestrator. */
export const endedWithoutShutdown = (task: Task): boolean => {
  const state = stateOf(task)
  return state === TaskState.TASK_COMPLETE || state === TaskState.TASK_FAILED || state === TaskState.TASK_REJECTED
}

/** Returns how many restart attempts the slot had used, within the restart window, when this task of it ended. */
export function attemptsBefore(task: Task, slot: readonly Task[]): number {
  const position = slot.findIndex((t) => t.id === task.id)
  const { records } = task.restartHistory ?? restartHistory(task, slot.slice(0, Math.max(0, position)))
  return withinWindow(records, windowMsOf(task), statusMs(task)).reduce((sum, r) => sum + r.count, 0)
}

/**
 * The history that a task inherits from the `earlier` tasks of its slot, oldest first: those of the same version that
 * used an attempt. Since each task carries it, old tasks can be deleted and a new leader counts the same.
 *
 * @param uncounted one of those tasks whose end uses no attempt
 */
export function restartHistory(task: Task, earlier: readonly Task[], uncounted?: Task): RestartHistory {
  const ends: (Timestamp | null)[] = []
  let records: readonly RestartRecord[] = []
  for (const t of earlier.toReversed()) {
    if (t.specVersion?.index !== task.specVersion?.index || t.jobIteration?.index !== task.jobIteration?.index) break
    // The task was restarted by hand, so earlier attempts do not count.
    if (t.replace !== null) break
    if (hasEndedByItself(t) && t.id !== uncounted?.id) ends.push(t.status!.appliedAt ?? t.status!.timestamp)
    if (t.restartHistory !== null) {
      records = t.restartHistory.records
      break
    }
  }
  for (const end of ends.reverse()) records = withFailure(records, windowMsOf(task), end)
  return { records: [...records] }
}

const windowMsOf = (task: Task): number => Number(task.spec?.restart?.window ?? 0) / NANOS_PER_MS

const withinWindow = (records: readonly RestartRecord[], windowMs: number, nowMs: number): readonly RestartRecord[] =>
  windowMs > 0 ? records.filter((r) => clusterMs(r.last) > nowMs - windowMs) : records

function withFailure(
  all: readonly RestartRecord[],
  windowMs: number,
  last: Timestamp | null,
): readonly RestartRecord[] {
  const endMs = clusterMs(last)
  const records = withinWindow(all, windowMs, endMs)
  const newest = records.at(-1)
  const fraction = (ms: number): number => Math.floor((ms * EXACT_RECORDS) / windowMs)
  const isMerged =
    newest !== undefined &&
    (windowMs <= 0 || (records.length >= EXACT_RECORDS && fraction(clusterMs(newest.last)) >= fraction(endMs)))
  return isMerged ? [...records.slice(0, -1), { count: newest.count + 1, last }] : [...records, { count: 1, last }]
}
