import { parseIp } from '../ip.js'

/** Thrown for text that is outside the subset of nft's syntax that is compiled here. */
export class UnsupportedSyntax extends Error {}

/** @throws UnsupportedSyntax always */
export function unsupported(text: string | undefined): never {
  throw new UnsupportedSyntax(`unsupported nftables syntax: ${text ?? 'end of the command'}`)
}

/** A data type of nft(8). */
export interface DataType {
  /** The number by which nft recognises the type of a set. The kernel only stores it. */
  readonly id: number
  /** In bytes. */
  readonly size: number
  /** Whether numbers are in the machine's byte order, which is little-endian on all supported machines. */
  readonly isHostOrder?: boolean
  /** Whether a match without an operator tests for any of the given bits. */
  readonly isBitmask?: boolean
  readonly format?: 'address' | 'mac' | 'string'
  /** Symbolic constants. */
  readonly names?: Readonly<Record<string, number>>
}

/** The data types, by their names in nft(8). */
export const TYPES = {
  nf_proto: { id: 2, size: 1, names: { ipv4: 2, ipv6: 10 } },
  ipv4_addr: { id: 7, size: 4, format: 'address' },
  ipv6_addr: { id: 8, size: 16, format: 'address' },
  ether_addr: { id: 9, size: 6, format: 'mac' },
  ether_type: { id: 10, size: 2, names: { ip: 0x800, arp: 0x806, ip6: 0x86dd } },
  inet_proto: { id: 12, size: 1, names: { icmp: 1, tcp: 6, udp: 17, esp: 50, icmpv6: 58, 'ipv6-icmp': 58, sctp: 132 } },
  inet_service: { id: 13, size: 2 },
  tcp_flag: { id: 15, size: 1, isBitmask: true, names: { fin: 1, syn: 2, rst: 4, psh: 8, ack: 16, urg: 32 } },
  mark: { id: 19, size: 4, isHostOrder: true },
  // The loopback interface has this index in every network namespace.
  iface_index: { id: 20, size: 4, isHostOrder: true, names: { lo: 1, '"lo"': 1 } },
  iface_type: { id: 21, size: 2, isHostOrder: true, names: { ether: 1, loopback: 772 } },
  uid: { id: 24, size: 4, isHostOrder: true },
  ct_state: {
    id: 26,
    size: 4,
    isHostOrder: true,
    isBitmask: true,
    names: { invalid: 1, established: 2, related: 4, new: 8, untracked: 64 },
  },
  ct_dir: { id: 27, size: 1, names: { original: 0, reply: 1 } },
  ct_status: {
    id: 28,
    size: 4,
    isHostOrder: true,
    isBitmask: true,
    names: { expected: 1, 'seen-reply': 2, assured: 4, confirmed: 8, snat: 16, dnat: 32 },
  },
  devgroup: { id: 35, size: 4, isHostOrder: true },
  fib_addrtype: { id: 38, size: 4, isHostOrder: true, names: { unicast: 1, local: 2, broadcast: 3, multicast: 5 } },
  boolean: { id: 39, size: 4, isHostOrder: true, names: { missing: 0, exists: 1 } },
  ifname: { id: 41, size: 16, isHostOrder: true, format: 'string' },
} as const satisfies Record<string, DataType>

/** A number of `size` bytes that has no type of its own. */
export const integer = (size: number, isHostOrder: boolean): DataType => ({ id: 4, size, isHostOrder })

/** The entry of a table of keywords. @throws UnsupportedSyntax if there is none */
export const keyword = <T>(table: Readonly<Record<string, T>>, word: string | undefined): T =>
  word !== undefined && Object.hasOwn(table, word) ? table[word]! : unsupported(word)

/** A decimal or hexadecimal number. */
export const parseNumber = (text: string | undefined): number =>
  /^(\d+|0x[\da-f]+)$/i.test(text ?? '') ? Number(text) : unsupported(text)

const MILLISECONDS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 }

/** A time such as "5m", in milliseconds. */
export function parseTime(text: string | undefined): number {
  const [, count, unit] = /^(\d+)([a-z]+)$/.exec(text ?? '') ?? unsupported(text)
  return Number(count) * keyword(MILLISECONDS, unit)
}

/** The bytes that a field takes in a concatenation: whole registers of 32 bits. */
export const paddedSize = (type: DataType): number => (type.size + 3) & ~3

/** The bytes of one field, or of a concatenation. */
export const sizeOf = (types: readonly DataType[]): number =>
  types.length === 1 ? types[0]!.size : types.reduce((size, type) => size + paddedSize(type), 0)

/** The bytes of a constant such as "80" or "10.0.0.1 . tcp". */
export function encode(types: readonly DataType[], text: string): Buffer {
  const fields = text.split(' . ')
  if (fields.length !== types.length) unsupported(text)
  const bytes = Buffer.allocUnsafe(sizeOf(types)).fill(0)
  let at = 0
  for (const [i, type] of types.entries()) {
    writeField(bytes, at, type, fields[i]!)
    at += paddedSize(type)
  }
  return bytes
}

const IPV4 = /^(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})$/

function writeField(bytes: Buffer, at: number, type: DataType, text: string): void {
  if (type.format === 'address' && type.size === 4) {
    // A table can have thousands of these, and parseIp's bigint is slow.
    const m = IPV4.exec(text) ?? unsupported(text)
    for (let i = 0; i < 4; i++) bytes[at + i] = Number(m[i + 1]) < 256 ? Number(m[i + 1]) : unsupported(text)
  } else if (type.format === 'address') {
    const ip = parseIp(text)
    bytes.write(ip?.bits === 128 ? ip.value.toString(16).padStart(32, '0') : unsupported(text), at, 'hex')
  } else if (type.format === 'mac') {
    bytes.write(/^[\da-f]{2}(:[\da-f]{2}){5}$/i.test(text) ? text.replaceAll(':', '') : unsupported(text), at, 'hex')
  } else if (type.format === 'string') {
    const name = /^"(.*)"$/.exec(text)?.[1] ?? unsupported(text)
    bytes.write(Buffer.byteLength(name) < type.size ? name : unsupported(text), at)
  } else {
    const numberOf = (word: string): number => (/^\d/.test(word) ? parseNumber(word) : keyword(type.names ?? {}, word))
    const value = type.isBitmask
      ? text.match(/[^\s(),|]+/g)!.reduce((bits, word) => (bits | numberOf(word)) >>> 0, 0)
      : numberOf(text)
    if (value >= 2 ** (8 * type.size)) unsupported(text)
    if (type.isHostOrder) bytes.writeUIntLE(value, at, type.size)
    else bytes.writeUIntBE(value, at, type.size)
  }
}

/** Whether a constant is a prefix or a range. */
export const isInterval = (type: DataType, text: string): boolean =>
  type.format !== 'string' && !type.isBitmask && /^[\da-f.:x]+[/-][\da-f.:x]+$/i.test(text)

/** The first and last value of a prefix, a range or a single value. They are big-endian, as the kernel compares them. */
export function encodeInterval(type: DataType, text: string): { readonly first: Buffer; readonly last: Buffer } {
  const value = (part: string): Buffer => encode([{ ...type, isHostOrder: false }], part)
  if (!isInterval(type, text)) return { first: value(text), last: value(text) }
  const [from, to] = text.split(/[/-]/) as [string, string]
  if (text.includes('-')) return { first: value(from), last: value(to) }
  const length = parseNumber(to)
  if (length > 8 * type.size) unsupported(text)
  const [first, last] = [value(from), value(from)]
  for (let i = 0; i < type.size; i++) {
    const hostBits = 0xff >> Math.min(8, Math.max(0, length - 8 * i))
    first[i]! &= ~hostBits
    last[i]! |= hostBits
  }
  return { first, last }
}
