// The router in front of a site behind NAT, or of a host with a mapped address: a network namespace with one interface
// on the switch, and a bridge for its hosts.
import { netnsPath } from './kernel.js'
import { native } from './native.js'
import { type LabHost, type LabPlan, privateSubnet } from './plan.js'

const TABLE = 'ip shoal_lab_router'
/** A router's interface on the switch. */
export const OUTSIDE = 'outside'

/** A router, as the plan implies it. */
export interface Router {
  /** The site or the host that it serves. Its port on the switch has that name. */
  readonly name: string
  readonly netns: string
  readonly outsideAddress: string
  /** The private address that all packets for the outside address go to. Absent for a NAT. */
  readonly mapsTo?: string
}

/** The router in front of a host; null if the host is on the switch itself. Pure. */
export function routerOf(plan: LabPlan, host: LabHost): Router | null {
  // No host name has a "_".
  const named = (name: string): Pick<Router, 'name' | 'netns'> => ({ name, netns: `${plan.name}_${name}` })
  if (host.natAddress) return { ...named(host.site!), outsideAddress: host.natAddress }
  if (host.privateAddress) return { ...named(host.name), outsideAddress: host.address, mapsTo: host.privateAddress }
  return null
}

/** Returns the lab's routers. */
export const routersOf = (plan: LabPlan): Router[] => [
  ...new Map(plan.hosts.flatMap((host) => routerOf(plan, host) ?? []).map((r) => [r.name, r])).values(),
]

/** The address of a router in its private network. */
export const insideAddress = (plan: LabPlan): string => `${privateSubnet(plan.subnet)}.1`

/** The nft commands for a router's table. Neither kind translates packets from inside to its own address. Pure. */
export function routerRules({ mapsTo }: Router): string {
  const fromOutside = `iifname "${OUTSIDE}"`
  const chains = {
    // A veth pair leaves the inner checksum of a VXLAN packet unfinished, and NAT then miscalculates the outer one. No real router
    // gets such a packet. The outer checksum is optional.
    checksum: ['type filter hook prerouting priority raw;', 'udp dport 4789 udp checksum set 0'],
    prerouting: ['type nat hook prerouting priority dstnat;', ...(mapsTo ? [`${fromOutside} dnat to ${mapsTo}`] : [])],
    postrouting: ['type nat hook postrouting priority srcnat;', `oifname "${OUTSIDE}" masquerade`],
    input: ['type filter hook input priority 0;', `${fromOutside} drop`],
    forward: [
      'type filter hook forward priority 0;',
      `${fromOutside} ct state established,related accept`,
      `${fromOutside} ct status dnat accept`,
      `${fromOutside} drop`,
    ],
  }
  const commands = Object.entries(chains).flatMap(([chain, [hook, ...rules]]) => [
    `add chain ${TABLE} ${chain} { ${hook} }`,
    ...rules.map((rule) => `add rule ${TABLE} ${chain} ${rule}`),
  ])
  return [`add table ${TABLE}`, ...commands, ''].join('\n')
}

/** Configures a router's new namespace, which has its outside interface already. */
export async function configureRouter(plan: LabPlan, router: Router): Promise<void> {
  const netns = netnsPath(router.netns)
  await native().netNft(netns, routerRules(router))
  await native().netSysctl(netns, { 'net.ipv4.ip_forward': '1' })
  await native().netLink(netns, [
    { op: 'linkAdd', name: 'br0', kind: 'bridge', mac: '02:53:00:00:00:01', up: true },
    { op: 'addrAdd', dev: 'br0', address: insideAddress(plan), prefix: 24 },
    { op: 'addrAdd', dev: OUTSIDE, address: router.outsideAddress, prefix: 24 },
    { op: 'linkSet', name: OUTSIDE, up: true },
  ])
}

/** Gives a NAT another outside address. With the old one, the kernel deletes its mappings and the default route. */
export const replaceOutsideAddress = (router: Router, address: string): Promise<void> =>
  native().netLink(netnsPath(router.netns), [
    { op: 'addrDel', dev: OUTSIDE, address: router.outsideAddress, prefix: 24, tolerate: ['EADDRNOTAVAIL'] },
    { op: 'addrAdd', dev: OUTSIDE, address, prefix: 24, tolerate: ['EEXIST'] },
  ])
