import { type Cidr, contains, formatCidr, formatIp, lastOf, parseCidr, parseIp, sizeOf } from '../ip.js'

/** The allocated address, or why allocation failed. */
export type Allocation =
  | { readonly ok: true; readonly address: string }
  | { readonly ok: false; readonly reason: 'exhausted' | 'outside' | 'inUse' }

/**
 * Allocates the addresses of one subnet of this host. Like dockerd, it takes the lowest free one, whereas the managers'
 * pool (manager/ipam) reuses an address as late as possible. After a restart, it is filled from the endpoints' records.
 */
export class AddressPool {
  readonly subnet: Cidr
  readonly #range: Cidr
  readonly #taken = new Set<bigint>()
  /** No address of the range below this one is free, so a full pool is not searched from its start each time. */
  #lowest: bigint

  /** `range`: the part of the subnet that addresses are chosen from. Addresses that are asked for may be outside it. */
  constructor(subnet: Cidr, range: Cidr | null) {
    this.subnet = subnet
    this.#range = range ?? subnet
    this.#lowest = this.#range.base
    if (subnet.bits - subnet.prefix < 2) return
    // In IPv6, the first address is the routers' anycast address (RFC 4291, 2.6.1), and there is no broadcast address.
    this.#taken.add(subnet.base)
    if (subnet.bits === 32) this.#taken.add(lastOf(subnet))
  }

  /** Allocates the requested address, or the lowest free one of the range. */
  allocate(wanted?: string): Allocation {
    if (wanted === undefined) return this.allocateNext()
    const ip = parseIp(wanted)
    if (ip === null || !contains(this.subnet, ip)) return { ok: false, reason: 'outside' }
    if (this.#taken.has(ip.value)) return { ok: false, reason: 'inUse' }
    this.#taken.add(ip.value)
    return { ok: true, address: formatIp(ip) }
  }

  /** Allocates the lowest free address of the range that is not among `reserved`. */
  allocateNext(reserved: readonly string[] = []): Allocation {
    const skipped = new Set(reserved.map(parseIp).flatMap((ip) => (ip && contains(this.subnet, ip) ? [ip.value] : [])))
    const last = lastOf(this.#range)
    while (this.#lowest <= last && this.#taken.has(this.#lowest)) this.#lowest++
    for (let n = this.#lowest; n <= last; n++) {
      if (this.#taken.has(n) || skipped.has(n)) continue
      this.#taken.add(n)
      return { ok: true, address: formatIp({ bits: this.subnet.bits, value: n }) }
    }
    return { ok: false, reason: 'exhausted' }
  }

  /** Whether the address is in the range and not allocated. */
  isFree(address: string): boolean {
    const ip = parseIp(address)
    return ip !== null && contains(this.#range, ip) && !this.#taken.has(ip.value)
  }

  release(address: string): void {
    const ip = parseIp(address)
    if (ip === null || !this.#taken.delete(ip.value)) return
    if (contains(this.#range, ip) && ip.value < this.#lowest) this.#lowest = ip.value
  }
}

/**
 * The first block of the pools that overlaps none of `used`. `pools`: blocks that are cut into pieces with the prefix
 * length `size`, tried in order. Null if all are used.
 */
export function chooseSubnet(
  pools: readonly { readonly base: string; readonly size: number }[],
  used: readonly Cidr[],
): string | null {
  for (const pool of pools) {
    const block = parseCidr(pool.base)
    if (!block) continue
    const step = sizeOf({ bits: block.bits, prefix: pool.size })
    let base = block.base
    while (base <= lastOf(block)) {
      const candidate: Cidr = { bits: block.bits, base, prefix: pool.size }
      const hit = used.find((u) => u.bits === block.bits && u.base <= lastOf(candidate) && lastOf(u) >= base)
      if (!hit) return formatCidr(candidate)
      // This skips the whole block that is in the way, so that a /8 that is cut into /30 is not searched piece by
      // piece.
      base += step * ((lastOf(hit) + 1n - base + step - 1n) / step || 1n)
    }
  }
  return null
}
