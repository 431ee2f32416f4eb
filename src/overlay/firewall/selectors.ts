import { type DataType, integer, keyword, TYPES } from './data-types.js'
import type { Attributes } from './netlink-writer.js'

/** One of the kernel's instructions. The numbers in this file are from linux/netfilter/nf_tables.h. */
export type Expression = readonly [name: string, attributes: Attributes]

/** A field of a packet or of its connection that rules can read, such as "ip saddr" or "ct state". */
export interface Selector {
  readonly type: DataType
  /** The protocol that a packet must have for the field to exist. */
  readonly protocol?: 'ether' | 'ip' | 'ip6' | 'tcp' | 'udp' | 'sctp'
  readonly load: (register: number) => Expression
  /** Writes register 1 into the field. Absent if the field is read-only. */
  readonly store?: Expression
}

const [LINK, NETWORK, TRANSPORT] = [0, 1, 2]
const INTERNET_CHECKSUM = 1
const IN_PSEUDO_HEADER = 1

/** `checksum`: how the kernel corrects checksums after a write. Without it, the field is read-only. */
const payload = (
  protocol: Selector['protocol'],
  base: number,
  offset: number,
  type: DataType,
  checksum?: Attributes,
): Selector => ({
  type,
  ...(protocol && { protocol }),
  load: (register) => ['payload', { 1: register, 2: base, 3: offset, 4: type.size }],
  ...(checksum && { store: ['payload', { 5: 1, 2: base, 3: offset, 4: type.size, ...checksum }] }),
})

const meta = (key: number, type: DataType): Selector => ({
  type,
  load: (register) => ['meta', { 1: register, 2: key }],
  store: ['meta', { 2: key, 3: 1 }],
})

function ct(key: number, type: DataType, direction?: number): Selector {
  const which = { 2: key, 3: direction === undefined ? undefined : Uint8Array.of(direction) }
  return { type, load: (register) => ['ct', { 1: register, ...which }], store: ['ct', { 4: 1, ...which }] }
}

const ports = (protocol: 'tcp' | 'udp' | 'sctp' | undefined, checksumAt?: number): Record<string, Selector> => {
  const checksum = checksumAt === undefined ? undefined : { 6: INTERNET_CHECKSUM, 7: checksumAt, 8: 0 }
  return {
    [`${protocol ?? 'th'} sport`]: payload(protocol, TRANSPORT, 0, TYPES.inet_service, checksum),
    [`${protocol ?? 'th'} dport`]: payload(protocol, TRANSPORT, 2, TYPES.inet_service, checksum),
  }
}

const tuple = (direction: 'original' | 'reply'): Record<string, Selector> => {
  const d = TYPES.ct_dir.names[direction]
  return {
    [`ct ${direction} ip saddr`]: ct(19, TYPES.ipv4_addr, d),
    [`ct ${direction} ip daddr`]: ct(20, TYPES.ipv4_addr, d),
    [`ct ${direction} ip6 saddr`]: ct(21, TYPES.ipv6_addr, d),
    [`ct ${direction} ip6 daddr`]: ct(22, TYPES.ipv6_addr, d),
    [`ct ${direction} proto-src`]: ct(11, TYPES.inet_service, d),
    [`ct ${direction} proto-dst`]: ct(12, TYPES.inet_service, d),
    [`ct ${direction} zone`]: ct(17, integer(2, true), d),
  }
}

const IPV4_CHECKSUM = { 6: INTERNET_CHECKSUM, 7: 10, 8: IN_PSEUDO_HEADER }
const IPV6_CHECKSUM = { 6: 0, 7: 0, 8: IN_PSEUDO_HEADER }

const SELECTORS: Readonly<Record<string, Selector>> = {
  'ether daddr': payload('ether', LINK, 0, TYPES.ether_addr, {}),
  'ether saddr': payload('ether', LINK, 6, TYPES.ether_addr, {}),
  'ip protocol': payload('ip', NETWORK, 9, TYPES.inet_proto),
  'ip saddr': payload('ip', NETWORK, 12, TYPES.ipv4_addr, IPV4_CHECKSUM),
  'ip daddr': payload('ip', NETWORK, 16, TYPES.ipv4_addr, IPV4_CHECKSUM),
  'ip6 saddr': payload('ip6', NETWORK, 8, TYPES.ipv6_addr, IPV6_CHECKSUM),
  'ip6 daddr': payload('ip6', NETWORK, 24, TYPES.ipv6_addr, IPV6_CHECKSUM),
  ...ports(undefined),
  ...ports('tcp', 16),
  ...ports('udp', 6),
  ...ports('sctp'),
  'tcp flags': payload('tcp', TRANSPORT, 13, TYPES.tcp_flag),
  'meta length': meta(0, integer(4, true)),
  'meta protocol': meta(1, TYPES.ether_type),
  'meta mark': meta(3, TYPES.mark),
  'meta iif': meta(4, TYPES.iface_index),
  'meta oif': meta(5, TYPES.iface_index),
  'meta iifname': meta(6, TYPES.ifname),
  'meta oifname': meta(7, TYPES.ifname),
  'meta iiftype': meta(8, TYPES.iface_type),
  'meta skuid': meta(10, TYPES.uid),
  'meta nfproto': meta(15, TYPES.nf_proto),
  'meta l4proto': meta(16, TYPES.inet_proto),
  'meta iifgroup': meta(21, TYPES.devgroup),
  'meta oifgroup': meta(22, TYPES.devgroup),
  'meta iifkind': meta(26, TYPES.ifname),
  'meta oifkind': meta(27, TYPES.ifname),
  'ct state': ct(0, TYPES.ct_state),
  'ct direction': ct(1, TYPES.ct_dir),
  'ct status': ct(2, TYPES.ct_status),
  'ct mark': ct(3, TYPES.mark),
  'ct protocol': ct(10, TYPES.inet_proto),
  'ct zone': ct(17, integer(2, true)),
  ...tuple('original'),
  ...tuple('reply'),
}

/** The selector of that name. @throws UnsupportedSyntax */
export const selector = (name: string): Selector => keyword(SELECTORS, name)

const MAX_WORDS = 4
const RAW = /^@(ll|nh|th),(\d+),(\d+)$/
const BASES = { ll: LINK, nh: NETWORK, th: TRANSPORT }
const FIB_KEYS = { saddr: 1, daddr: 2, mark: 4, iif: 8, oif: 16 }
const FIB_PRESENT = 32
const FIB_RESULTS = {
  // Only its presence can be tested here: "oif missing", "oif exists".
  oif: { result: 1, type: TYPES.boolean, flags: FIB_PRESENT },
  type: { result: 3, type: TYPES.fib_addrtype, flags: 0 },
}

/** Removes a selector from the start of `words`. Null if they start with something else. */
export function takeSelector(words: string[]): Selector | null {
  for (let count = 1; count <= MAX_WORDS; count++) {
    const name = words.slice(0, count).join(' ')
    const found = Object.hasOwn(SELECTORS, name) ? SELECTORS[name] : SELECTORS[`meta ${name}`]
    if (!found) continue
    words.splice(0, count)
    return found
  }
  if (words[0] === 'fib') return takeFib(words)
  const [, base, offset, bits] = RAW.exec(words[0] ?? '') ?? []
  if (!base || Number(offset) % 8 !== 0 || Number(bits) % 8 !== 0) return null
  words.shift()
  return payload(undefined, keyword(BASES, base), Number(offset) / 8, integer(Number(bits) / 8, false))
}

function takeFib(words: string[]): Selector {
  let keys = 0
  do keys |= keyword(FIB_KEYS, words.splice(0, 2)[1])
  while (words[0] === '.')
  const { result, type, flags } = keyword<{ result: number; type: DataType; flags: number }>(FIB_RESULTS, words.shift())
  return { type, load: (register) => ['fib', { 1: register, 2: result, 3: keys | flags }] }
}
