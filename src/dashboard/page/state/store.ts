import { useLayoutEffect, useState } from 'preact/hooks'

/** A value that components follow with `useStore`. */
export class Store<T> {
  readonly #listeners = new Set<() => void>()

  constructor(private current: T) {}

  get value(): T {
    return this.current
  }

  set(value: T): void {
    if (value === this.current) return
    this.current = value
    for (const listener of this.#listeners) listener()
  }

  /** Returns the function that unsubscribes. */
  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }
}

/** The store's value. The component is rendered again when it changes. */
export function useStore<T>(store: Store<T>): T {
  const [, setValue] = useState(store.value)
  useLayoutEffect(() => {
    setValue(store.value)
    return store.subscribe(() => setValue(store.value))
  }, [store])
  return store.value
}
