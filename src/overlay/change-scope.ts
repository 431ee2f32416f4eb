/** The names and addresses that a network update may affect, so that it can be applied incrementally. */
export interface ChangeScope {
  /** In lower case. */
  readonly names: ReadonlySet<string>
  /** Addresses of endpoints, and virtual ones. */
  readonly addresses: ReadonlySet<string>
}

export const changeScope = (names: readonly string[], addresses: readonly string[]): ChangeScope => ({
  names: new Set(names.map((n) => n.toLowerCase())),
  addresses: new Set(addresses.filter((a) => a !== '')),
})

/** Both changes together; null for everything. */
export const mergeScopes = (a: ChangeScope | null, b: ChangeScope | null): ChangeScope | null =>
  a && b && { names: new Set([...a.names, ...b.names]), addresses: new Set([...a.addresses, ...b.addresses]) }
