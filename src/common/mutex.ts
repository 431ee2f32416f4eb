/**
 * Runs one function at a time, in FIFO order. An error goes to its own caller, and the next function runs as usual. Not
 * reentrant: waiting for the same mutex inside it deadlocks.
 */
export class Mutex {
  #tail: Promise<unknown> = Promise.resolve()

  run<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#tail.then(work)
    this.#tail = result.catch(() => {})
    return result
  }

  /** Resolves when everything that was requested so far has run. */
  async idle(): Promise<void> {
    await this.#tail
  }
}

/** One mutex for each key. A key only uses memory while somebody holds the mutex or waits for it. */
export class KeyedMutex {
  readonly #held = new Map<string, { mutex: Mutex; users: number }>()

  async run<T>(key: string, fn: () => Promise<T>): Promise<T> {
    const entry = this.#held.getOrInsertComputed(key, () => ({ mutex: new Mutex(), users: 0 }))
    entry.users++
    try {
      return await entry.mutex.run(fn)
    } finally {
      if (--entry.users === 0) this.#held.delete(key)
    }
  }

  isHeld(key: string): boolean {
    return this.#held.has(key)
  }

  /** Resolves when everything that was requested so far has run. */
  async idle(): Promise<void> {
    await Promise.all([...this.#held.values()].map(({ mutex }) => mutex.idle()))
  }
}

/** A weighted FIFO semaphore with `limit` slots. A caller whose signal aborts stops waiting. */
export class Limiter {
  #taken = 0
  #waiting: { readonly share: number; readonly go: () => void }[] = []

  constructor(public limit: number) {}

  /** `share` is the fraction of a slot that the work takes, such as 1/4. */
  async run<T>(fn: () => Promise<T>, signal?: AbortSignal, share = 1): Promise<T> {
    signal?.throwIfAborted()
    if (this.#waiting.length === 0 && this.#taken + share <= this.limit) this.#taken += share
    else await this.#wait(share, signal)
    try {
      return await fn()
    } finally {
      this.#taken -= share
      this.#admit()
    }
  }

  /** Acquires slots on behalf of the waiters, so that no new caller can overtake them. */
  #admit(): void {
    for (let next = this.#waiting[0]; next && this.#taken + next.share <= this.limit; next = this.#waiting[0]) {
      this.#waiting.shift()
      this.#taken += next.share
      next.go()
    }
  }

  #wait(share: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const waiter = {
        share,
        go: (): void => {
          signal?.removeEventListener('abort', leave)
          resolve()
        },
      }
      const leave = (): void => {
        this.#waiting = this.#waiting.filter((w) => w !== waiter)
        reject(signal?.reason)
        // The one that left may have been too large, and smaller ones behind it can run now.
        this.#admit()
      }
      this.#waiting.push(waiter)
      signal?.addEventListener('abort', leave, { once: true })
    })
  }
}
