import type { NetworkRecord } from '../contract.js'
import type { Attachment } from '../drivers/driver.js'
import { contains, formatIp, lastOf, parseCidr, parseIp } from '../ip.js'
import type { LinkOperation } from '../native.js'

/** The kernel's routing table with the broadcast routes. */
const LOCAL_TABLE = 255

/** How a container has to be changed after its network has grown. */
export interface SubnetExpansion {
  readonly attachment: Attachment
  readonly routes: readonly LinkOperation[]
}

/** The endpoint on its network's wider subnet, and the routes to the new part; null if nothing has changed. Pure. */
export function planExpansion(a: Attachment, network: NetworkRecord): SubnetExpansion | null {
  const e = a.record
  if (e.networkId !== network.id || a.hidden) return null
  const routes: LinkOperation[] = []
  const prefixOf = (address: string, prefix: number): number => {
    const ip = parseIp(address)
    const subnet = ip && network.ipam.pools.find((p) => contains(parseCidr(p.subnet)!, ip))?.subnet
    const wider = subnet ? parseCidr(subnet)!.prefix : prefix
    if (!subnet || wider >= prefix) return prefix
    const dev = e.interfaceName
    routes.push({ op: 'routeReplace', to: subnet, dev, source: address })
    for (const to of freedBroadcastAddresses(`${address}/${prefix}`, subnet))
      routes.push({ op: 'routeReplace', to, dev, source: address, table: LOCAL_TABLE })
    return wider
  }
  const ipv4PrefixLength = prefixOf(e.ipv4Address, e.ipv4PrefixLength)
  const ipv6PrefixLength = prefixOf(e.ipv6Address, e.ipv6PrefixLength)
  return routes.length === 0
    ? null
    : { attachment: { ...a, record: { ...e, ipv4PrefixLength, ipv6PrefixLength } }, routes }
}

/**
 * The addresses that a container takes for broadcast addresses of its old subnet, and that other containers can now get.
 * Before Linux 5.14, the subnet's first address is one too.
 */
function freedBroadcastAddresses(oldSubnet: string, newSubnet: string): string[] {
  const [old, wider] = [parseCidr(oldSubnet)!, parseCidr(newSubnet)!]
  if (old.bits !== 32 || old.prefix > 30) return []
  return [old.base, lastOf(old)]
    .filter((value) => value !== wider.base && value !== lastOf(wider))
    .map((value) => formatIp({ bits: 32, value }))
}
