import { forbidden } from '../common/index.js'
import { BRIDGE_OPTION, bridgeName, DOCKERS_BRIDGES, EGRESS_NETWORK, egressBridge } from './bridge-options.js'
import type { OverlayContext } from './context.js'
import type { IpamPool, NetworkRecord } from './contract.js'
import { isShoalLink, linkAlias } from './drivers/link-alias.js'
import { programPath } from './find-program.js'
import { validateInterfaceName } from './interface-name.js'
import { contains, isIpv4, isV6, overlaps, parseCidr, parseIp } from './ip.js'
import { completePool, type SubnetAllocator } from './ipam/subnet-allocator.js'
import type { AddressState, LinkState, RouteState } from './native.js'

/** Kinds of bridge ports that connect a container or a virtual machine, and not another host. */
const GUEST_PORT_KINDS = ['veth', 'tun', 'vxlan']

/**
 * Bridges of other programs for networks inside this host, such as docker0 of dockerd and virbr0 of libvirt. `own`: the
 * names of our bridges; `ownAlias`: the beginning of the alias of everything that this daemon has made, since the
 * bridge of a removed network exists for a moment longer. Pure.
 */
export function foreignBridges(links: readonly LinkState[], own: ReadonlySet<string>, ownAlias: string): string[] {
  const outer = new Set(links.filter((l) => l.master !== '' && !GUEST_PORT_KINDS.includes(l.kind)).map((l) => l.master))
  return (
    links
      .filter((l) => l.kind === 'bridge' && !own.has(l.name) && !l.alias.startsWith(ownAlias) && !outer.has(l.name))
      .map((l) => l.name)
      // One name that nftables cannot express would make every update of the host's table fail.
      .filter((name) => validateInterfaceName(name) === null)
      .sort()
  )
}

const MAIN_TABLE = 254

/**
 * What the host would lose to a bridge with this pool: an address, a route or a gateway; null if nothing. A subnet
 * inside a wider route is allowed, as in Docker. Pure.
 */
export function displacedBy(
  pool: IpamPool,
  host: { readonly addresses: readonly AddressState[]; readonly routes: readonly RouteState[] },
): string | null {
  if (isV6(pool.subnet)) return null
  const block = parseCidr(pool.subnet)!
  const address = host.addresses.find(
    (a) =>
      a.address === pool.gateway ||
      (isIpv4(a.address) && a.prefix <= block.prefix && contains(block, parseIp(a.address)!)),
  )
  if (address) return `address ${address.address}/${address.prefix} on ${address.dev}`
  const routes = host.routes.filter((r) => r.table === MAIN_TABLE)
  const same = routes.find((r) => r.to === pool.subnet)
  if (same) return `route to ${same.to} on ${same.dev}`
  const gateway = routes.find((r) => r.via === pool.gateway)
  return gateway ? `gateway ${gateway.via} on ${gateway.dev}` : null
}

/** A block that one of our networks and a bridge of another program both have. */
export interface SubnetConflict {
  readonly subnet: string
  readonly bridge: string
}

/**
 * Detects conflicts with other engines on this host. Where dockerd is installed, our names and default subnets differ
 * from its own, whichever starts first. So this concerns older networks, and subnets that a user chose.
 */
export class BridgeConflicts {
  /** What was reported, so that it is reported once. */
  readonly #logged = new Set<string>()

  constructor(private readonly ctx: OverlayContext) {}

  /** Null if no bridge of another program has an address in the blocks. `own`: the names of our bridges. */
  async findConflict(
    pools: readonly Pick<IpamPool, 'subnet'>[],
    own: Iterable<string>,
  ): Promise<SubnetConflict | null> {
    const bridges = new Set(foreignBridges(await this.ctx.native.netLinks(null), new Set(own), linkAlias(this.ctx, '')))
    for (const a of bridges.size === 0 ? [] : await this.ctx.native.netAddresses(null)) {
      const block = bridges.has(a.dev) ? parseCidr(`${a.address}/${a.prefix}`) : null
      const hit = block && pools.find((p) => overlaps(parseCidr(p.subnet)!, block))
      // Every bridge has an address of fe80::/64.
      if (hit && !a.address.startsWith('fe80:')) return { subnet: hit.subnet, bridge: a.dev }
    }
    return null
  }

  /**
   * Whether an older network can keep one of Docker's device names. It cannot if dockerd has created the device, has
   * taken ours over, or will do so when it starts.
   */
  async canKeepName(device: string): Promise<boolean> {
    const links = await this.ctx.native.netLinks(null)
    const link = links.find((l) => l.name === device)
    if (!link) return (await programPath(this.ctx.options.dockerProgram)) === null
    const isOurs = isShoalLink(this.ctx, link.alias)
    if (!isOurs || !links.some((l) => l.master === device && !isShoalLink(this.ctx, l.alias))) return isOurs
    // Containers of others are on it, so it belongs to them from here on.
    await this.ctx.native.netLink(null, [{ op: 'linkSet', name: device, alias: 'left to dockerd' }])
    return false
  }

  /**
   * At startup, adjusts the network to avoid conflicts. An automatic subnet is replaced unless containers run on it.
   */
  async resolveConflicts(n: NetworkRecord, own: readonly string[], subnets: SubnetAllocator): Promise<NetworkRecord> {
    if (n.driver !== 'bridge' || n.configOnly) return n
    const device = bridgeName(n)
    const moves = n.name === EGRESS_NETWORK && DOCKERS_BRIDGES.includes(device) && !(await this.canKeepName(device))
    const named = moves
      ? { ...n, options: { ...n.options, [BRIDGE_OPTION.name]: egressBridge(this.ctx.options.instance) } }
      : n
    const shared = await this.findConflict(n.ipam.pools, moves ? own.filter((b) => b !== device) : own)
    const isUp = (await this.ctx.native.netLinks(null)).some((l) => l.name === bridgeName(named))
    if (!shared || isUp || !n.ipam.pools.every((p) => p.isAutomatic)) return named
    const pools: IpamPool[] = []
    for (const p of n.ipam.pools) {
      const subnet = await subnets.findFree(n.name, isV6(p.subnet) ? 6 : 4)
      pools.push(completePool(n.name, { isAutomatic: true, subnet }))
    }
    this.ctx.log.warn('network subnet is in use by another program, allocating a new one', {
      network: n.name,
      ...shared,
      now: pools.map((p) => p.subnet),
    })
    return { ...named, ipam: { ...named.ipam, pools } }
  }

  /**
   * @throws if the bridge would have a subnet that another program or the host itself uses. `own`: the names of our
   * bridges, including the new one
   */
  async checkOverlap(network: string, pools: readonly IpamPool[], own: readonly string[]): Promise<void> {
    const shared = await this.findConflict(pools, own)
    if (shared)
      throw forbidden(
        'subnetOverlap',
        `Pool overlaps with other one on this address space: subnet ${shared.subnet} of network ${network} is in use by bridge ${shared.bridge} of another program: choose another`,
        { subnet: shared.subnet, bridge: shared.bridge },
      )
    // Automatic subnets were chosen around all routes.
    const chosen = pools.filter((p) => !p.isAutomatic)
    if (chosen.length === 0) return
    const { native } = this.ctx
    const [addresses, routes] = await Promise.all([native.netAddresses(null), native.netRoutes(null)])
    const links = await native.netLinks(null)
    const foreign = links.filter((l) => !own.includes(l.name) && !isShoalLink(this.ctx, l.alias)).map((l) => l.name)
    const isForeign = ({ dev }: { readonly dev: string }): boolean => foreign.includes(dev)
    for (const pool of chosen) {
      const lost = displacedBy(pool, { addresses: addresses.filter(isForeign), routes: routes.filter(isForeign) })
      if (lost)
        throw forbidden(
          'subnetOverlap',
          `Pool overlaps with other one on this address space: subnet ${pool.subnet} of network ${network} conflicts with this host's ${lost}: choose another, or use the macvlan driver to put containers on that network`,
          { subnet: pool.subnet },
        )
    }
  }

  /** Reports subnets that another program has taken since. */
  async logConflicts(networks: readonly NetworkRecord[]): Promise<void> {
    const bridges = networks.filter((n) => n.driver === 'bridge' && !n.configOnly)
    const own = bridges.map(bridgeName)
    for (const n of bridges) {
      const shared = await this.findConflict(n.ipam.pools, own)
      if (!shared || this.#logged.has(n.id + shared.bridge)) continue
      this.#logged.add(n.id + shared.bridge)
      this.ctx.log.error(
        'network subnet is in use by another program: its containers may be unreachable; recreate the network with another subnet, or move the other one',
        { network: n.name, ...shared },
      )
    }
  }
}
