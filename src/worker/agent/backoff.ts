import type { Clock, Rng } from '../../common/index.js'
import { BACKOFF_MIN_MS } from '../options.js'

export interface Wait {
  /** How long the failed attempt took, in ms. It counts, so that a timeout is not followed by a long wait. */
  readonly elapsedMs: number
  /** The wait may be this long in any case, in ms, if other agents have failed at the same moment. */
  readonly spreadMs: number
  /** The limits for later waits, in ms. */
  readonly minMs: number
  readonly maxMs: number
  /** Ends the wait, without an error. */
  readonly signal: AbortSignal
}

/** The waits between attempts to reach a manager. Each is twice as long as the last, with jitter. */
export class Backoff {
  #ms = BACKOFF_MIN_MS

  constructor(private readonly modules: { readonly clock: Clock; readonly rng: Rng }) {}

  reset(): void {
    this.#ms = BACKOFF_MIN_MS
  }

  async wait({ elapsedMs, spreadMs, minMs, maxMs, signal }: Wait): Promise<void> {
    const { clock, rng } = this.modules
    const ms = Math.max(BACKOFF_MIN_MS, this.#ms - elapsedMs)
    this.#ms = Math.min(maxMs, Math.max(minMs, this.#ms * 2))
    await clock.sleep(ms / 2 + rng.random() * (Math.max(ms, spreadMs) - ms / 2), signal).catch(() => {})
  }
}
