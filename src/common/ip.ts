/** An address of either family, as a number with `bits` bits. */
export interface Ip {
  readonly bits: 32 | 128
  readonly value: bigint
}

/** A block of either family. `base` is its first address. */
export interface Cidr {
  readonly bits: 32 | 128
  readonly base: bigint
  readonly prefix: number
}

/** Four decimal numbers without leading zeros, which some programs read as octal. */
const IPV4 = /^(0|[1-9]\d{0,2})\.(0|[1-9]\d{0,2})\.(0|[1-9]\d{0,2})\.(0|[1-9]\d{0,2})$/

function parseIpv4(text: string): bigint | null {
  const m = IPV4.exec(text)
  if (!m) return null
  let n = 0
  for (let i = 1; i <= 4; i++) {
    const part = Number(m[i])
    if (part > 255) return null
    n = n * 256 + part
  }
  return BigInt(n)
}

/** Returns an IPv6 address in the form of RFC 5952, as the URL parser writes it. @throws TypeError */
const normalIpv6 = (text: string): string => new URL(`http://[${text}]`).hostname.slice(1, -1)

/** Reads an IPv6 address (RFC 4291, 2.2). Zones are not accepted. */
function parseIpv6(text: string): bigint | null {
  if (!/^[\da-f:.]+$/i.test(text) || !URL.canParse(`http://[${text}]`)) return null
  const [head = [], tail = []] = normalIpv6(text)
    .split('::')
    .map((half) => half.split(':').filter(Boolean))
  const groups = [...head, ...Array<string>(8 - head.length - tail.length).fill('0'), ...tail]
  return groups.reduce((n, group) => (n << 16n) | BigInt(`0x${group}`), 0n)
}

/** Reads an address of either family; null if the text is none. */
export function parseIp(text: string): Ip | null {
  const bits = text.includes(':') ? 128 : 32
  const value = bits === 128 ? parseIpv6(text) : parseIpv4(text)
  return value === null ? null : { bits, value }
}

/** Whether the text, a block or an address, is one of IPv6. */
export const isV6 = (text: string): boolean => text.includes(':')

/** Whether the text is an IPv4 address. */
export const isIpv4 = (text: string): boolean => parseIp(text)?.bits === 32

/**
 * The address as text. For IPv6 the longest run of zero groups becomes "::", and groups have no leading zeros (RFC
 * 5952).
 */
export function formatIp({ bits, value }: Ip): string {
  if (bits === 32) return [24n, 16n, 8n, 0n].map((shift) => (value >> shift) & 255n).join('.')
  const groups = Array.from({ length: 8 }, (_, i) => ((value >> BigInt(112 - 16 * i)) & 0xffffn).toString(16))
  return normalIpv6(groups.join(':'))
}

/** The text of an address of 4 or 16 bytes. */
export const formatIpBytes = (bytes: Uint8Array): string =>
  formatIp({
    bits: bytes.length === 4 ? 32 : 128,
    value: bytes.reduce((value, byte) => (value << 8n) | BigInt(byte), 0n),
  })

/** An IP address as the kernel prints it, and an IPv4-mapped one as IPv4. Any other text is returned as it is. */
export function canonicalIp(text: string): string {
  const ip = text.includes(':') ? parseIp(text) : null
  if (!ip) return text
  return formatIp(ip.value >> 32n === 0xffffn ? { bits: 32, value: ip.value & 0xffffffffn } : ip)
}

/** The number of addresses in a block. */
export const sizeOf = ({ bits, prefix }: Pick<Cidr, 'bits' | 'prefix'>): bigint => 1n << BigInt(bits - prefix)

const baseOf = ({ bits, value }: Ip, prefix: number): bigint =>
  (value / sizeOf({ bits, prefix })) * sizeOf({ bits, prefix })

/** "10.0.0.5/24" gives the block 10.0.0.0/24 and the address in it. Null if the text has another form. */
export function parseCidr(text: string): (Cidr & { readonly address: Ip }) | null {
  const [ip, prefix, ...rest] = text.split('/')
  const address = parseIp(ip ?? '')
  if (address === null || rest.length > 0 || !/^(0|[1-9]\d{0,2})$/.test(prefix ?? '')) return null
  if (Number(prefix) > address.bits) return null
  return { bits: address.bits, base: baseOf(address, Number(prefix)), prefix: Number(prefix), address }
}

/** The block as text. */
export const formatCidr = (c: Cidr): string => `${formatIp({ bits: c.bits, value: c.base })}/${c.prefix}`

/** The address at this distance from the block's first one. */
export const addressAt = (c: Pick<Cidr, 'bits' | 'base'>, offset: number): string =>
  formatIp({ bits: c.bits, value: c.base + BigInt(offset) })

/** Whether the address lies in the block. */
export const contains = (c: Cidr, ip: Ip): boolean => c.bits === ip.bits && baseOf(ip, c.prefix) === c.base

/** Whether two blocks have an address in common. */
export const overlaps = (a: Cidr, b: Cidr): boolean =>
  a.prefix <= b.prefix ? contains(a, { ...b, value: b.base }) : contains(b, { ...a, value: a.base })

/** The last address of a block. */
export const lastOf = (c: Cidr): bigint => c.base + sizeOf(c) - 1n

/** Whether `outer` has all addresses of `inner`. */
export const covers = (outer: Cidr, inner: Cidr): boolean => outer.prefix <= inner.prefix && overlaps(outer, inner)

/** Reads a block, or an address as the block that has only it. Null if the text is neither. */
const parseRange = (text: string): Cidr | null =>
  parseCidr(text.includes('/') ? text : `${text}/${isV6(text) ? 128 : 32}`)

/**
 * Whether an address or a block lies in a range, which may be one address too. An IPv4-mapped address counts as IPv4.
 * False if either text is malformed.
 */
export function inRange(text: string, range: string): boolean {
  const [inner, outer] = [parseRange(canonicalIp(text)), parseRange(canonicalIp(range))]
  return inner !== null && outer !== null && covers(outer, inner)
}
