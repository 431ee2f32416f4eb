/** The objects whose changes one session needs, by key. */
export interface Subscriptions {
  add(key: string): void
  delete(key: string): void
}

/** For state that is used without a session. */
export const NO_SUBSCRIPTIONS: Subscriptions = { add() {}, delete() {} }

/** The key of an object in a SubscriptionIndex. */
export const subscriptionKey = (kind: 'secret' | 'config' | 'volume' | 'network', id: string): string => `${kind} ${id}`

/** Finds the sessions that need an object, so that a commit costs nothing for the other sessions. */
export class SubscriptionIndex<Subscriber> {
  readonly #subscribers = new Map<string, Set<Subscriber>>()
  readonly #keys = new Map<Subscriber, Set<string>>()

  subscribersOf(key: string): Iterable<Subscriber> {
    return this.#subscribers.get(key) ?? []
  }

  /** The result does nothing after `remove`. */
  add(subscriber: Subscriber): Subscriptions {
    const keys = new Set<string>()
    this.#keys.set(subscriber, keys)
    return {
      add: (key) => {
        if (!this.#keys.has(subscriber)) return
        keys.add(key)
        this.#subscribers.getOrInsertComputed(key, () => new Set<Subscriber>()).add(subscriber)
      },
      delete: (key) => {
        if (keys.delete(key)) this.#unsubscribe(key, subscriber)
      },
    }
  }

  remove(subscriber: Subscriber): void {
    for (const key of this.#keys.get(subscriber) ?? []) this.#unsubscribe(key, subscriber)
    this.#keys.delete(subscriber)
  }

  #unsubscribe(key: string, subscriber: Subscriber): void {
    const subscribers = this.#subscribers.get(key)
    if (subscribers?.delete(subscriber) && subscribers.size === 0) this.#subscribers.delete(key)
  }
}
