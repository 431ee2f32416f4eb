import { BRIDGE_OPTION } from '../bridge-options.js'
import type { IpamPool } from '../contract.js'
import { type Cidr, contains, formatCidr, isV6, overlaps, parseCidr, parseIp } from '../ip.js'
import { IPV6_MTU_MIN, VXLAN_OVERHEAD } from '../mtu.js'

/** Addresses that no container can have, with the reason. */
const FORBIDDEN = [
  ['127.0.0.0/8', 'is loopback'],
  ['224.0.0.0/3', 'is multicast or reserved'],
  ['::1/128', 'is loopback'],
  ['fe80::/10', 'is link-local'],
  ['ff00::/8', 'is multicast'],
].map(([block, why]) => ({ block: parseCidr(block!)!, why }))

const familyOf = (c: Cidr): string => (c.bits === 32 ? 'IPv4' : 'IPv6')

/** All errors in a network's configured subnets, with docker's messages; null if none. Pure. */
export function validatePools(pools: readonly IpamPool[], ipv6: boolean, driver = 'bridge'): string | null {
  // Two addresses are a gateway and a container (RFC 3021). An overlay network also has virtual IPs.
  const hostBitsMin = driver === 'overlay' ? 2 : 1
  const errors = pools.filter((p) => ipv6 || !isV6(p.subnet)).flatMap((p) => poolErrors(p, hostBitsMin))
  if (errors.length === 0) return null
  return `invalid network config: ${errors.join('; ')}`
}

function poolErrors(p: IpamPool, hostBitsMin: number): string[] {
  const block = parseCidr(p.subnet)
  if (!block) return [`invalid subnet ${p.subnet}: invalid CIDR block notation`]
  const never = FORBIDDEN.find((f) => overlaps(f.block, block))
  if (never)
    return [`invalid subnet ${p.subnet}: ${formatCidr(never.block)} in it ${never.why}, give private addresses`]
  if (block.bits - block.prefix < hostBitsMin)
    return [`invalid subnet ${p.subnet}: it has no room for containers, give /${block.bits - hostBitsMin} or wider`]
  const errors = p.range ? rangeErrors(p.range, p.subnet, block) : []
  const wrong = (text: string): string | null => addressError(text, p.subnet, block)
  const gateway = p.gateway ? wrong(p.gateway) : null
  if (gateway) errors.push(`invalid gateway ${p.gateway}: ${gateway}`)
  const taken = new Map(p.gateway ? [[p.gateway, 'the gateway']] : [])
  for (const [name, address] of Object.entries(p.reserved ?? {})) {
    const other = taken.get(address)
    const error = wrong(address) ?? (other ? `Address already in use: ${address} is that of ${other}` : null)
    if (error) errors.push(`invalid auxiliary address ${name}: ${error}`)
    taken.set(address, name)
  }
  return errors
}

function rangeErrors(range: string, subnet: string, block: Cidr): string[] {
  const part = parseCidr(range)
  if (!part) return [`invalid ip-range ${range}: invalid CIDR block notation`]
  if (part.bits !== block.bits) return [`invalid ip-range ${range}: parent subnet is an ${familyOf(block)} block`]
  if (part.prefix < block.prefix)
    return [`invalid ip-range ${range}: CIDR block is bigger than its parent subnet ${subnet}`]
  return overlaps(block, part) ? [] : [`invalid ip-range ${range}: parent subnet ${subnet} doesn't contain ip-range`]
}

function addressError(text: string, subnet: string, block: Cidr): string | null {
  const ip = parseIp(text)
  if (!ip) return 'invalid address'
  if (ip.bits !== block.bits) return `parent subnet is an ${familyOf(block)} block`
  return contains(block, ip) ? null : `parent subnet ${subnet} doesn't contain this address`
}

/** The smallest packet that every link has to carry (RFC 791, RFC 8200). */
const MIN_MTU = { 4: 68, 6: IPV6_MTU_MIN }

/** What is wrong with the MTU that a network is to have; null if nothing is, or if none is asked for. Pure. */
export function validateMtu(
  options: Readonly<Record<string, string>>,
  n: { readonly driver: string; readonly ipv6: boolean },
): string | null {
  const text = options[BRIDGE_OPTION.mtu]
  if (text === undefined) return null
  const isOverlay = n.driver === 'overlay'
  const least = MIN_MTU[n.ipv6 ? 6 : 4] + (isOverlay ? VXLAN_OVERHEAD : 0)
  if (/^\d{1,5}$/.test(text) && Number(text) >= least && Number(text) <= 65535) return null
  const of = isOverlay ? ", the path's between nodes, " : ' '
  return `invalid MTU number: ${text}: ${BRIDGE_OPTION.mtu}${of}is ${least} to 65535 bytes`
}
