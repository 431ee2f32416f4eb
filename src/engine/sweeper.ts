import type { Clock, Timer } from '../common/index.js'

/** Collection is debounced by this time, in ms, so that it does not slow down a series of short-lived containers. */
const QUIET_MS = 100
/** With this many containers waiting, it does not wait any longer. */
const WAITING_MAX = 64

/** What is left of a container on the disk after its record was removed. */
export interface Removed {
  readonly id: string
  readonly dir: string
}

/**
 * Deletes layers and directories of removed containers in batches, after the removal has been acknowledged. After a
 * crash, the next daemon start does it.
 */
export class Sweeper {
  #waiting: Removed[] = []
  #timer: Timer | null = null
  #running: Promise<void> | null = null

  constructor(
    private readonly clock: Clock,
    /** Must never reject. */
    private readonly sweep: (all: readonly Removed[]) => Promise<void>,
  ) {}

  add(one: Removed): void {
    this.#waiting.push(one)
    this.#timer?.cancel()
    this.#timer = null
    if (this.#waiting.length > WAITING_MAX) void this.idle()
    else this.#timer = this.clock.after(QUIET_MS, () => void this.idle())
  }

  /** Removes what is waiting now. Resolves when all of it is gone. */
  idle(): Promise<void> {
    this.#timer?.cancel()
    this.#timer = null
    this.#running ??= this.#run().finally(() => {
      this.#running = null
    })
    return this.#running
  }

  async #run(): Promise<void> {
    while (this.#waiting.length > 0) await this.sweep(this.#waiting.splice(0))
  }
}
