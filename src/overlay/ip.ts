import { type Cidr, formatIp, parseIp } from '../common/ip.js'

export * from '../common/ip.js'

/** The beginning of MAC addresses on networks of one host. On those of the cluster, and on dockerd's, it is 02:42. */
export const LOCAL_MAC = '02:53'

/**
 * The MAC address of an interface, derived from its IPv4 address. An endpoint that moves to another node keeps it, so
 * the neighbour entries of others stay right. If the endpoint has only an IPv6 address, it is made of that one's last
 * four bytes. `start`: its first two bytes; they differ on networks where dockerd may have ports too, since it makes
 * MAC addresses in the same way.
 */
export function macOf(address: string, start = '02:42'): string {
  const n = Number((parseIp(address)?.value ?? 0n) & 0xffffffffn)
  const hex = (shift: number): string => ((n >>> shift) & 255).toString(16).padStart(2, '0')
  return `${start}:${hex(24)}:${hex(16)}:${hex(8)}:${hex(0)}`
}

/** The address in a block of /80 or wider whose last 48 bits are the MAC address. */
export function addressOfMac(block: Cidr, mac: string): string {
  const low = BigInt(`0x${mac.replaceAll(':', '')}`)
  return formatIp({ bits: 128, value: block.base | low })
}
