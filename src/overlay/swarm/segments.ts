import type { IPAMConfig, Network } from '#proto'
import { addressAt, contains, isV6, parseCidr, parseIp } from '../ip.js'

/** A subnet of a network, with its VXLAN id. */
export interface Segment {
  readonly index: number
  readonly subnet: string
  readonly gateway: string
  readonly vni: number
}

/** The network's subnets, as they were allocated. */
export function subnetsOf(n: Network): Segment[] {
  return ipamConfigsOf(n).flatMap((c, index) => {
    const block = parseCidr(c.subnet)
    const gateway = c.gateway.split('/')[0] || (block ? addressAt(block, 1) : '')
    return block ? [{ index, subnet: c.subnet, gateway, vni: n.vnis[index] ?? 0 }] : []
  })
}

/** What the managers have allocated, or else what was requested. */
export const ipamConfigsOf = (n: Network): readonly IPAMConfig[] =>
  n.ipam?.configs.length ? n.ipam.configs : (n.spec?.ipam?.configs ?? [])

/**
 * The subnets that have a bridge of their own. An endpoint has one interface for both families: that of its IPv4
 * subnet, if there is one.
 */
export function segmentsOf(n: Network): Segment[] {
  const all = subnetsOf(n)
  const v4 = all.filter((s) => !isV6(s.subnet))
  return v4.length > 0 ? v4 : all
}

/** Whether the network's namespace routes between its bridges for containers. That of the routing mesh has its own routes. */
export const routesSubnets = (network: { readonly ingress: boolean }, segments: readonly Segment[]): boolean =>
  !network.ingress && segments.length > 1

/** Null if the address is in none of the network's subnets. */
export const segmentOf = (segments: readonly Segment[], address: string): Segment | null =>
  segmentFinder(segments)(address)

/** The same for many addresses. */
export function segmentFinder(segments: readonly Segment[]): (address: string) => Segment | null {
  const blocks = segments.map((segment) => ({ segment, block: parseCidr(segment.subnet)! }))
  return (address) => {
    const n = parseIp(address)
    return n === null ? null : (blocks.find(({ block }) => contains(block, n))?.segment ?? null)
  }
}
