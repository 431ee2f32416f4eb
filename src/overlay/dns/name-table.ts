import type { ChangeScope } from '../change-scope.js'

/** The names of one network, in lower case. */
export interface NameTable {
  readonly network: string
  readonly addresses: ReadonlyMap<string, readonly string[]>
  /** From an address to the name in its PTR record. */
  readonly names: ReadonlyMap<string, string>
}

/**
 * The names, and each also as NAME@STACK. The resolver tries that form first for the containers of the stack, so that
 * two stacks can use the same name on a shared network.
 */
export const withStackNames = (names: readonly string[], stack: string | undefined): readonly string[] =>
  stack ? [...names, ...names.map((name) => `${name}@${stack}`)] : names

/** Builds a NameTable. With `only`, just the records of these names and these addresses' PTRs. */
export class NameTableBuilder {
  readonly #addresses = new Map<string, string[]>()
  readonly #names = new Map<string, string>()

  constructor(
    private readonly network: string,
    private readonly only: ChangeScope | null = null,
  ) {}

  /** Names in lower case and addresses by which everything wanted can be found; null if everything is wanted. */
  get words(): readonly string[] | null {
    return this.only && [...this.only.names, ...this.only.addresses]
  }

  /** Whether the table is to have any of these. What is not wanted need not be added. */
  wants(names: readonly string[], addresses: readonly string[]): boolean {
    const { only } = this
    return !only || names.some((n) => only.names.has(n.toLowerCase())) || addresses.some((a) => only.addresses.has(a))
  }

  /** Adds an address to a name. A name can have several. */
  add(name: string, address: string): void {
    const key = name.toLowerCase()
    if (this.only && !this.only.names.has(key)) return
    const list = this.#addresses.get(key)
    if (!list) this.#addresses.set(key, [address])
    else if (!list.includes(address)) list.push(address)
  }

  /** Makes a name known that has no address at the moment, so that no other server is asked about it. */
  declare(name: string): void {
    const key = name.toLowerCase()
    if (!this.#addresses.has(key) && (!this.only || this.only.names.has(key))) this.#addresses.set(key, [])
  }

  /** The names so far, in lower case. */
  defined(): ReadonlySet<string> {
    return new Set(this.#addresses.keys())
  }

  /** Gives an address its name. Only the first one counts. */
  reverse(address: string, name: string): void {
    if (!this.#names.has(address) && (!this.only || this.only.addresses.has(address)))
      this.#names.set(address, name.toLowerCase())
  }

  build(): NameTable {
    return { network: this.network, addresses: this.#addresses, names: this.#names }
  }
}
