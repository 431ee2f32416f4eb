// The values in the time series of services, nodes and domains. Their order is part of the files' format.
import { type TaskUsage, type UsageHistory, UsageSample } from '#proto'
import type { Series } from '../history/index.js'
import { timestamp } from '../objects/index.js'

/** What a task uses, or several together. */
export type Figures = Omit<TaskUsage, 'taskId' | 'runMs' | 'unreclaimableBytes'>

export const noFigures = (): Figures => ({ cpus: 0, memoryBytes: 0, receivedBytesPerSecond: 0, sentBytesPerSecond: 0 })

/** It runs for every task of the cluster in each interval, so it allocates nothing. */
export function addFigures(sum: Figures, figures: Figures): void {
  sum.cpus += figures.cpus
  sum.memoryBytes += figures.memoryBytes
  sum.receivedBytesPerSecond += figures.receivedBytesPerSecond
  sum.sentBytesPerSecond += figures.sentBytesPerSecond
}

const OF_TASKS = ['cpus', 'memoryBytes', 'receivedBytesPerSecond', 'sentBytesPerSecond'] as const

/** A domain's latency is stored multiplied by its requests, so that sums and averages are weighted by them. */
const FIELDS = {
  service: OF_TASKS,
  /** By service: the highest values among its tasks. The memory is without the page cache. */
  largestTask: ['cpus', 'memoryBytes'],
  node: [...OF_TASKS, 'diskUsedPercent'],
  domain: ['requestsPerSecond', 'errorsPerSecond', 'latencyMs'],
} as const

export type SeriesKind = keyof typeof FIELDS
type Values = { readonly [F in (typeof FIELDS)[SeriesKind][number]]?: number | null }

export const seriesKey = (kind: SeriesKind, id: string): string => `${kind}/${id}`

/** The sums of one interval, by the key of their series. */
export class Sums extends Map<string, (number | null)[]> {
  add(kind: SeriesKind, id: string, values: Values): void {
    const key = seriesKey(kind, id)
    const sums = this.get(key) ?? FIELDS[kind].map((field) => (field === 'diskUsedPercent' ? null : 0))
    this.set(key, sums)
    for (const [i, field] of FIELDS[kind].entries()) {
      const value = values[field] ?? null
      if (value !== null) sums[i] = (sums[i] ?? 0) + value * (field === 'latencyMs' ? values.requestsPerSecond! : 1)
    }
  }
}

export const usageHistory = (kind: SeriesKind, { intervalMs, samples }: Series): UsageHistory => ({
  intervalSeconds: intervalMs / 1000,
  samples: samples.map(({ timeMs, values }) => {
    const sample = UsageSample.create({
      time: timestamp(timeMs),
      ...Object.fromEntries(FIELDS[kind].map((field, i) => [field, values[i]])),
    })
    return { ...sample, latencyMs: sample.requestsPerSecond > 0 ? sample.latencyMs! / sample.requestsPerSecond : null }
  }),
})
