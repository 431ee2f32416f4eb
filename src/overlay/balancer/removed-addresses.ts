import type { Clock } from '../../common/index.js'
import { REMOVED_TTL_MS } from './container-table.js'

/**
 * Tracks the addresses of a network that tables still reject (`removedSetCommands`). Most new addresses are not among
 * them, so no table has to change. This is not persisted, since each daemon starts by rewriting its tables.
 */
export class RemovedAddresses {
  /** From an address to when it was removed, in ms of the monotonic clock; the oldest first. */
  readonly #removedAtMs = new Map<string, number>()

  constructor(private readonly clock: Pick<Clock, 'monotonic'>) {}

  /** Notes removed addresses. Returns those of the new ones that tables still refuse. */
  revived(removed: readonly string[], revived: readonly string[]): readonly string[] {
    const nowMs = this.clock.monotonic()
    for (const [address, removedAtMs] of this.#removedAtMs)
      if (removedAtMs + REMOVED_TTL_MS <= nowMs) this.#removedAtMs.delete(address)
      else break
    for (const address of removed) {
      this.#removedAtMs.delete(address)
      this.#removedAtMs.set(address, nowMs)
    }
    return revived.filter((address) => this.#removedAtMs.delete(address))
  }
}
