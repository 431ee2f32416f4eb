import { type Clock, unlessAborted } from '../../common/index.js'

/** How long to wait for a client's session or build. Its connections and calls arrive in any order. */
const TIMEOUT_MS = 10_000

/** Lets callers wait, by name, for a session or build that a client is about to open. */
export class KeyedWaiters {
  readonly #waiting = new Map<string, Set<() => void>>()

  constructor(private readonly clock: Clock) {}

  notify(name: string): void {
    for (const wake of this.#waiting.get(name) ?? []) wake()
  }

  /** Waits until `notify` is called for the name or `TIMEOUT_MS` have passed, and returns the result of `lookup`. */
  async wait<T>(name: string, lookup: () => T, signal?: AbortSignal): Promise<T> {
    const waiting = this.#waiting.getOrInsertComputed(name, () => new Set())
    const { promise: notified, resolve: wake } = Promise.withResolvers<void>()
    waiting.add(wake)
    const timer = this.clock.after(TIMEOUT_MS, wake)
    try {
      await (signal ? unlessAborted(notified, signal) : notified)
      return lookup()
    } finally {
      timer.cancel()
      waiting.delete(wake)
      if (waiting.size === 0) this.#waiting.delete(name)
    }
  }
}
