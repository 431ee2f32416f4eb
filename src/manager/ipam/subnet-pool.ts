import { hash } from 'node:crypto'
import { type Cidr, covers, formatCidr, overlaps, parseCidr, sizeOf } from './cidr.js'

/** The shortest prefix of an automatic ingress subnet. */
const INGRESS_PREFIX_MIN = 18
/** It takes at most a 16th of its pool. */
const INGRESS_SHARE_BITS = 4
/** How many times it is halved if no block of that size is free. */
const INGRESS_HALVINGS = 4
/** Users often choose their own subnets at the end of 10.0.0.0/8, so it is used for the ingress network last. */
const OFTEN_CHOSEN = parseCidr('10.240.0.0/12')!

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
   * pool is the first to be ignored. Null if all pools are used up. `skipFirst`: the first subnet of the first pool is taken
   * last.
   */
  allocate(routes: readonly Cidr[] = [], { skipFirst = false } = {}): string | null {
    const first = skipFirst ? this.#pools.slice(0, 1).map((pool) => ({ ...pool, prefix: this.#bits })) : []
    for (const avoided of this.#fallbacks(routes)) {
      const subnet = this.#allocateAvoiding([...avoided, ...first]) ?? this.#allocateAvoiding(avoided)
      if (subnet !== null) return subnet
    }
    return null
  }

  /**
   * Takes a large subnet from the end of a pool, since every task with a published port needs an address in it. A pool
   * that is too small for that gives one of the usual size.
   */
  allocateIngress(routes: readonly Cidr[] = []): string | null {
    for (const avoided of this.#fallbacks(routes)) {
      const subnet = this.#allocateLarge(avoided) ?? this.#allocateAvoiding(avoided)
      if (subnet !== null) return subnet
    }
    return null
  }

  /** The routes to avoid in each attempt. */
  #fallbacks(routes: readonly Cidr[]): (readonly Cidr[])[] {
    return [routes, routes.filter((r) => !this.#pools.some((pool) => covers(r, pool))), []]
  }

  #allocateLarge(routes: readonly Cidr[]): string | null {
    const avoided = [...this.#used.values(), ...routes]
    for (let halvings = 0; halvings <= INGRESS_HALVINGS; halvings++)
      for (const pool of this.#pools) {
        const prefix = Math.max(INGRESS_PREFIX_MIN, pool.prefix + INGRESS_SHARE_BITS) + halvings
        if (pool.bits !== 32 || prefix >= this.#bits) continue
        const block = lastFreeBlock(pool, prefix, [...avoided, OFTEN_CHOSEN]) ?? lastFreeBlock(pool, prefix, avoided)
        if (block === null) continue
        this.use(formatCidr(block))
        return formatCidr(block)
      }
    return null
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
    const prefix = hash('sha256', seed).slice(0, 10)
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

/** The highest block of the pool with this prefix length that overlaps none of `avoided`. */
function lastFreeBlock(pool: Cidr, prefix: number, avoided: readonly Cidr[]): Cidr | null {
  const size = 1n << BigInt(pool.bits - prefix)
  for (let base = pool.base + sizeOf(pool) - size; base >= pool.base; base -= size) {
    const block: Cidr = { bits: pool.bits, base, prefix }
    const blocking = avoided.find((c) => overlaps(c, block))
    if (blocking === undefined) return block
    if (blocking.base < base) base = blocking.base
  }
  return null
}
