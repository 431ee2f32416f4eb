// The address ranges of `swarm update --deny-egress` and `stack allow --egress`.
import { type Cidr, canonicalIp, covers, formatCidr, isV6, parseCidr, parseIp } from '../ip.js'

/** The name for the addresses of the clouds' instance metadata services. */
export const METADATA = 'metadata'

const METADATA_SUBNETS: readonly string[] = [
  '169.254.0.0/16', // link-local, which most clouds use
  '100.100.100.200/32', // Alibaba Cloud
  '168.63.129.16/32', // Azure's WireServer
  'fd00:ec2::/64', // AWS
  'fd20:ce::254/128', // Google Cloud
]

/** The ranges that the tasks of deployers' stacks reach only with a grant. */
export const LINK_LOCAL_RANGES: readonly string[] = [METADATA, 'fe80::/10']

/** What an error about an invalid range advises. */
export const RANGE_REMEDY = `give an IP address, a subnet by its first address such as 192.0.2.0/24, or ${METADATA}`

/** Returns a range in the form that is stored: a subnet in CIDR notation, or "metadata". Null if the text is no range. */
export function parseAddressRange(given: string): string | null {
  const text = given.trim().toLowerCase()
  if (text === METADATA) return METADATA
  const [address = ''] = text.split('/')
  const ip = address.includes('%') ? null : parseIp(address)
  // No packet has an IPv4-mapped address, so such a range would match nothing.
  if (!ip || isV6(address) !== isV6(canonicalIp(address))) return null
  const subnet = parseCidr(text === address ? `${address}/${ip.bits}` : text)
  return subnet?.base === ip.value ? formatCidr(subnet) : null
}

/** Returns the subnets of stored ranges, without those that another one includes. */
export function subnetsOfRanges(ranges: readonly string[]): string[] {
  const sorted = ranges
    .flatMap((range) => (range === METADATA ? METADATA_SUBNETS : range))
    .flatMap((subnet) => parseCidr(subnet) ?? [])
    .sort((a, b) => a.bits - b.bits || Number(a.base - b.base) || a.prefix - b.prefix)
  const disjoint: Cidr[] = []
  for (const subnet of sorted) {
    const previous = disjoint.at(-1)
    if (!previous || !covers(previous, subnet)) disjoint.push(subnet)
  }
  return disjoint.map(formatCidr)
}
