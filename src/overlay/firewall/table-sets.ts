import {
  type DataType,
  encode,
  encodeInterval,
  keyword,
  paddedSize,
  parseNumber,
  parseTime,
  sizeOf,
  TYPES,
  unsupported,
} from './data-types.js'
import type { Attributes, NetlinkWriter } from './netlink-writer.js'
import { selector } from './selectors.js'

/** The definition of a set or map. */
export interface SetType {
  readonly key: readonly DataType[]
  /** The values of a map; null for a set. */
  readonly data: readonly DataType[] | 'verdict' | null
  /** A sum of SET_FLAGS. */
  readonly flags: number
  readonly size?: number
  readonly timeoutMs?: number
}

/** The numbers in this file are from linux/netfilter/nf_tables.h. */
export const SET_FLAGS = { anonymous: 1, constant: 2, interval: 4, timeout: 0x10, dynamic: 0x20 } as const
const IS_MAP = 8
const IS_CONCATENATION = 0x80
const VERDICT_TYPE = 0xffffff00
const INTERVAL_END = 1

/** The codes of verdicts. */
export const VERDICTS = { drop: 0, accept: 1, continue: -1, jump: -3, goto: -4, return: -5 } as const

/** A verdict as the data of an element or of an immediate expression. `chain` is for jump and goto. */
export function verdictData(name: string | undefined, chain: string | undefined): Attributes {
  if ((name === 'jump' || name === 'goto') !== (chain !== undefined)) unsupported(name)
  return { 2: { 1: keyword(VERDICTS, name), 2: chain } }
}

/** Reads a definition such as "type ipv4_addr . inet_service : mark; flags interval; size 64;". */
export function parseSetType(spec: string): SetType {
  let type: SetType = { key: [], data: null, flags: 0 }
  for (const part of spec.split(';').filter((p) => p.trim() !== '')) {
    const [, word, value = ''] = /^(\w+) (.+)$/.exec(part.trim()) ?? unsupported(part)
    if (word === 'type' || word === 'typeof') {
      const types = (list: string): DataType[] =>
        list.split(' . ').map((name) => (word === 'type' ? keyword<DataType>(TYPES, name) : selector(name).type))
      const [key, data] = value.split(' : ')
      type = { ...type, key: types(key!), data: data === undefined ? null : data === 'verdict' ? data : types(data) }
    } else if (word === 'flags')
      type = { ...type, flags: value.split(',').reduce((all, f) => all | keyword(SET_FLAGS, f.trim()), type.flags) }
    else if (word === 'size') type = { ...type, size: parseNumber(value) }
    else if (word === 'timeout') type = { ...type, timeoutMs: parseTime(value), flags: type.flags | SET_FLAGS.timeout }
    else unsupported(part)
  }
  return type.key.length > 0 ? type : unsupported(spec)
}

const hasIntervals = (type: SetType): boolean => (type.flags & SET_FLAGS.interval) !== 0
const typeId = (types: readonly DataType[]): number => types.reduce((id, type) => (id << 6) | type.id, 0)

/** The byte order as nft stores it in a set's user data, where it looks when it lists the elements. */
const byteOrder = (types: readonly DataType[]): number => (types.length > 1 ? 0 : types[0]!.isHostOrder ? 1 : 2)

/** Writes the attributes that define a set. `id` identifies it within its transaction. */
export function writeSetType(w: NetlinkWriter, type: SetType, id: number): void {
  const { key, data, size, timeoutMs } = type
  // Intervals are compared as big-endian numbers, and lookups do not convert their keys.
  if (hasIntervals(type) && key.some((t) => t.isHostOrder)) unsupported('intervals of this type')
  const hasFields = hasIntervals(type) && key.length > 1
  w.u32(3, type.flags | (data ? IS_MAP : 0) | (hasFields ? IS_CONCATENATION : 0))
  w.u32(4, typeId(key))
  w.u32(5, sizeOf(key))
  if (data === 'verdict') w.u32(6, VERDICT_TYPE)
  else if (data) w.attributes({ 6: typeId(data), 7: sizeOf(data) })
  if (size || hasFields)
    w.nest(9, () => {
      if (size) w.u32(1, size)
      if (hasFields)
        w.nest(2, () => {
          for (const field of key) w.attributes({ 1: { 1: field.size } })
        })
    })
  w.u32(10, id)
  if (timeoutMs) w.u64(11, timeoutMs)
  const orders = [key, ...(data && data !== 'verdict' ? [data] : [])]
  w.raw(13, Buffer.from(orders.flatMap((types, i) => [i, 4, byteOrder(types), 0, 0, 0])))
}

/** The elements in a list such as "{ tcp, udp }". */
export const elementsOf = (list: string | undefined): string[] =>
  (/^\{ (.+) \}$/.exec(list ?? '')?.[1] ?? unsupported(list)).split(', ')

/** Writes elements such as "10.0.0.0/8", "tcp . 80 : goto lb3" or "10.0.1.11 timeout 5m". */
export function writeElements(w: NetlinkWriter, type: SetType, elements: readonly string[]): void {
  const fits = w.nest(3, () => {
    for (const element of elements) writeElement(w, type, element)
  })
  if (!fits) unsupported(`${elements.length} elements in one command`)
}

function writeElement(w: NetlinkWriter, type: SetType, element: string): void {
  const [head, value] = element.split(' : ')
  const [key, timeout] = head!.split(' timeout ') as [string, string?]
  const interval = hasIntervals(type) ? intervalOf(type.key, key) : null
  w.nest(1, () => {
    w.nest(1, () => w.raw(1, interval ? interval.first : encode(type.key, key)))
    if (interval && type.key.length > 1) w.attributes({ 10: { 1: interval.last } })
    if (timeout !== undefined) w.u64(4, parseTime(timeout))
    if (value === undefined) return
    const data = type.data ?? unsupported(element)
    if (data === 'verdict') w.attributes({ 2: verdictData(...(value.split(' ') as [string, string])) })
    else w.nest(2, () => w.raw(1, encode(data, value)))
  })
  // With a key of one field, an interval is two elements. The second is the first value after it, if there is one.
  const end = interval && type.key.length === 1 ? successor(interval.last) : null
  if (end) w.attributes({ 1: { 1: { 1: end }, 3: INTERVAL_END } })
}

function intervalOf(types: readonly DataType[], key: string): { readonly first: Buffer; readonly last: Buffer } {
  const fields = key.split(' . ')
  if (fields.length !== types.length) unsupported(key)
  const [first, last] = [Buffer.alloc(sizeOf(types)), Buffer.alloc(sizeOf(types))]
  let at = 0
  for (const [i, type] of types.entries()) {
    const field = encodeInterval(type, fields[i]!)
    first.set(field.first, at)
    last.set(field.last, at)
    at += paddedSize(type)
  }
  return { first, last }
}

/** The next big-endian number; null after the highest. */
function successor(value: Buffer): Buffer | null {
  const at = value.findLastIndex((byte) => byte !== 0xff)
  if (at < 0) return null
  const next = Buffer.from(value).fill(0, at + 1)
  next[at]!++
  return next
}
