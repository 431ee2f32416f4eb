import { type Task, TaskState } from '#proto'
import { attemptOf, crashLoop, exitsInRow, stateOf, timesSince } from '../objects/index.js'

/** What happened in a slot before its current task. */
export interface EarlierExits {
  /** The task that exited last. */
  readonly last: Task
  /** "crash loop: exited 4 times in the last minute", or how many tasks ended without such a loop. */
  readonly summary: string
}

/**
 * The tasks that exited in a row before the newest one of `slot`, which has the oldest first. Null if there are none,
 * or if the newest runs and the slot is in no crash loop.
 */
export function earlierExits(slot: readonly Task[], isJob: boolean, nowMs: number): EarlierExits | null {
  const attempts = slot.map((task) => attemptOf(task, isJob))
  const loop = crashLoop(attempts, nowMs)
  const exits = loop?.exits ?? (attempts.at(-1)?.state === 'starting' ? exitsInRow(attempts) : [])
  const last = exits[0]?.task
  if (!last) return null
  if (loop && stateOf(last) !== TaskState.TASK_REJECTED)
    return { last, summary: `crash loop: exited ${timesSince(loop, nowMs)}, last` }
  const ended = stateOf(last) === TaskState.TASK_COMPLETE ? 'exited' : 'failed'
  return {
    last,
    summary: exits.length === 1 ? `the previous task ${ended}` : `${exits.length} previous tasks ${ended}, the last`,
  }
}
