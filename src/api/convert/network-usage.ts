import { BlockList, isIPv6 } from 'node:net'
import type { EndpointRecord, IpamPool, NetworkRecord } from '../../overlay/index.js'

/** With more addresses than this, their number does not matter. */
const MAX_COUNTED = 2 ** 32

/** How many addresses of a network of this host containers can have, and how many they do. Pure. */
export function localUsage(
  n: NetworkRecord,
  endpoints: readonly EndpointRecord[],
): { readonly subnet: string; readonly total: number; readonly used: number }[] {
  return n.ipam.pools.map((p) => {
    const [, prefix] = (p.range ?? p.subnet).split('/')
    const isV6 = isIPv6(p.subnet.split('/')[0]!)
    const family = isV6 ? 'ipv6' : 'ipv4'
    const block = new BlockList()
    const [base, bits] = p.subnet.split('/')
    block.addSubnet(base!, Number(bits), family)
    const size = Math.min(MAX_COUNTED, 2 ** ((isV6 ? 128 : 32) - Number(prefix)))
    // Never allocated: the network address, the IPv4 broadcast address, the gateway, and reserved addresses.
    const edges = p.range ? 0 : isV6 ? 1 : 2
    const reservedCount = edges + (p.gateway ? 1 : 0) + Object.keys(p.reserved ?? {}).length
    const used = endpoints.filter((e) => {
      const address = isV6 ? e.ipv6Address : e.ipv4Address
      return address !== '' && block.check(address, family)
    }).length
    return { subnet: p.subnet, total: Math.max(0, size - reservedCount), used }
  })
}

/**
 * A subnet in `Status` of an inspected network. Reserved addresses count as in use: those of the network and the gateway,
 * IPv4's broadcast address, and auxiliary ones. Pure.
 */
export function subnetStatus(
  { subnet, total, used }: { readonly subnet: string; readonly total: number; readonly used: number },
  pool: IpamPool | undefined,
): object {
  const reserved = (subnet.includes(':') ? 2 : 3) + Object.keys(pool?.reserved ?? {}).length
  return { IPsInUse: used + reserved, DynamicIPsAvailable: Math.max(0, total - used) }
}
