import type { Clock } from '../../common/index.js'
import { type Rate, TokenBuckets } from '../../common/token-bucket.js'
import type { Transaction } from '../store/index.js'

/** The write of one object, on a node's report. */
export interface ReportedWrite {
  readonly nodeId: string
  readonly objectId: string
  /** In bytes. */
  readonly cost: number
  /** Applies the report to the object as that is then. */
  readonly apply: (tx: Transaction) => void
}

interface DeferredWrite extends ReportedWrite {
  isInFlight: boolean
}

/** Limits the rate of each node's writes. Above it, the latest write of each object waits, and replaces earlier ones. */
export class WriteLimiter {
  readonly #buckets: TokenBuckets
  /** By object id. */
  readonly #deferred = new Map<string, DeferredWrite>()

  constructor(rate: Rate, clock: Clock) {
    this.#buckets = new TokenBuckets(rate, clock)
  }

  /** Whether the write may happen now. If not, it is deferred. */
  admit(write: ReportedWrite): boolean {
    if (this.#buckets.take(write.nodeId, write.cost)) return true
    this.defer(write)
    return false
  }

  /** Keeps the write for a later flush. */
  defer(write: ReportedWrite): void {
    this.#deferred.set(write.objectId, { ...write, isInFlight: false })
  }

  /** Drops the deferred write of an object. Call it for each newer report on that object. */
  cancel(objectId: string): void {
    this.#deferred.delete(objectId)
  }

  /** Writes what the limit allows now. `write` resolves with the error of each; those that failed stay deferred. */
  async flush(write: (writes: ReportedWrite['apply'][]) => Promise<readonly (Error | null)[]>): Promise<void> {
    const due = [...this.#deferred.values()].filter((w) => !w.isInFlight && this.#buckets.take(w.nodeId, w.cost))
    const isLatest = (w: DeferredWrite): boolean => this.#deferred.get(w.objectId) === w
    for (const w of due) w.isInFlight = true
    const errors = await write(
      due.map((w) => (tx) => {
        if (isLatest(w)) w.apply(tx)
      }),
    )
    for (const [i, w] of due.entries()) {
      w.isInFlight = false
      if (!errors[i] && isLatest(w)) this.#deferred.delete(w.objectId)
    }
  }
}
