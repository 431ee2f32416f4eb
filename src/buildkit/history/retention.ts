import type { BuildHistoryRecord } from '#proto/buildkit'
import { timeOf } from '../wire/timestamp.js'

/** The last records stay, whatever their age. */
const RECORDS_MIN = 50
/** Older ones stay for this long after their builds completed. */
const RECORD_AGE_MAX_MS = 48 * 3600_000
/** There are never more than this. */
const RECORDS_MAX = 200

/** The records that need not be kept any longer, of all with the newest first. Pinned ones stay, and do not count. */
export function expiredRecords(all: readonly BuildHistoryRecord[], nowMs: number): BuildHistoryRecord[] {
  const isOld = (r: BuildHistoryRecord): boolean => timeOf(r.completed) < nowMs - RECORD_AGE_MAX_MS
  return all.filter((r) => !r.pinned).filter((r, i) => i >= RECORDS_MAX || (i >= RECORDS_MIN && isOld(r)))
}
