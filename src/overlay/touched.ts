/** The names and addresses that a network update may affect, so that it can be applied incrementally. */
export interface Touched {
  /** In lower case. */
  readonly names: ReadonlySet<string>
  /** Addresses of endpoints, and virtual ones. */
  readonly addresses: ReadonlySet<string>
}

export const touched = (names: readonly string[], addresses: readonly string[]): Touched => ({
  names: new Set(names.map((n) => n.toLowerCase())),
  addresses: new Set(addresses.filter((a) => a !== '')),
})

/** Both changes together; null for everything. */
export const bothTouched = (a: Touched | null, b: Touched | null): Touched | null =>
  a && b && { names: new Set([...a.names, ...b.names]), addresses: new Set([...a.addresses, ...b.addresses]) }
