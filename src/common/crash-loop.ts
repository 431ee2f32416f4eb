import { humanDuration } from './duration.js'
import { CRASH_LOOP_FAILURES } from './service-condition.js'

/** One task of a slot, reduced to what shows a crash loop. Times are in ms. */
export interface Attempt {
  /** `exited`: it ended by itself, whatever its exit status. `stopped`: the cluster ended it. */
  readonly state: 'starting' | 'running' | 'exited' | 'stopped'
  readonly createdMs: number
  /** When it reached its state. */
  readonly stateMs: number
  /** Equal for tasks that were created from the same specification. */
  readonly spec: string
  /** It ended because its host or daemon went down, or it was evicted. */
  readonly isInterrupted?: boolean
  /** The exits in a row up to this task. Null if an older leader has created it: they are then counted in the history. */
  readonly failures: number | null
}

/** A task that lived longer than this, in ms, is not part of a crash loop. Kubernetes resets its back-off after as long. */
export const LIFETIME_MAX_MS = 10 * 60_000
/** A crash loop is over when a task has run for twice as long as those before it lived, and at least this long, in ms. */
const RECOVERY_MIN_MS = 30_000

const lifetimeMs = (a: Attempt): number => a.stateMs - a.createdMs

/**
 * The tasks of a slot that exited in a row, up to its newest task and with the same specification; the latest first.
 * `slot` has the oldest task first.
 */
export function exitsInRow<A extends Attempt>(slot: readonly A[]): A[] {
  const newest = slot.at(-1)
  const exits: A[] = []
  for (const attempt of [...slot].reverse()) {
    if (attempt === newest && attempt.state !== 'exited') continue
    if (attempt.state !== 'exited' || attempt.spec !== newest?.spec) break
    exits.push(attempt)
  }
  return exits
}

export interface CrashLoop<A extends Attempt> {
  readonly count: number
  /** Those of the exits that the task history has, the latest first. */
  readonly exits: readonly A[]
}

/** Null if the slot is in no crash loop, or has recovered. */
export function crashLoop<A extends Attempt>(slot: readonly A[], nowMs: number): CrashLoop<A> | null {
  const all = exitsInRow(slot)
  const longLived = all.findIndex((a) => lifetimeMs(a) > LIFETIME_MAX_MS)
  const exits = (longLived < 0 ? all : all.slice(0, longLived)).filter((a) => !a.isInterrupted)
  const newest = slot.at(-1)
  const count = newest?.failures ?? exits.length
  if (!newest || newest.state === 'stopped' || count < CRASH_LOOP_FAILURES) return null
  const recoveryMs = Math.max(RECOVERY_MIN_MS, ...exits.map((a) => 2 * lifetimeMs(a)))
  return newest.state === 'running' && nowMs - newest.stateMs > recoveryMs ? null : { count, exits }
}

/** "4 times in the last 50 seconds". */
export function timesSince({ count, exits }: CrashLoop<Attempt>, nowMs: number): string {
  if (exits.length < CRASH_LOOP_FAILURES) return `${count} times in a row`
  const spanMs = Math.max(2000, nowMs - Math.min(...exits.map((a) => a.stateMs)))
  return `${exits.length} times in the last ${humanDuration(spanMs).replace(/^About an? /, '')}`
}
