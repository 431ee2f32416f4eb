import type { LogLine, LogRequest, Timestamp } from '#proto'
import { compareTimes } from './time-order.js'

/** How far a task's log was read, so that a new subscription neither repeats nor skips lines. */
export class LogCursor {
  /** The time of the last line that was passed on, and how many lines had that time. */
  #time: Timestamp | null = null
  #count = 0
  /** How many lines of that time the new subscription still has to repeat. */
  #repeats = 0

  /** The request that continues after the last line; null if there was none. */
  resume(request: LogRequest): LogRequest | null {
    if (this.#time === null) return null
    this.#repeats = this.#count
    // Nodes compare `since` in milliseconds, so it is rounded down.
    return { ...request, tail: -1, since: { seconds: this.#time.seconds, nanos: 0, clockOffsetMs: 0 } }
  }

  /** Moves past the line. Returns false if it was passed on before. */
  advance(line: LogLine): boolean {
    const order = compareTimes(line.timestamp, this.#time)
    if (this.#repeats > 0 && order <= 0) {
      if (order === 0) this.#repeats--
      return false
    }
    this.#repeats = 0
    this.#count = order === 0 ? this.#count + 1 : 1
    this.#time = line.timestamp
    return true
  }
}
