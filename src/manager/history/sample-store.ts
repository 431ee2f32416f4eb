import type { HistoryRecord } from '#proto'
import type { Clock } from '../../common/index.js'
import { floatsOf } from './merge.js'
import type { SegmentStore } from './segment-store.js'
import { SAMPLES, type SampleTable, segmentName, startOf } from './tables.js'

/** Marks a missing value. It is below all others, so a merge keeps the one that exists. */
const MISSING = -1
const [FINEST, ...COARSER] = SAMPLES

export interface Sample {
  /** The start of its interval. */
  readonly timeMs: number
  /** The sample's values, with null where one is missing. */
  readonly values: readonly (number | null)[]
}

export interface Series {
  readonly intervalMs: number
  /** The samples, oldest first, without those that have no value. */
  readonly samples: readonly Sample[]
}

export interface SeriesSummary {
  /** The time of the oldest sample. */
  firstMs: number
  /** The sum of the intervals that have a sample. */
  measuredMs: number
  maxima: number[]
}

/**
 * Time series in several resolutions. A record has one series' values for each interval of its segment, as 32-bit floats.
 * When a segment of the finest table is complete, its averages are added to the other tables.
 */
export class SampleStore {
  #lastSegment = ''

  constructor(
    private readonly history: SegmentStore,
    private readonly clock: Pick<Clock, 'now'>,
  ) {}

  /** Adds a sample to each series. Values are not negative, and a series always has the same number of them. */
  async append(valuesByKey: ReadonlyMap<string, Sample['values']>): Promise<void> {
    const timeMs = this.clock.now()
    const name = segmentName(FINEST, timeMs)
    if (name !== this.#lastSegment) {
      this.#lastSegment = name
      // Another leader may have written it.
      const previous = (await this.history.names(FINEST, 0, startOf(name) - 1)).at(-1)
      if (previous) await this.#downsample(previous)
    }
    await this.history.merge(
      name,
      [...valuesByKey].map(([key, values]) => recordOf(FINEST, key, [{ timeMs, values }])),
    )
  }

  /** Reads a series in the finest resolution that reaches back to `sinceMs`. */
  async read(key: string, sinceMs: number): Promise<Series> {
    const table = SAMPLES.find(({ retentionMs }) => sinceMs >= this.clock.now() - retentionMs) ?? SAMPLES.at(-1)!
    const samples = await this.#read(table, key, sinceMs)
    if (table !== FINEST) {
      const endMs = samples.length > 0 ? samples.at(-1)!.timeMs + table.intervalMs : sinceMs
      samples.push(...averages(table, await this.#read(FINEST, key, endMs)))
    }
    return { intervalMs: table.intervalMs, samples }
  }

  /** The highest values of each series whose key has the prefix, by the rest of its key. It reads the finest table only. */
  async maxima(prefix: string, sinceMs: number): Promise<Map<string, number[]>> {
    const maxima = new Map<string, number[]>()
    for (const name of await this.history.names(FINEST, sinceMs, this.clock.now()))
      for (const record of (await this.history.read(name)).filter(({ key }) => key.startsWith(prefix))) {
        const id = record.key.slice(prefix.length)
        for (const { values } of samplesOf(FINEST, name, record).filter(({ timeMs }) => timeMs >= sinceMs))
          maxima.set(
            id,
            values.map((value, i) => Math.max(value ?? 0, maxima.get(id)?.[i] ?? 0)),
          )
      }
    return maxima
  }

  /** The period that the samples of each series cover, and their highest values in any table, by the rest of its key. */
  async summaries(prefix: string, sinceMs: number): Promise<Map<string, SeriesSummary>> {
    const summaries = new Map<string, SeriesSummary>()
    for (const table of SAMPLES)
      for (const name of await this.history.names(table, sinceMs, this.clock.now()))
        for (const record of (await this.history.read(name)).filter(({ key }) => key.startsWith(prefix))) {
          const id = record.key.slice(prefix.length)
          const summary = summaries.getOrInsertComputed(id, () => ({ firstMs: Infinity, measuredMs: 0, maxima: [] }))
          for (const { timeMs, values } of samplesOf(table, name, record)) {
            summary.firstMs = Math.min(summary.firstMs, timeMs)
            if (table === SAMPLES.at(-1)) summary.measuredMs += table.intervalMs
            summary.maxima = values.map((value, i) => Math.max(value ?? 0, summary.maxima[i] ?? 0))
          }
        }
    return summaries
  }

  async #read(table: SampleTable, key: string, sinceMs: number): Promise<Sample[]> {
    const samples: Sample[] = []
    for (const name of await this.history.names(table, sinceMs, this.clock.now())) {
      const record = (await this.history.read(name)).find((r) => r.key === key)
      if (record) samples.push(...samplesOf(table, name, record).filter(({ timeMs }) => timeMs >= sinceMs))
    }
    return samples
  }

  async #downsample(name: string): Promise<void> {
    const records = await this.history.read(name)
    for (const table of COARSER)
      await this.history.merge(
        segmentName(table, startOf(name)),
        records.map((record) => recordOf(table, record.key, averages(table, samplesOf(FINEST, name, record)))),
      )
  }
}

function recordOf({ periodMs, intervalMs }: SampleTable, key: string, samples: readonly Sample[]): HistoryRecord {
  const width = samples[0]?.values.length ?? 0
  const floats = new Float32Array((periodMs / intervalMs) * width).fill(MISSING)
  for (const { timeMs, values } of samples)
    floats.set(
      values.map((value) => value ?? MISSING),
      Math.floor((timeMs % periodMs) / intervalMs) * width,
    )
  // Keys begin with the type of their object, so many services leave room for nodes and domains.
  return { key, version: 0, owners: [key.charAt(0)], data: new Uint8Array(floats.buffer) }
}

function samplesOf({ periodMs, intervalMs }: SampleTable, name: string, { data }: HistoryRecord): Sample[] {
  const floats = floatsOf(data)
  const width = floats.length / (periodMs / intervalMs)
  const samples: Sample[] = []
  for (let at = 0, timeMs = startOf(name); at < floats.length; at += width, timeMs += intervalMs) {
    const values: (number | null)[] = []
    for (let i = at; i < at + width; i++) values.push(floats[i] === MISSING ? null : floats[i]!)
    if (values.some((value) => value !== null)) samples.push({ timeMs, values })
  }
  return samples
}

function averages({ intervalMs }: SampleTable, samples: readonly Sample[]): Sample[] {
  const groups = new Map<number, Sample[]>()
  for (const sample of samples) {
    const timeMs = sample.timeMs - (sample.timeMs % intervalMs)
    groups.getOrInsert(timeMs, []).push(sample)
  }
  return [...groups].map(([timeMs, group]) => ({
    timeMs,
    values: group[0]!.values.map((_, i) => {
      const known = group.filter(({ values }) => values[i] !== null)
      return known.length > 0 ? known.reduce((sum, { values }) => sum + values[i]!, 0) / known.length : null
    }),
  }))
}
