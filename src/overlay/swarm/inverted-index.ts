/** Finds records of a table by keys such as names and addresses, in the table's order. It is updated incrementally. */
export class InvertedIndex<T> {
  /** From an id to its place in the order. */
  readonly #positions = new Map<string, number>()
  /** From a word to ids. Nearly all words have only one, which is stored without a set. */
  readonly #ids = new Map<string, string | Set<string>>()
  #next = 0

  constructor(
    table: Readonly<Record<string, T>>,
    private readonly keysOf: (record: T) => readonly string[],
  ) {
    for (const [id, record] of Object.entries(table)) this.change(id, undefined, record)
  }

  change(id: string, old: T | undefined, now: T | undefined): void {
    if (old !== undefined) for (const word of this.keysOf(old)) this.#drop(word, id)
    if (now === undefined) this.#positions.delete(id)
    else if (!this.#positions.has(id)) this.#positions.set(id, this.#next++)
    if (now !== undefined) for (const word of this.keysOf(now)) this.#add(word, id)
  }

  find(words: Iterable<string>): string[] {
    const found = new Set<string>()
    for (const word of words) {
      const ids = this.#ids.get(word)
      if (typeof ids === 'string') found.add(ids)
      else for (const id of ids ?? []) found.add(id)
    }
    return [...found].sort((a, b) => this.#positions.get(a)! - this.#positions.get(b)!)
  }

  #add(word: string, id: string): void {
    const ids = this.#ids.get(word)
    if (ids === undefined) this.#ids.set(word, id)
    else if (typeof ids !== 'string') ids.add(id)
    else if (ids !== id) this.#ids.set(word, new Set([ids, id]))
  }

  #drop(word: string, id: string): void {
    const ids = this.#ids.get(word)
    if (ids === id) this.#ids.delete(word)
    else if (typeof ids === 'object' && ids.delete(id) && ids.size === 0) this.#ids.delete(word)
  }
}
