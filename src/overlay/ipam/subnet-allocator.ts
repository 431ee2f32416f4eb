import { hash } from 'node:crypto'
import { forbidden, invalid, unavailable } from '../../common/index.js'
import { BRIDGE_OPTION, egressBridge } from '../bridge-options.js'
import type { OverlayContext } from '../context.js'
import type { IpamPool, LocalNetworkSpec, NetworkRecord } from '../contract.js'
import {
  addressAt,
  type Cidr,
  contains,
  formatCidr,
  formatIp,
  isIpv4,
  isV6,
  overlaps,
  parseCidr,
  parseIp,
} from '../ip.js'
import { chooseSubnet } from './address-pool.js'

/** The subnet of the link between a host and its sandbox of the routing mesh. No network may have this block. */
export const MESH_LINK = '169.254.254.0/30'

type Family = 4 | 6

/** Allocates the subnets of this host's networks: validates given ones, or picks free ones from the address pools. */
export class SubnetAllocator {
  /**
   * `inUse`: networks that exist, or are being made or removed; `clusterSubnets`: the blocks of the cluster's networks.
   */
  constructor(
    private readonly ctx: OverlayContext,
    private readonly inUse: () => readonly NetworkRecord[],
    private readonly clusterSubnets: () => readonly string[],
  ) {}

  /** The network's pools with their subnets and gateways, those of IPv4 first. */
  async plan(spec: LocalNetworkSpec): Promise<IpamPool[]> {
    const pools = [
      ...(spec.isIpv4Disabled ? [] : await this.#family(spec, 4)),
      ...(spec.ipv6 ? await this.#family(spec, 6) : []),
    ]
    this.checkOverlap(spec, pools)
    return pools
  }

  async #family(spec: LocalNetworkSpec, family: Family): Promise<IpamPool[]> {
    const given = poolsOf(spec.ipam.pools, family)
    if (given.length > 0) return given.map((p) => completePool(spec.name, p))
    const block =
      family === 4
        ? await this.#freeBlock(spec.name, spec.options[BRIDGE_OPTION.name])
        : { subnet: await this.findFree(spec.name, 6) }
    return [completePool(spec.name, { isAutomatic: true, ...block })]
  }

  /**
   * @throws if pools overlap each other or those of another network. `id`: that of the network itself, if it exists
   * already
   */
  checkOverlap(spec: LocalNetworkSpec, pools: readonly IpamPool[], id = ''): void {
    const others = this.inUse().flatMap((n) =>
      n.id !== id && reservesSubnets(n) ? n.ipam.pools.map((p) => ({ ...p, of: n.name })) : [],
    )
    pools.forEach((pool, i) => {
      const block = parseCidr(pool.subnet)!
      const own = pools.slice(0, i).map((p) => ({ ...p, of: spec.name }))
      const hit = [...own, ...others].find((p) => overlaps(block, parseCidr(p.subnet)!))
      if (hit)
        throw forbidden(
          'subnetOverlap',
          `Pool overlaps with other one on this address space: subnet ${pool.subnet} of network ${spec.name} overlaps ${hit.subnet} of network ${hit.of}: choose another`,
          { subnet: pool.subnet, network: hit.of },
        )
    })
  }

  /** The subnet that a bridge of ours already has, from another data root; otherwise a free one. */
  async #freeBlock(network: string, bridge = ''): Promise<Pick<IpamPool, 'subnet' | 'gateway'>> {
    const left =
      bridge === egressBridge(this.ctx.options.instance)
        ? (await this.ctx.native.netAddresses(null)).find((a) => a.dev === bridge && isIpv4(a.address))
        : undefined
    const block = left ? parseCidr(`${left.address}/${left.prefix}`) : null
    if (!left || !block || this.inUse().some((n) => n.ipam.pools.some((p) => overlaps(block, parseCidr(p.subnet)!))))
      return { subnet: await this.findFree(network, 4) }
    return { subnet: formatCidr(block), gateway: left.address }
  }

  /** Whether the subnet overlaps no network, and nothing that the host routes. */
  async isFree(subnet: string): Promise<boolean> {
    const block = parseCidr(subnet)!
    return !(await this.#used()).some((c) => overlaps(c, block))
  }

  async #used(): Promise<Cidr[]> {
    const used: Cidr[] = []
    const add = (text: string): void => {
      const c = parseCidr(text)
      if (c && c.prefix > 0) used.push(c)
    }
    add(MESH_LINK)
    for (const n of this.inUse()) for (const p of n.ipam.pools) add(p.subnet)
    for (const s of this.clusterSubnets()) add(s)
    // A subnet that the host already reaches would be cut off by a network with the same one.
    for (const r of await this.ctx.native.netRoutes(null)) add(r.to)
    for (const a of await this.ctx.native.netAddresses(null)) add(`${a.address}/${a.prefix}`)
    return used
  }

  async findFree(network: string, family: Family): Promise<string> {
    const { defaultAddressPools, uniqueLocalSeed } = this.ctx.options
    const used = await this.#used()
    const pools = defaultAddressPools.filter((p) => isV6(p.base) === (family === 6))
    const subnet = chooseSubnet(
      family === 6 && pools.length === 0 ? [{ base: uniqueLocalBlock(uniqueLocalSeed), size: 64 }] : pools,
      used,
    )
    if (!subnet)
      throw unavailable(
        'noFreeSubnet',
        `could not find an available, non-overlapping IPv${family} address pool among the defaults to assign to the network: no free subnet for network ${network}: all blocks of default-address-pool are in use; remove networks, add pools, or give --subnet`,
        { network },
      )
    return subnet
  }
}

/** The pools of one family. */
export const poolsOf = (pools: readonly IpamPool[], family: Family): IpamPool[] =>
  pools.filter((p) => isV6(p.subnet) === (family === 6))

/**
 * The network's pools with this subnet in place of the one that it contains. Gateway and reserved addresses stay. Pure.
 * @throws invalid `ipam`
 */
export function expandPools(n: NetworkRecord, subnet: string): IpamPool[] {
  const block = parseCidr(subnet)
  if (!block) throw invalid('ipam', `invalid network config: invalid subnet ${subnet}: invalid CIDR block notation`)
  const at = n.ipam.pools.findIndex((p) => {
    const own = parseCidr(p.subnet)!
    return own.prefix >= block.prefix && overlaps(own, block)
  })
  if (at < 0) {
    const has = n.ipam.pools.map((p) => p.subnet).join(', ')
    throw invalid(
      'ipam',
      `subnet ${subnet} does not contain that of network ${n.name} (${has}), whose addresses are in use`,
    )
  }
  return n.ipam.pools.map((p, i) => {
    const { range: _, ...rest } = p
    return i === at ? { ...rest, subnet: formatCidr(block) } : p
  })
}

/**
 * Whether other networks have to avoid the network's blocks. Config-only networks use no addresses, and the block of
 * the null IPAM driver is everything.
 */
const reservesSubnets = (n: NetworkRecord): boolean => !n.configOnly && n.ipam.driver !== 'null'

/** The block fdXX:XXXX:XXXX::/48 (RFC 4193) of this seed. It is always the same. */
function uniqueLocalBlock(seed: string): string {
  const hex = hash('sha256', seed).slice(0, 10)
  return `${formatIp({ bits: 128, value: BigInt(`0xfd${hex}`) << 80n })}/48`
}

/** The pool with its block in normal form and a gateway. @throws what is wrong with it */
export function completePool(network: string, given: IpamPool): IpamPool {
  const bad = (field: string, value: string, wanted: string) =>
    invalid('ipam', `network ${network}: ${field} ${value} is not ${wanted}`, { [field]: value })
  const block = parseCidr(given.subnet)
  if (!block) throw bad('subnet', given.subnet, 'a CIDR such as 172.20.0.0/16')
  if (block.prefix === block.bits) throw bad('subnet', given.subnet, `large enough: /${block.bits - 1} or wider`)
  const inside = (text: string): boolean => {
    const ip = parseIp(text)
    return ip !== null && contains(block, ip)
  }
  const range = given.range ? parseCidr(given.range) : null
  if (given.range && (!range || !overlaps(block, range) || range.prefix < block.prefix))
    throw bad('ip-range', given.range, `inside ${given.subnet}`)
  const gateway = given.gateway || addressAt(range ?? block, block.bits - block.prefix === 1 ? 0 : 1)
  if (!inside(gateway)) throw bad('gateway', gateway, `inside ${given.subnet}`)
  for (const [name, ip] of Object.entries(given.reserved ?? {}))
    if (!inside(ip)) throw bad(`aux-address ${name}`, ip, `inside ${given.subnet}`)
  return { ...given, subnet: formatCidr(block), gateway: formatIp(parseIp(gateway)!) }
}
