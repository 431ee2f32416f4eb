// The difference between a node's clock and the leader's, as the node's status has it. Pure.

const MINUTE_MS = 60_000
/** The difference from which a node has the problem `clock_skew`, in ms. */
const SKEW_MIN_MS = 5 * MINUTE_MS
/** The largest value of the stored field. */
const MINUTES_MAX = 2 ** 31 - 1

/** Returns the minutes to store. A change of less than a minute keeps the stored value, since each change is a Raft write. */
export function clockSkewMinutes(skewMs: number, storedMinutes = 0): number {
  if (Math.abs(skewMs - storedMinutes * MINUTE_MS) < MINUTE_MS) return storedMinutes
  return Math.abs(skewMs) < SKEW_MIN_MS ? 0 : Math.min(MINUTES_MAX, Math.round(skewMs / MINUTE_MS))
}
