import { isDeepStrictEqual } from 'node:util'
import type { Delta } from '../protocol.js'

/** A change of one object. `before` is null if it is new, and `after` if it was removed. */
export interface Transition<T> {
  readonly id: string
  readonly before: T | null
  readonly after: T | null
}

/** The objects of one kind. A new list is compared with the old one, so a reconnect yields only what has changed. */
export class ObjectTable<T extends { readonly id: string }> {
  readonly #objects = new Map<string, T>()
  /** While a list is received, the objects that it has not had yet. */
  #unlisted: Set<string> | null = null

  get(id: string): T | undefined {
    return this.#objects.get(id)
  }

  all(): T[] {
    return [...this.#objects.values()]
  }

  beginList(): void {
    this.#unlisted = new Set(this.#objects.keys())
  }

  /** Returns what has really changed. With `endsList`, objects that were not listed are removed too. */
  apply({ upserts, removed }: Delta<T>, endsList: boolean): Transition<T>[] {
    const transitions: Transition<T>[] = []
    for (const after of upserts) {
      const { id } = after
      const before = this.#objects.get(id) ?? null
      this.#unlisted?.delete(id)
      if (isDeepStrictEqual(before, after)) continue
      this.#objects.set(id, after)
      transitions.push({ id, before, after })
    }
    for (const id of endsList ? [...removed, ...(this.#unlisted ?? [])] : removed) {
      const before = this.#objects.get(id)
      if (!before) continue
      this.#objects.delete(id)
      transitions.push({ id, before, after: null })
    }
    if (endsList) this.#unlisted = null
    return transitions
  }
}

/** Undefined if nothing has changed. */
export const deltaOf = <T>(transitions: readonly Transition<T>[]): Delta<T> | undefined =>
  transitions.length === 0
    ? undefined
    : {
        upserts: transitions.flatMap((t) => (t.after ? [t.after] : [])),
        removed: transitions.flatMap((t) => (t.after ? [] : [t.id])),
      }
