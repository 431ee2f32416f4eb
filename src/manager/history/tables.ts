// What the history has, for how long, and in how many bytes (docs/reference/timeline.md, "Limits").
import { USAGE_INTERVAL_MS } from '../../common/rules/usage.js'

/** Records of one type. Those of one period form a segment, which is one file. */
export interface Table {
  readonly name: string
  readonly periodMs: number
  /** Counted from the end of a period. */
  readonly retentionMs: number
  readonly segmentBytesMax: number
  /** For samples: the time between two of them. */
  readonly intervalMs?: number
}

export type SampleTable = Required<Table>

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const WEEK_MS = 7 * 24 * HOUR_MS

export const TIMELINE: Table = {
  name: 'timeline',
  periodMs: HOUR_MS,
  retentionMs: WEEK_MS,
  segmentBytesMax: 256 * 1024,
}
export const LOGS: Table = { ...TIMELINE, name: 'logs' }

const samples = (intervalMs: number, periodMs: number, retentionMs: number): SampleTable => ({
  name: `samples${intervalMs / 1000}`,
  intervalMs,
  periodMs,
  retentionMs,
  segmentBytesMax: 3 * 2 ** 20,
})

/** The finest first. Its period is a multiple of the others' intervals, and divides their periods. */
export const SAMPLES: readonly [SampleTable, ...SampleTable[]] = [
  samples(USAGE_INTERVAL_MS, 5 * MINUTE_MS, 2 * HOUR_MS),
  samples(MINUTE_MS, 20 * MINUTE_MS, 25 * HOUR_MS),
  samples(5 * MINUTE_MS, 2 * HOUR_MS, WEEK_MS),
]

const TABLES = new Map([TIMELINE, LOGS, ...SAMPLES].map((table) => [table.name, table]))

/** The table's name and the start of the period in seconds: "timeline-1700002800". */
export const segmentName = ({ name, periodMs }: Table, timeMs: number): string =>
  `${name}-${(Math.floor(timeMs / periodMs) * periodMs) / 1000}`

/** Undefined unless it is the name of a segment that this version knows. */
export const tableOf = (name: string): Table | undefined => TABLES.get(/^(\w+)-\d{1,12}$/.exec(name)?.[1] ?? '')

/** When a segment's period starts, in ms since 1970. */
export const startOf = (name: string): number => Number(name.slice(name.indexOf('-') + 1)) * 1000

export function isRetained(name: string, nowMs: number): boolean {
  const table = tableOf(name)
  return table !== undefined && startOf(name) + table.periodMs + table.retentionMs > nowMs
}
