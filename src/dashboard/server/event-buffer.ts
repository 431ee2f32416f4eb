import type { EventView } from '../protocol.js'
import type { NewEvent } from './events.js'
import { LIMITS } from './options.js'

/** The latest events. The starts of tasks have half of the entries, and all other events the other half. */
export class EventBuffer {
  readonly #routine: EventView[] = []
  readonly #others: EventView[] = []
  #sequence = 0

  /** Numbers and keeps the events, or the last of them if they are too many. Returns those that it has kept. */
  add(events: readonly NewEvent[]): EventView[] {
    if (events.length === 0) return []
    const before = this.#sequence
    for (const { isRoutine, ...event } of events) {
      const list = isRoutine ? this.#routine : this.#others
      if (list.push({ sequence: ++this.#sequence, ...event }) > LIMITS.events / 2) list.shift()
    }
    return this.since(before)
  }

  /** Oldest first. */
  since(sequence: number): EventView[] {
    return [...this.#routine, ...this.#others]
      .filter((event) => event.sequence > sequence)
      .sort((a, b) => a.sequence - b.sequence)
  }
}
