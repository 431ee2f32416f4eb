// The lines and gaps of a search, as the API sends them. Pure.
import type { LogListing, LogOrigin } from '#proto'
import type { LogGapJson, LogLineJson } from '../../common/api/log-search.js'
import { rfc3339, timeText } from '../../common/index.js'
import type { ScanRecord } from './node-scan.js'

export function recordJson(record: ScanRecord, withAttributes: boolean): LogLineJson | LogGapJson {
  const origin = record.source.origin!
  const second = new Date(Number(record.timeNs / 1_000_000n)).toISOString().slice(0, -'000Z'.length)
  const Time = `${second}${String(record.timeNs % 1_000_000_000n).padStart(9, '0')}Z`
  if (record.isDamaged) {
    const Message = `lines of ${nameOf(origin)} after ${Time} are missing: their file is damaged or incomplete`
    return { Type: 'gap', Time, Message }
  }
  return {
    Type: 'line',
    Time,
    Stream: record.isStderr ? 'stderr' : 'stdout',
    Text: record.text,
    Service: origin.service!.name,
    TaskID: origin.taskId,
    TaskName: origin.taskName,
    NodeID: origin.nodeId,
    Hostname: origin.hostname,
    ...(record.isPartial && { Partial: true }),
    ...(withAttributes && { Attributes: origin.attributes }),
  }
}

const nameOf = ({ service, hostname }: LogOrigin): string => `${service?.name || 'the gateway'} on ${hostname}`

/** The gaps that the nodes know of, without those that another node's copies fill. */
export function listedGaps(listings: readonly LogListing[]): LogGapJson[] {
  const segmentIds = new Set(listings.flatMap(({ segments }) => segments.map(({ id }) => id)))
  const gaps = new Map<string, LogGapJson>()
  const all = listings.flatMap((listing) => listing.gaps).sort((a, b) => a.untilMs - b.untilMs)
  for (const { origin, fromMs, untilMs, evictedSegmentId } of all) {
    if (!origin || segmentIds.has(evictedSegmentId)) continue
    const lines = `lines of ${nameOf(origin)} from ${timeText(fromMs)} to ${timeText(untilMs)}`
    const Message = evictedSegmentId
      ? `kept ${lines} were evicted, to stay within --log-retention-size and the free disk space`
      : `${lines} may be missing: the container's log was rotated or removed before they were kept`
    gaps.set(evictedSegmentId ? nameOf(origin) : Message, { Type: 'gap', Time: rfc3339(untilMs), Message })
  }
  return [...gaps.values()]
}

export const deletionGap = (service: string, timeMs: number): LogGapJson => ({
  Type: 'gap',
  Time: rfc3339(timeMs),
  Message: `lines of ${service} before ${timeText(timeMs)} were deleted by an admin`,
})

export const compareByTime = (a: { readonly Time: string }, b: { readonly Time: string }): number =>
  Number(a.Time > b.Time) - Number(a.Time < b.Time)
