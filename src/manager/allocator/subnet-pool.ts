import { createHash } from 'node:crypto'
import { type Cidr, covers, formatCidr, overlaps, parseCidr, sizeOf } from './cidr.js'

/** Allocates subnets of one size from the cluster's default address pools. */
export class SubnetPool {
  #pools: readonly Cidr[] = []
  #bits = 24
  readonly #used = new Map<string, Cidr>()
  /**
   * How many small used subnets lie in each block of the pools, by its first address: one lookup shows if it is free.
   */
  readonly #usedBlocks = new Map<bigint, number>()

  configure(pools: readonly string[], subnetBits: number): void {
    this.#pools = pools.map(parseCidr).filter((c): c is Cidr => c !== null)
    this.#bits = subnetBits
    this.#usedBlocks.clear()
    for (const cidr of this.#used.values()) this.#mark(cidr, 1)
  }

  /**
   * Takes the lowest subnet that overlaps nothing in use, and if possible none of the hosts' `routes`. A route to a whole
   * pool is the first to be ignored. Null if all pools are used up.
   */
  allocate(routes: readonly Cidr[] = []): string | null {
    const partial = routes.filter((r) => !this.#pools.some((pool) => covers(r, pool)))
    return this.#allocateAvoiding(routes) ?? this.#allocateAvoiding(partial) ?? this.#allocateAvoiding([])
  }

  #allocateAvoiding(routes: readonly Cidr[]): string | null {
    const avoided = [...[...this.#used.values()].filter((c) => c.prefix < this.#bits), ...routes]
    for (const pool of this.#pools) {
      if (pool.prefix > this.#bits) continue
      const step = 1n << BigInt(pool.bits - this.#bits)
      const end = pool.base + sizeOf(pool)
      for (let first = pool.base; first < end; first += step) {
        if (this.#usedBlocks.has(first)) continue
        const block: Cidr = { bits: pool.bits, base: first, prefix: this.#bits }
        const blocking = avoided.find((c) => overlaps(c, block))
        if (blocking !== undefined) {
          const after = blocking.base + sizeOf(blocking)
          first = after - step > first ? after - step : first
          continue
        }
        this.use(formatCidr(block))
        return formatCidr(block)
      }
    }
    return null
  }

  /**
   * For clusters without a default pool of IPv6: a /64 of a unique local /48 (RFC 4193) that is derived from the
   * cluster's id. Null if all are in use.
   */
  allocateUniqueLocal(seed: string): string | null {
    const prefix = createHash('sha256').update(seed).digest('hex').slice(0, 10)
    const block = BigInt(`0xfd${prefix}`) << 80n
    for (let i = 0n; i < 65_536n; i++) {
      const subnet = formatCidr({ bits: 128, base: block | (i << 64n), prefix: 64 })
      if (!this.isFree(subnet)) continue
      this.use(subnet)
      return subnet
    }
    return null
  }

  /** Marks a subnet as used that the user chose or that the store has. Idempotent. */
  use(subnet: string): void {
    const cidr = parseCidr(subnet)
    if (cidr === null || this.#used.has(formatCidr(cidr))) return
    this.#used.set(formatCidr(cidr), cidr)
    this.#mark(cidr, 1)
  }

  release(subnet: string): void {
    const cidr = parseCidr(subnet)
    if (cidr !== null && this.#used.delete(formatCidr(cidr))) this.#mark(cidr, -1)
  }

  isFree(subnet: string): boolean {
    const cidr = parseCidr(subnet)
    return cidr !== null && ![...this.#used.values()].some((used) => overlaps(used, cidr))
  }

  #mark(cidr: Cidr, by: 1 | -1): void {
    if (cidr.prefix < this.#bits) return
    const host = BigInt(cidr.bits - this.#bits)
    const first = (cidr.base >> host) << host
    const count = (this.#usedBlocks.get(first) ?? 0) + by
    if (count > 0) this.#usedBlocks.set(first, count)
    else this.#usedBlocks.delete(first)
  }
}
