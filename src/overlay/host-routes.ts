import type { OverlayContext } from './context.js'
import type { NetworkProblem, NetworkRecord } from './contract.js'
import { isShoalLink } from './drivers/link-alias.js'
import { type Cidr, formatCidr, isIpv4, overlaps, parseCidr } from './ip.js'

/** An IPv4 range that this host reaches through an interface that is not Shoal's. */
export interface HostRoute {
  readonly subnet: string
  readonly dev: string
  /** Whether the addresses are reached without a gateway. */
  readonly isOnLink: boolean
}

/** The most routes that are kept, and sent to the managers. */
const ROUTES_MAX = 256
/** A router's full table is slow to read. A table with more routes than this is read once in `LARGE_TABLE_MS`. */
const LARGE_TABLE = 10_000
const LARGE_TABLE_MS = 3_600_000
/** Wider routes stand for the default route, such as 0.0.0.0/1 of a VPN. */
const PREFIX_MIN = 8
const IGNORED = ['127.0.0.0/8', '169.254.0.0/16', '224.0.0.0/4'].map((s) => parseCidr(s)!)
const PRIVATE = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10'].map((s) => parseCidr(s)!)

/** What this host routes apart from Shoal's networks, and which of the cluster's networks overlap it. */
export class HostRoutes {
  #routes: readonly HostRoute[] = []
  #readAgainMs = 0
  readonly #logged = new Set<string>()

  constructor(private readonly ctx: OverlayContext) {}

  /** Reads the subnets of the host's addresses, its routes in all tables, and their gateways. */
  async read(): Promise<readonly HostRoute[]> {
    const { native, clock } = this.ctx
    if (clock.now() < this.#readAgainMs) return this.#routes
    const [addresses, routes] = await Promise.all([native.netAddresses(null), native.netRoutes(null)])
    // Links are read last, so that a bridge that is just being created is known as ours.
    const links = await native.netLinks(null)
    const foreign = new Set(['', ...links.filter((l) => !isShoalLink(this.ctx, l.alias)).map((l) => l.name)])
    const all = [
      ...addresses.map((a) => ({ subnet: `${a.address}/${a.prefix}`, dev: a.dev, isOnLink: true })),
      ...routes.map((r) => ({ subnet: r.to, dev: r.dev, isOnLink: r.via === '' && r.dev !== '' })),
      ...routes.filter((r) => isIpv4(r.via)).map((r) => ({ subnet: `${r.via}/32`, dev: r.dev, isOnLink: true })),
    ]
    this.#routes = condense(all.filter((r) => foreign.has(r.dev)))
    if (routes.length > LARGE_TABLE) this.#readAgainMs = clock.now() + LARGE_TABLE_MS
    return this.#routes
  }

  /** The overlay networks that overlap a route, as of the last `read`. */
  conflicts(networks: readonly NetworkRecord[]): NetworkProblem[] {
    return networks.flatMap((n) => subnetConflict(n, this.#routes) ?? [])
  }

  /** Logs each conflict once. */
  logConflicts(networks: readonly NetworkRecord[]): void {
    for (const { cause, remedy } of this.conflicts(networks)) {
      if (this.#logged.has(cause)) continue
      if (this.#logged.size >= ROUTES_MAX) this.#logged.clear()
      this.#logged.add(cause)
      this.ctx.log.warn(`${cause}; ${remedy}`)
    }
  }
}

/** Normalizes the routes, and drops duplicates and those that are no use. Private and wide ranges come first. Pure. */
export function condense(routes: readonly HostRoute[]): HostRoute[] {
  const found = new Map<string, { readonly route: HostRoute; readonly block: Cidr; readonly rank: number }>()
  for (const route of routes) {
    const block = parseCidr(route.subnet)
    if (block?.bits !== 32 || block.prefix < PREFIX_MIN || IGNORED.some((c) => overlaps(c, block))) continue
    const subnet = formatCidr(block)
    const rank = block.prefix + (PRIVATE.some((c) => overlaps(c, block)) ? 0 : 32)
    if (!found.has(subnet)) found.set(subnet, { route: { ...route, subnet }, block, rank })
  }
  return [...found.values()]
    .sort((a, b) => a.rank - b.rank || Number(a.block.base - b.block.base))
    .slice(0, ROUTES_MAX)
    .map((x) => x.route)
}

/** Null if the network overlaps none of the routes. A /8 behind a gateway says nothing about which addresses exist. Pure. */
export function subnetConflict(n: NetworkRecord, routes: readonly HostRoute[]): NetworkProblem | null {
  for (const { subnet } of n.ipam.pools) {
    const own = parseCidr(subnet)
    const route = routes.find((r) => {
      const block = parseCidr(r.subnet)!
      return own !== null && overlaps(own, block) && (r.isOnLink || block.prefix > PREFIX_MIN)
    })
    if (!route) continue
    const overlap = `subnet ${subnet} of network ${n.name} overlaps this host's route to ${route.subnet}${route.dev && ` on ${route.dev}`}`
    return {
      kind: 'subnet',
      network: n.name,
      peer: '',
      cause: n.ingress
        ? `${overlap}: tasks with published ports cannot connect to hosts in ${subnet}, and do not see the addresses of clients there`
        : `${overlap}: containers on the network cannot connect to hosts in ${subnet}`,
      remedy: n.ingress
        ? `remove the services with published ports, then run "docker network rm ${n.name}" and "docker network create --driver overlay --ingress ${n.name}"`
        : 'remove the network and create it again without --subnet, or with a free one',
    }
  }
  return null
}
