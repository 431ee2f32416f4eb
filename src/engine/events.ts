import { BoundedQueue, type Clock, Emitter } from '../common/index.js'
import type { EngineEvent } from './api-types.js'
import type { EventService } from './contract.js'

/** How many events are kept for `since`. dockerd keeps as many. Those of health checks have as many again. */
const MAX_BUFFERED_EVENTS = 256
/** How many events a reader may fall behind before its stream is ended. */
const READER_LIMIT = 16_384

/** Publishes events in order, each with a later time than the one before. */
export class EventHub implements EventService {
  readonly #buffer: EngineEvent[] = []
  readonly #healthCheckBuffer: EngineEvent[] = []
  readonly #emitter = new Emitter<EngineEvent>()
  /** The daemon's own listeners, which do not count as readers. */
  readonly #listeners = new Emitter<EngineEvent>()
  #lastMs = 0
  /** The wall-clock time at monotonic zero. The monotonic clock supplies sub-millisecond precision. */
  readonly #originMs: number

  constructor(private readonly clock: Clock) {
    this.#originMs = clock.now() - clock.monotonic()
  }

  get readers(): number {
    return this.#emitter.size
  }

  publish(event: Omit<EngineEvent, 'timeMs'>): void {
    const wall = this.clock.now()
    const fine = this.#originMs + this.clock.monotonic()
    // If the wall clock was stepped since, use it, with millisecond resolution.
    const now = Math.abs(fine - wall) < 2 ? fine : wall
    this.#lastMs = Math.max(now, this.#lastMs + 0.001)
    const stamped = { ...event, timeMs: this.#lastMs }
    const buffer = event.isHealthCheck ? this.#healthCheckBuffer : this.#buffer
    if (buffer.push(stamped) > MAX_BUFFERED_EVENTS) buffer.shift()
    this.#emitter.emit(stamped)
    this.#listeners.emit(stamped)
  }

  listen(listener: (event: EngineEvent) => void): () => void {
    return this.#listeners.on(listener)
  }

  async *subscribe(options: {
    readonly sinceMs: number | null
    readonly untilMs: number | null
    readonly signal: AbortSignal
  }): AsyncGenerator<EngineEvent> {
    const { sinceMs, untilMs, signal } = options
    const queue = new BoundedQueue<EngineEvent>(READER_LIMIT)
    // As in dockerd, `until` without `since` also returns past events.
    const buffered = sinceMs === null && untilMs === null ? [] : [...this.#buffer, ...this.#healthCheckBuffer]
    const past = buffered.filter((e) => e.timeMs >= (sinceMs ?? 0)).sort((a, b) => a.timeMs - b.timeMs)
    const off = this.#emitter.on((event) => queue.push(event))
    const end = (): void => queue.close()
    signal.addEventListener('abort', end, { once: true })
    const timer = untilMs === null ? null : this.clock.after(Math.max(0, untilMs - this.clock.now()), end)
    if (signal.aborted) end()
    try {
      for (const event of past) if (untilMs === null || event.timeMs <= untilMs) yield event
      for await (const event of queue) if (untilMs === null || event.timeMs <= untilMs) yield event
    } finally {
      off()
      timer?.cancel()
      signal.removeEventListener('abort', end)
    }
  }
}
