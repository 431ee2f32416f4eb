import { type Clock, type Timer, timerOf } from '../../common/index.js'

interface PendingTimer {
  readonly callback: () => void
  /** In thawed time. */
  readonly dueMs: number
  /** Null while the timers are suspended. */
  running: Timer | null
}

/** The timers of one container. They count only the time in which it is not frozen for a snapshot. */
export class ContainerTimers {
  readonly #pending = new Set<PendingTimer>()
  #suspendedAtMs: number | null = null
  #earlierSuspensionsMs = 0

  constructor(private readonly clock: Pick<Clock, 'monotonic' | 'after'>) {}

  /** For how long the timers have been suspended in total. */
  get suspendedMs(): number {
    return (
      this.#earlierSuspensionsMs + (this.#suspendedAtMs === null ? 0 : this.clock.monotonic() - this.#suspendedAtMs)
    )
  }

  after(ms: number, callback: () => void): Timer {
    const timer: PendingTimer = { callback, dueMs: this.#thawedMs() + ms, running: null }
    this.#pending.add(timer)
    if (this.#suspendedAtMs === null) this.#start(timer, ms)
    return timerOf(() => {
      timer.running?.cancel()
      this.#pending.delete(timer)
    })
  }

  suspend(): void {
    this.#suspendedAtMs ??= this.clock.monotonic()
    for (const timer of this.#pending) {
      timer.running?.cancel()
      timer.running = null
    }
  }

  resume(): void {
    this.#earlierSuspensionsMs = this.suspendedMs
    this.#suspendedAtMs = null
    for (const timer of this.#pending) this.#start(timer, Math.max(0, timer.dueMs - this.#thawedMs()))
  }

  #thawedMs(): number {
    return this.clock.monotonic() - this.suspendedMs
  }

  #start(timer: PendingTimer, ms: number): void {
    timer.running ??= this.clock.after(ms, () => {
      this.#pending.delete(timer)
      timer.callback()
    })
  }
}
