import type { Clock, Timer } from '../../common/index.js'

/** Collection is debounced by this time, in ms, so that it does not slow down a series of short-lived containers. */
const DEBOUNCE_MS = 100
/** With this many containers waiting, it does not wait any longer. */
const MAX_PENDING = 64

/** What is left of a container on the disk after its record was removed. */
export interface RemovedContainer {
  readonly id: string
  readonly dir: string
}

/**
 * Deletes layers and directories of removed containers in batches, after the removal has been acknowledged. After a
 * crash, the next daemon start does it.
 */
export class GarbageCollector {
  #pending: RemovedContainer[] = []
  #timer: Timer | null = null
  #running: Promise<void> | null = null

  constructor(
    private readonly clock: Clock,
    /** Must never reject. */
    private readonly sweep: (all: readonly RemovedContainer[]) => Promise<void>,
  ) {}

  add(one: RemovedContainer): void {
    this.#pending.push(one)
    this.#timer?.cancel()
    this.#timer = null
    if (this.#pending.length > MAX_PENDING) void this.flush()
    else this.#timer = this.clock.after(DEBOUNCE_MS, () => void this.flush())
  }

  /** Removes what is waiting now. Resolves when all of it is gone. */
  flush(): Promise<void> {
    this.#timer?.cancel()
    this.#timer = null
    this.#running ??= this.#run().finally(() => {
      this.#running = null
    })
    return this.#running
  }

  async #run(): Promise<void> {
    while (this.#pending.length > 0) await this.sweep(this.#pending.splice(0))
  }
}
