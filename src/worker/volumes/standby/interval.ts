// When a standby requests its next snapshot (docs/reference/standby.md, "Heavy writes"). Pure.
import { standbyAgeLimitMs, standbyIntervalMs, standbyMaxIntervalMs } from '../../../common/rules/volume-standby.js'

/** The measurements of an incremental snapshot. */
export interface SnapshotTransfer {
  /** From the request of its parent to its own request. */
  readonly sinceParentMs: number
  /** From its request until it was stored. */
  readonly durationMs: number
  readonly bytes: number
  /** What could still be written on the home before the volume is nearly full. */
  readonly spareBytes: number
}

/** Below this rate of changes, a long transfer comes from a busy host or link, and not from heavy writes. */
const HEAVY_BYTES_PER_S = 100_000
/** The share of the time that transfers may take before the interval lengthens. */
const TRANSFER_SHARE_MAX = 0.2
/** The next transfer may be this many times as slow as the last one without passing a limit. */
const SLOWDOWN_MAX = 2

/** Returns the time from the last request to the next, in ms; 0 if the labels ask for no standby. */
export function nextIntervalMs(labels: Readonly<Record<string, string>>, last: SnapshotTransfer | null): number {
  const minMs = standbyIntervalMs(labels)
  if (last === null || last.sinceParentMs <= 0) return minMs
  const bytesPerMs = last.bytes / last.sinceParentMs
  if (1000 * bytesPerMs < HEAVY_BYTES_PER_S) return minMs
  // The home keeps all overwritten blocks until the next snapshot has arrived, so its space limits the age too.
  const untilNearlyFullMs = last.spareBytes / bytesPerMs
  const ageMaxMs = Math.min(standbyAgeLimitMs(labels), untilNearlyFullMs)
  // The age is highest at the end of a transfer, whose duration grows with the interval.
  const safeMs = ageMaxMs / (1 + (SLOWDOWN_MAX * last.durationMs) / last.sinceParentMs)
  return Math.max(minMs, Math.min(last.durationMs / TRANSFER_SHARE_MAX, safeMs, standbyMaxIntervalMs(labels)))
}
