import type { Timestamp } from '#proto'
import { millisOf } from '../../common/index.js'

/** Nanoseconds in a millisecond. Durations in specifications are in nanoseconds, and clocks here count milliseconds. */
export const NANOS_PER_MS = 1e6

/** From ms since 1970 to the stored form. */
export function timestamp(ms: number): Timestamp {
  const seconds = Math.floor(ms / 1000)
  return { seconds, nanos: Math.round((ms - seconds * 1000) * NANOS_PER_MS) }
}

/** From the stored form to ms since 1970; 0 if it is absent. */
export const millis = (t: Timestamp | null): number => (t ? millisOf(t.seconds, t.nanos) : 0)

/** How far the managers' clocks may differ, in ms, before the times that an earlier leader has stored are corrected. */
const SKEW_MAX_MS = 5_000

/** Whether the time of a past event was taken from a clock that was ahead. */
export const isInFuture = (eventMs: number, nowMs: number): boolean => eventMs > nowMs + SKEW_MAX_MS
