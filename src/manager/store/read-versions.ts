import type { Version } from '#proto'
import { equal } from '../objects/equal.js'
import type { Specified, StoreEvent, Tables } from '../objects/store-contract.js'

interface Versioned {
  readonly id: string
  readonly meta: { readonly version: Version | null } | null
  readonly spec: unknown
  /** Of services only. It differs after each update, even after one that changed nothing. */
  readonly specVersion?: unknown
}

const indexOf = (object: Versioned): number => object.meta?.version?.index ?? 0
const hasSameSpecification = (a: Versioned, b: Versioned): boolean =>
  equal(a.spec, b.spec) && equal(a.specVersion, b.specVersion)

/**
 * Tracks which versions still have the current spec. Clients update with the version that they read, and managers write
 * status to the same objects all the time. That alone must not make an update fail.
 */
export class ReadVersions {
  /**
   * By id: the first version with the present specification. If it is missing, the present version is the first, or the
   * only one known.
   */
  readonly #since = new Map<string, number>()

  /** To be called with everything that is applied, in order. */
  record(events: readonly StoreEvent[]): void {
    for (const { kind, action, object, old } of events) {
      if (kind !== 'cluster' && kind !== 'node' && kind !== 'service') continue
      const [now, before] = [object as Versioned, old as Versioned | null]
      if (action !== 'update' || before === null || !hasSameSpecification(before, now)) this.#since.delete(now.id)
      else if (!this.#since.has(now.id)) this.#since.set(now.id, indexOf(before))
    }
  }

  clear(): void {
    this.#since.clear()
  }

  /** Whether `staged`, which is `applied` and what is in flight, has the specification that version `read` showed. */
  isCurrent(read: Version | null, applied: Tables[Specified] | null, staged: Tables[Specified]): boolean {
    if (!read || !applied || !hasSameSpecification(applied, staged)) return false
    const last = indexOf(applied)
    return read.index <= last && read.index >= (this.#since.get(applied.id) ?? last)
  }
}
