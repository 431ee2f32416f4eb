import type { Clock } from '../../common/index.js'
import { DEAD_MS } from './container-table.js'

/**
 * Tracks the addresses of a network that tables still reject (`removedSetCommands`). Most new addresses are not among
 * them, so no table has to change. This is not persisted, since each daemon starts by rewriting its tables.
 */
export class DeadAddresses {
  /** From an address to when it was removed, in ms of the monotonic clock; the oldest first. */
  readonly #diedMs = new Map<string, number>()

  constructor(private readonly clock: Pick<Clock, 'monotonic'>) {}

  /** Notes removed addresses. Returns those of the new ones that tables still refuse. */
  revived(died: readonly string[], revived: readonly string[]): readonly string[] {
    const nowMs = this.clock.monotonic()
    for (const [address, diedMs] of this.#diedMs)
      if (diedMs + DEAD_MS <= nowMs) this.#diedMs.delete(address)
      else break
    for (const address of died) {
      this.#diedMs.delete(address)
      this.#diedMs.set(address, nowMs)
    }
    return revived.filter((address) => this.#diedMs.delete(address))
  }
}
