import type { Clock, Timer } from '../../common/index.js'
import { QUEUED_NOTICE_MS, STARTS_MAX, STARTS_MS, STARTS_PAUSE_MS } from './options.js'

interface Entry {
  readonly start: () => void
  readonly onWaiting: () => void
  notifiedMs: number
}

/**
 * Starts sessions in small batches, in the order of their arrival. A start encodes the node's full state, and a thousand
 * of them in a row would delay Raft's heartbeats past the election timeout.
 */
export class StartQueue {
  readonly #entries: Entry[] = []
  #pause: Timer | null = null

  constructor(private readonly clock: Clock) {}

  /** Runs `start` at once if the queue is idle. Otherwise `onWaiting` is called every QUEUED_NOTICE_MS until then. */
  run<T>(start: () => T, onWaiting: () => void): Promise<T> {
    return new Promise((resolve, reject) => {
      const settle = (): void => {
        try {
          resolve(start())
        } catch (e) {
          reject(e)
        }
      }
      this.#entries.push({ start: settle, onWaiting, notifiedMs: this.clock.monotonic() })
      if (!this.#pause) this.#startBatch()
    })
  }

  /** Runs the waiting starts at once, so that they can refuse their agents. */
  stop(): void {
    this.#pause?.cancel()
    this.#pause = null
    for (const { start } of this.#entries.splice(0)) start()
  }

  #startBatch(): void {
    this.#pause = null
    if (this.#entries.length === 0) return
    const now = this.clock.monotonic()
    for (let i = 0; i < STARTS_MAX; i++) {
      this.#entries.shift()?.start()
      if (this.clock.monotonic() - now >= STARTS_MS) break
    }
    for (const entry of this.#entries) {
      if (now - entry.notifiedMs < QUEUED_NOTICE_MS) continue
      entry.notifiedMs = now
      entry.onWaiting()
    }
    this.#pause = this.clock.after(STARTS_PAUSE_MS, () => this.#startBatch())
  }
}
