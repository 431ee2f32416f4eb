import type { OverlayContext } from '../context.js'
import { renderReplace } from '../firewall/table-model.js'
import { formatCidr, overlaps, parseCidr } from '../ip.js'
import { type LinkOperation, OWN_ROUTE_METRIC } from '../native.js'

/**
 * The host has no route to the ingress subnet, because the same addresses may exist on its own network or behind its
 * router. It addresses a task by the ingress address with this first byte, from the reserved 240.0.0.0/4, and the
 * ingress sandbox translates that back.
 */
const MAPPED_BYTE = '247'
/** Only the last three bytes of an address are kept. */
const PREFIX_MIN = 8

/** The address by which the host reaches this address of the ingress network. */
export const mappedAddress = (address: string): string => address.replace(/^\d+/, MAPPED_BYTE)

/** The range that the host routes into the ingress sandbox for this subnet. */
export function mappedSubnet(subnet: string): string {
  const block = parseCidr(subnet)!
  return mappedAddress(formatCidr({ ...block, prefix: Math.max(block.prefix, PREFIX_MIN) }))
}

/** The ingress sandbox's table that translates mapped addresses back. Pure. */
export function unmappingTable(instance: string, subnets: readonly string[]): string {
  const rules = subnets.map(
    (s) => `iifname "up0" ip daddr ${mappedSubnet(s)} dnat to ip daddr & 0.255.255.255 | ${s.split('.')[0]}.0.0.0`,
  )
  const chains = { in: ['type nat hook prerouting priority dstnat; policy accept;', ...rules] }
  return renderReplace({ family: 'ip', name: `${instance}-unmap`, sets: {}, chains })
}

/** The host's routes into the ingress sandbox. */
export class IngressRoutes {
  #subnets: readonly string[] = []
  #routes: LinkOperation[] = []
  #hasDirectRoute = false

  constructor(private readonly ctx: OverlayContext) {}

  /** The ingress subnets that are routed. */
  get subnets(): readonly string[] {
    return this.#subnets
  }

  /** The destinations that the host's conntrack entries have for these ingress addresses. */
  destinations(addresses: readonly string[]): string[] {
    return [...addresses.map(mappedAddress), ...(this.#hasDirectRoute ? addresses : [])]
  }

  /** `link`: the host's end of the veth pair, which has to be up; `via`: the address of the sandbox's end. Idempotent. */
  async ensure(to: { netns: string; link: string; via: string; subnets: readonly string[] }): Promise<void> {
    const { native, options } = this.ctx
    const { link, via, subnets } = to
    await native.netNft(to.netns, unmappingTable(options.instance, subnets))
    this.#routes = subnets.map((s) => ({
      op: 'routeReplace',
      to: mappedSubnet(s),
      via,
      dev: link,
      metric: OWN_ROUTE_METRIC,
    }))
    await this.restore()
    this.#subnets = subnets
    this.#hasDirectRoute = false
    for (const subnet of subnets) if (await this.#keepDirectRoute(subnet, link)) this.#hasDirectRoute = true
  }

  /**
   * Writes the routes of the last `ensure` again. That changes nothing if they exist, and is cheaper than reading the
   * host's table. @throws if the link is gone, down or without its address
   */
  async restore(): Promise<void> {
    await this.ctx.native.netLink(null, this.#routes)
  }

  /**
   * Earlier versions routed the subnet itself. That route stays for the connections that use it, unless it overlaps one
   * of the host's. If it has replaced the route of one of the host's addresses, that one is restored.
   */
  async #keepDirectRoute(subnet: string, link: string): Promise<boolean> {
    const { native } = this.ctx
    const block = parseCidr(subnet)!
    const routes = await native.netRoutes(null)
    const direct = routes.find((r) => r.dev === link && r.to === formatCidr(block))
    if (!direct) return false
    const addresses = await native.netAddresses(null)
    const own = addresses.map((a) => ({ ...a, block: parseCidr(`${a.address}/${a.prefix}`) }))
    const others = routes.filter((r) => r.dev !== link)
    const used = [...own.map((a) => a.block), ...others.map((r) => parseCidr(r.to))]
    if (!used.some((c) => c && c.prefix >= PREFIX_MIN && overlaps(c, block))) return true
    const lost = own.find(
      (a) => a.block && formatCidr(a.block) === direct.to && !others.some((r) => r.to === direct.to),
    )
    const operation: LinkOperation = lost
      ? { op: 'routeReplace', to: direct.to, dev: lost.dev, source: lost.address }
      : { op: 'routeDel', to: direct.to, via: direct.via, dev: link, tolerate: ['ESRCH'] }
    await native.netLink(null, [operation])
    return false
  }
}
