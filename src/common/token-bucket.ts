import type { Clock } from './clock.js'

export interface Rate {
  /** The capacity of a bucket, which begins full. */
  readonly burst: number
  readonly perSecond: number
}

/** Rate limits with one token bucket for each key. */
export class TokenBuckets {
  /** When each bucket is full again, in ms of the monotonic clock. */
  readonly #fullAtMs = new Map<string, number>()
  #evictAtSize = 64

  constructor(
    private readonly rate: Rate,
    private readonly clock: Pick<Clock, 'monotonic'>,
  ) {}

  /** Takes tokens if the bucket has enough. A cost above the capacity takes a full bucket. */
  take(key: string, cost = 1): boolean {
    const { burst, perSecond } = this.rate
    const nowMs = this.clock.monotonic()
    const refillMs = (tokens: number): number => (tokens * 1000) / perSecond
    const missingMs = Math.max(0, (this.#fullAtMs.get(key) ?? nowMs) - nowMs) + refillMs(Math.min(cost, burst))
    if (missingMs > refillMs(burst)) return false
    this.#fullAtMs.set(key, nowMs + missingMs)
    if (this.#fullAtMs.size >= this.#evictAtSize) this.#evictFull(nowMs)
    return true
  }

  #evictFull(nowMs: number): void {
    for (const [key, fullAtMs] of this.#fullAtMs) if (fullAtMs <= nowMs) this.#fullAtMs.delete(key)
    this.#evictAtSize = Math.max(64, 2 * this.#fullAtMs.size)
  }
}
