import type { Logger } from '../common/log.js'

/** `longestMs` covers the last one to two periods, so that a scrape each minute misses nothing. In ms. */
const PERIOD_MS = 60_000
/** The least time between two warnings, in ms. */
const WARNING_INTERVAL_MS = 10_000
/** A process lacks CPU time if its timer was late by a tick more often than this within the window. One pause is no such sign. */
const LATE_TIMERS_TOLERATED = 3
const LATE_WINDOW_MS = 30_000
/** How many ticks each further late timer adds to the election timeout. */
const TICKS_PER_LATE_TIMER = 3

/** Measures how late Raft's timer fires, which is how long the event loop was blocked or the process had no CPU. */
export class TimerDelay {
  #firedMs: number | null = null
  #periodMs = 0
  #longestMs = { current: 0, previous: 0 }
  #warnedMs = Number.NEGATIVE_INFINITY
  /** When the timer was late within the window, oldest first. */
  readonly #lateMs: number[] = []

  constructor(
    private readonly options: { readonly tickMs: number; readonly electionTick: number },
    private readonly logger: Logger,
  ) {}

  get longestMs(): number {
    return Math.max(this.#longestMs.current, this.#longestMs.previous)
  }

  /**
   * The ticks that are added to the election timeout while this process lacks CPU time. It would be no better leader, and
   * an election adds to the load. Members with enough CPU time still replace a slow leader as fast as usual.
   */
  get starvationTicks(): number {
    return Math.max(0, this.#lateMs.length - LATE_TIMERS_TOLERATED) * TICKS_PER_LATE_TIMER
  }

  /** @param nowMs of the monotonic clock */
  fired(nowMs: number, extraElectionTicks = 0): void {
    const { tickMs, electionTick } = this.options
    const delayMs = Math.max(0, nowMs - (this.#firedMs ?? nowMs) - tickMs)
    this.#firedMs = nowMs
    if (delayMs >= tickMs) this.#lateMs.push(nowMs)
    while (nowMs - (this.#lateMs[0] ?? nowMs) > LATE_WINDOW_MS) this.#lateMs.shift()
    if (nowMs - this.#periodMs >= PERIOD_MS) {
      this.#periodMs = nowMs
      this.#longestMs = { current: 0, previous: this.#longestMs.current }
    }
    this.#longestMs.current = Math.max(this.#longestMs.current, delayMs)
    if (delayMs < tickMs * (electionTick + extraElectionTicks) || nowMs - this.#warnedMs < WARNING_INTERVAL_MS) return
    this.#warnedMs = nowMs
    this.logger.warn('this manager was unresponsive for longer than the election timeout: check its CPU and memory', {
      ms: Math.round(delayMs),
    })
  }
}
