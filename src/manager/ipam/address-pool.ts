import type { IPAMConfig } from '#proto'
import { invalid } from '../../common/index.js'
import { type Cidr, formatIp, parseCidr, parseIp, sizeOf } from './cidr.js'

/** Addresses above this offset in a subnet are never allocated: only IPv6 subnets are that large. */
const OFFSET_MAX = 0xffff_ffff

/**
 * The addresses of one subnet and their owners. Allocation is serial, so that a released address is reused as late as
 * possible: a node that is cut off or frozen still sends the former owner's requests to it.
 */
export class AddressPool {
  readonly subnet: Cidr
  readonly gateway: string
  readonly #owners = new Map<number, string>()
  readonly #lowest: number
  readonly #highest: number
  readonly #excluded = new Set<number>()
  #next: number

  /** `config`: as allocated, with subnet and gateway. @throws invalid `badSubnet` */
  constructor(config: IPAMConfig) {
    const subnet = parseCidr(config.subnet)
    if (subnet === null)
      throw invalid('badSubnet', `"${config.subnet}" is not a valid subnet: use CIDR notation such as 10.1.0.0/24`)
    this.subnet = subnet
    const size = Number(sizeOf(subnet) < BigInt(OFFSET_MAX) ? sizeOf(subnet) : BigInt(OFFSET_MAX))
    const range = config.range === '' ? null : parseCidr(config.range)
    const from = range === null ? 0 : Number(range.base - subnet.base)
    const to = range === null ? size - 1 : from + Math.min(Number(sizeOf(range)), size) - 1
    // The subnet's own address and, in IPv4, its broadcast address belong to nobody; /31 and /32 have neither.
    const hasEdges = size > 2
    this.#lowest = Math.max(from, hasEdges ? 1 : 0)
    this.#highest = Math.min(to, subnet.bits === 32 && hasEdges ? size - 2 : size - 1)
    this.gateway = config.gateway === '' ? this.#format(hasEdges ? 1 : 0) : config.gateway
    for (const text of [this.gateway, ...Object.values(config.reserved)]) {
      const offset = this.#offsetOf(text)
      if (offset !== null) this.#excluded.add(offset)
    }
    this.#next = this.#lowest
  }

  /** How many addresses can be allocated, and how many are. */
  get usage(): { readonly used: number; readonly total: number } {
    let excluded = 0
    for (const offset of this.#excluded) if (offset >= this.#lowest && offset <= this.#highest) excluded++
    // A reserved address can be a service's virtual IP.
    let used = this.#owners.size
    for (const offset of this.#excluded) if (this.#owners.has(offset)) used--
    return { used, total: Math.max(0, this.#highest - this.#lowest + 1 - excluded) }
  }

  /** The next free address as a CIDR; null when the pool is exhausted. */
  allocate(owner: string): string | null {
    const { used, total } = this.usage
    if (used >= total) return null
    const span = this.#highest - this.#lowest + 1
    for (let i = 0; i < span; i++) {
      const offset = this.#next
      this.#next = offset >= this.#highest ? this.#lowest : offset + 1
      if (this.#owners.has(offset) || this.#excluded.has(offset)) continue
      this.#owners.set(offset, owner)
      return this.#cidr(offset)
    }
    return null
  }

  /** The address from which the next allocation searches. */
  get next(): string {
    return this.#format(this.#next)
  }

  /** Lets the next allocation search from `distance` after this address. One outside of the pool's range is ignored. */
  seek(address: string, distance: 0 | 1): void {
    const offset = this.#offsetOf(address.split('/')[0]!)
    if (offset === null || offset < this.#lowest || offset > this.#highest) return
    this.#next = offset + distance > this.#highest ? this.#lowest : offset + distance
  }

  /**
   * Takes exactly this address (with or without a prefix length). False if another owner has it, or if it is not of
   * this subnet.
   */
  claim(address: string, owner: string): boolean {
    const offset = this.#offsetOf(address.split('/')[0]!)
    if (offset === null) return false
    const present = this.#owners.get(offset)
    if (present !== undefined && present !== owner) return false
    this.#owners.set(offset, owner)
    return true
  }

  /** Whether the address is the gateway's, or one that the user keeps for something else. */
  isReserved(address: string): boolean {
    const offset = this.#offsetOf(address.split('/')[0]!)
    return offset !== null && this.#excluded.has(offset)
  }

  /** Who has the address; null if it is free or not of this subnet. */
  ownerOf(address: string): string | null {
    const offset = this.#offsetOf(address.split('/')[0]!)
    return offset === null ? null : (this.#owners.get(offset) ?? null)
  }

  /** Frees the address if this owner has it. Idempotent. Returns whether it did. */
  release(address: string, owner: string): boolean {
    const offset = this.#offsetOf(address.split('/')[0]!)
    if (offset === null || this.#owners.get(offset) !== owner) return false
    this.#owners.delete(offset)
    return true
  }

  contains(address: string): boolean {
    return this.#offsetOf(address.split('/')[0]!) !== null
  }

  #offsetOf(address: string): number | null {
    const parsed = parseIp(address)
    if (parsed === null || parsed.bits !== this.subnet.bits) return null
    const offset = parsed.value - this.subnet.base
    return offset < 0n || offset >= sizeOf(this.subnet) || offset > BigInt(OFFSET_MAX) ? null : Number(offset)
  }

  #format(offset: number): string {
    return formatIp({ bits: this.subnet.bits, value: this.subnet.base + BigInt(offset) })
  }

  #cidr(offset: number): string {
    return `${this.#format(offset)}/${this.subnet.prefix}`
  }
}
