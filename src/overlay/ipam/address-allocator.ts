import { forbidden, internal, invalid, unavailable } from '../../common/index.js'
import { isDefaultBridge } from '../bridge-options.js'
import type { IpamPool, NetworkRecord } from '../contract.js'
import { addressOfMac, contains, parseCidr, parseIp } from '../ip.js'
import { AddressPool } from './address-pool.js'
import type { RemoteIpam } from './remote-ipam.js'
import { poolsOf } from './subnet-allocator.js'

/** Docker's names for reserved addresses that endpoints are routed to instead of the bridge's. */
export const GATEWAY_OF_ENDPOINTS = { 4: 'DefaultGatewayIPv4', 6: 'DefaultGatewayIPv6' } as const

/** The address that an endpoint has of one family; everything is empty if the network has none. */
export interface AllocatedAddress {
  readonly ip: string
  readonly prefix: number
  readonly gateway: string
}

/** What address an endpoint wants. */
export interface AddressRequest {
  readonly family: 4 | 6
  readonly endpointId: string
  /** The container's name, for errors. */
  readonly container: string
  readonly wanted: string | undefined
  readonly mac: string
  /** Addresses that are only allocated when `wanted` names them. IPAM plugins decide for themselves. */
  readonly reserved?: readonly string[]
}

const NONE: AllocatedAddress = { ip: '', prefix: 0, gateway: '' }

/** Allocates the addresses of this host's networks, from the built-in pools or from plugins (RemoteIpam). */
export class AddressAllocator {
  readonly #pools = new Map<string, AddressPool[]>()

  constructor(private readonly remote: RemoteIpam) {}

  /** To be called when addresses of the network can be asked for. */
  addNetwork(n: NetworkRecord): void {
    if (n.configOnly || n.ipam.driver !== 'default') return
    const pools = n.ipam.pools.map((p) => {
      const pool = new AddressPool(parseCidr(p.subnet)!, p.range ? parseCidr(p.range) : null)
      for (const taken of [p.gateway!, ...Object.values(p.reserved ?? {})]) pool.allocate(taken)
      return pool
    })
    this.#pools.set(n.id, pools)
  }

  removeNetwork(networkId: string): void {
    this.#pools.delete(networkId)
  }

  /**
   * @throws invalid `addressOutside`, forbidden `addressInUse`, unavailable `noFreeAddress`, or a plugin's own error
   */
  async allocate(n: NetworkRecord, r: AddressRequest): Promise<AllocatedAddress> {
    const pools = poolsOf(n.ipam.pools, r.family)
    const wanted = r.wanted?.split('/')[0] || undefined
    if (n.ipam.driver === 'null' || pools.length === 0) {
      if (wanted !== undefined) throw outside(n, r)
      return NONE
    }
    if (n.ipam.driver !== 'default') return this.#allocateFromPlugin(n, pools, { ...r, wanted })
    return allocatedIn(n, this.#allocateFromPools(n, { ...r, wanted }))
  }

  async #allocateFromPlugin(
    n: NetworkRecord,
    pools: readonly IpamPool[],
    r: AddressRequest,
  ): Promise<AllocatedAddress> {
    const ip = r.wanted === undefined ? null : parseIp(r.wanted)
    const pool = pools.find((p) => r.wanted === undefined || (ip && contains(parseCidr(p.subnet)!, ip)))
    if (!pool) throw outside(n, r)
    const got = await this.remote.requestAddress(n, pool, { id: r.endpointId, wanted: r.wanted, mac: r.mac })
    return { ...got, gateway: pool.gateway ?? '' }
  }

  #allocateFromPools(n: NetworkRecord, r: AddressRequest): string {
    const bits = r.family === 4 ? 32 : 128
    const pools = this.#poolsOf(n.id).filter((p) => p.subnet.bits === bits)
    if (r.wanted !== undefined) {
      for (const pool of pools) {
        const got = pool.allocate(r.wanted)
        if (got.ok) return got.address
        if (got.reason === 'inUse')
          throw forbidden('addressInUse', `Address already in use: ${r.wanted} of network ${n.name}`, {
            network: n.name,
            address: r.wanted,
          })
      }
      throw outside(n, r)
    }
    for (const pool of pools) {
      // On the default network, an IPv6 address contains the MAC address, if the block is large enough for that.
      const byMac =
        r.family === 6 && isDefaultBridge(n) && pool.subnet.prefix <= 80 && r.mac !== ''
          ? pool.allocate(addressOfMac(pool.subnet, r.mac))
          : null
      const got = byMac?.ok ? byMac : pool.allocateNext(r.reserved)
      if (got.ok) return got.address
    }
    const kept = (r.reserved ?? []).filter((a) => pools.some((p) => p.isFree(a)))
    const hint = kept.length > 0 ? ` (stopped containers keep their static addresses, such as ${kept[0]})` : ''
    throw unavailable(
      'noFreeAddress',
      `no available IPv${r.family} addresses on this network's address pools: ${n.name} (${n.id}): remove containers${hint} or make a larger network`,
      { network: n.name },
    )
  }

  /** Marks an address that was found after a restart as allocated. */
  claim(n: NetworkRecord, address: string): void {
    for (const pool of this.#pools.get(n.id) ?? []) pool.allocate(address)
  }

  /** Releases an address of the built-in pools. Those of plugins are released through PendingReleases. */
  release(networkId: string, address: string): void {
    for (const pool of this.#pools.get(networkId) ?? []) pool.release(address)
  }

  #poolsOf(id: string): readonly AddressPool[] {
    const pools = this.#pools.get(id)
    if (!pools) throw internal('noPool', `network ${id} has no address pool`)
    return pools
  }
}

/** Completes an address with the subnet that it belongs to. @throws invalid `addressOutside` */
export function allocatedIn(n: NetworkRecord, address: string): AllocatedAddress {
  const ip = parseIp(address)
  for (const p of n.ipam.pools) {
    const block = parseCidr(p.subnet)
    if (ip && block && contains(block, ip))
      return {
        ip: address,
        prefix: block.prefix,
        gateway: p.reserved?.[GATEWAY_OF_ENDPOINTS[ip.bits === 32 ? 4 : 6]] ?? p.gateway ?? '',
      }
  }
  throw invalid('addressOutside', `address ${address} is in no subnet of network ${n.name}`, {
    network: n.name,
    address,
  })
}

const outside = (n: NetworkRecord, r: AddressRequest): Error =>
  invalid(
    'addressOutside',
    `invalid address ${r.wanted}: It does not belong to any of this network's subnets: address ${r.wanted} of ${r.container} is not in a subnet of network ${n.name}`,
    { network: n.name, address: r.wanted },
  )
