// Computes a step's figures from the client's requests and records. Pure. Times are monotonic, in ms.
import type { Impact } from '../../../src/common/api/forecast.js'

/** A read or a write of the client. It has no end while it runs. */
export interface ClientRequest {
  readonly kind: 'read' | 'write'
  readonly startMs: number
  endMs?: number
  error?: string
}

export interface Period {
  readonly fromMs: number
  readonly toMs: number
}

/** Returns when the first request of a kind that began at `sinceMs` or later has succeeded; Infinity if none has. */
export const firstSuccessMs = (
  requests: readonly ClientRequest[],
  kind: ClientRequest['kind'],
  sinceMs: number,
): number =>
  Math.min(...requests.map((r) => (r.kind === kind && r.startMs >= sinceMs && !r.error && r.endMs) || Infinity))

/**
 * Returns the longest time from the start of a request until it, or a later one of its kind, has succeeded. So a held
 * request and a series of failed ones count alike. A request that no success follows counts until `nowMs`.
 */
export const downtimeMs = (requests: readonly ClientRequest[], nowMs: number): number =>
  Math.max(
    0,
    ...requests.map(({ kind, startMs }) => Math.min(firstSuccessMs(requests, kind, startMs), nowMs) - startMs),
  )

/** Returns the period whose records a failure may lose by its forecast: none if that promises a lossless failover. */
export function forecastLoss(impact: Pick<Impact, 'Lossless' | 'MaxLossSeconds'>, failure: Period): Period | undefined {
  if (impact.Lossless || !impact.MaxLossSeconds) return undefined
  return { fromMs: failure.fromMs - impact.MaxLossSeconds * 1000, toMs: failure.toMs }
}

export interface RecordComparison {
  readonly lost: readonly number[]
  /** The lost records that were acknowledged outside the period in which a loss is allowed. */
  readonly wronglyLost: readonly number[]
  readonly duplicates: readonly number[]
}

/** Compares the stored records with the acknowledged ones, which have the times of their acknowledgements. */
export function compareRecords(
  acknowledged: ReadonlyMap<number, number>,
  stored: readonly number[],
  allowedLoss?: Period,
): RecordComparison {
  const found = new Set<number>()
  const duplicates = new Set<number>()
  for (const record of stored) (found.has(record) ? duplicates : found).add(record)
  const lost = [...acknowledged.keys()].filter((record) => !found.has(record))
  const isAllowed = (timeMs: number): boolean =>
    allowedLoss !== undefined && timeMs >= allowedLoss.fromMs && timeMs <= allowedLoss.toMs
  const wronglyLost = lost.filter((record) => !isAllowed(acknowledged.get(record)!))
  return { lost, wronglyLost, duplicates: [...duplicates] }
}
