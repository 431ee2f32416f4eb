import { NetlinkWriter } from './netlink-writer.js'
import { bytesOf, type TableFamily, writeRule } from './rule-expressions.js'

/** From linux/netfilter/nf_tables.h and nfnetlink.h. */
const SUBSYSTEM = 10
const BEGIN = 0x10
const END = 0x11
const MESSAGES = {
  'add table': 0,
  'delete table': 2,
  'add chain': 3,
  'delete chain': 5,
  'add rule': 6,
  // This deletes rules. Without a handle, it deletes all rules of the chain.
  'flush chain': 8,
  'add set': 9,
  'add map': 9,
  'add element': 12,
  'delete element': 14,
} as const
const FAMILIES = { ip: 2, ip6: 10 } as const
const GOTO = -4
const HOOKS: Readonly<Record<string, number>> = { prerouting: 0, forward: 2, output: 3 }
const ACCEPT = 1
const PRIORITIES: Readonly<Record<string, number>> = { filter: 0, raw: -300 }
const IS_MAP = 8
const HAS_TIMEOUTS = 0x10
/** From linux/netlink.h. */
const ACK = 4
const CREATE = 0x400
const APPEND = 0x800

/**
 * The data types of nft with their numbers, sizes in bytes, and byte orders (1 is that of the machine, 2 big-endian).
 */
const TYPES: Readonly<Record<string, { readonly id: number; readonly size: number; readonly order: number }>> = {
  ipv4_addr: { id: 7, size: 4, order: 2 },
  ipv6_addr: { id: 8, size: 16, order: 2 },
  mark: { id: 19, size: 4, order: 1 },
}
const VERDICT = 0xffffff00

const COMMAND = /^((?:add|delete|flush) (?:table|set|map|chain|rule|element)) (ip6?) (\S+)(?: (\S+))?(?: (.+))?$/
const BASE_CHAIN = /^\{ type (\S+) hook (prerouting|forward|output) priority (\S+); policy accept; \}$/
const SET = /^\{ type ([^:;]+?)(?: : (\S+))?;( flags timeout;)?(?: size (\d+);)? \}$/
/** An element, such as "3 . 10.0.1.100 : 10.0.1.11", "10.0.1.100 : 3", "3 : goto lb3" or "10.0.1.11 timeout 5m". */
const ELEMENT = /^(?:(\d+) \. )?([\da-f.:]+)(?: timeout (\d+)m)?(?: : (?:goto (\S+)|([\da-f.:]+)))?$/

/** The bytes of an address in network order, or of a mark in the order of the machine; null if it is neither. */
function bytesFrom(written: string): Buffer | null {
  if (!/^\d+$/.test(written)) return bytesOf(written)
  const b = Buffer.alloc(4)
  b.writeUInt32LE(Number(written))
  return b
}

/**
 * Elements that lead from an IPv4 address, perhaps with a mark, to an address or number. There are thousands of them,
 * so they are written by changing a template.
 */
const ADDRESS = Array.from({ length: 4 }, () => '(25[0-5]|2[0-4]\\d|1?\\d?\\d)').join('\\.')
const PLAIN_ELEMENT = new RegExp(`^(?:(\\d+) \\. )?${ADDRESS} : (?:${ADDRESS}|(\\d+))$`)

/** Writes such an element with zeros for its values. `keySize` is in bytes. */
function plainTemplate(keySize: number): Uint8Array {
  const w = new NetlinkWriter()
  w.nest(1, () => {
    w.nest(1, () => w.raw(1, Buffer.alloc(keySize)))
    w.nest(2, () => w.raw(1, Buffer.alloc(4)))
  })
  return w.bytes
}
const PLAIN = { withMark: plainTemplate(8), withoutMark: plainTemplate(4) }
/**
 * The position of the key in the template, and the distance from its end to the value, in bytes. These are the headers
 * of three attributes and of two.
 */
const KEY_AT = 12
const VALUE_BEHIND_KEY = 8

function writePlainElement(w: NetlinkWriter, m: readonly (string | undefined)[]): void {
  let at = KEY_AT + w.put(m[1] === undefined ? PLAIN.withoutMark : PLAIN.withMark)
  const number = (text: string): void => {
    const n = Number(text)
    for (let shift = 0; shift < 32; shift += 8) w.set(at++, n >>> shift)
  }
  if (m[1] !== undefined) number(m[1])
  for (let i = 2; i < 6; i++) w.set(at++, Number(m[i]))
  at += VALUE_BEHIND_KEY
  if (m[10] !== undefined) number(m[10])
  else for (let i = 6; i < 10; i++) w.set(at++, Number(m[i]))
}

function writeElement(w: NetlinkWriter, written: string): boolean {
  const plain = PLAIN_ELEMENT.exec(written)
  if (plain) {
    writePlainElement(w, plain)
    return true
  }
  const m = ELEMENT.exec(written)
  const key = m && bytesFrom(m[2]!)
  if (!m || !key) return false
  const [, mark, , minutes, chain, to] = m
  const value = to === undefined ? null : bytesFrom(to)
  if (to !== undefined && !value) return false
  return w.nest(1, () => {
    w.nest(1, () => w.raw(1, mark === undefined ? key : Buffer.concat([bytesFrom(mark)!, key])))
    if (value) w.nest(2, () => w.raw(1, value))
    if (chain)
      w.nest(2, () =>
        w.nest(2, () => {
          w.u32(1, GOTO)
          w.text(2, chain)
        }),
      )
    if (minutes) w.u64(4, Number(minutes) * 60_000)
  })
}

/**
 * Writes the definition of a set or map. `number` is that of the message. It also identifies the set, which needs a
 * number of its own in the transaction.
 */
function writeSet(w: NetlinkWriter, written: string, number: number): boolean {
  const [, types, to, timeouts, size] = SET.exec(written) ?? []
  const key = types?.split(' . ').map((name) => TYPES[name])
  if (!key?.every((t) => t !== undefined)) return false
  const data = to === undefined || to === 'verdict' ? null : TYPES[to]
  if (data === undefined) return false
  w.u32(3, (to === undefined ? 0 : IS_MAP) | (timeouts ? HAS_TIMEOUTS : 0))
  w.u32(
    4,
    key.reduce((id, t) => (id << 6) | t.id, 0),
  )
  w.u32(
    5,
    key.reduce((size, t) => size + t.size, 0),
  )
  if (to !== undefined) w.u32(6, data ? data.id : VERDICT)
  if (data) w.u32(7, data.size)
  if (size) w.nest(9, () => w.u32(1, Number(size)))
  w.u32(10, number)
  // nft reads the byte orders from here when it lists the elements.
  const order = (what: number, value: number): number[] => [what, 4, value, 0, 0, 0]
  w.raw(13, Buffer.from([...order(0, key.length > 1 ? 0 : key[0]!.order), ...(data ? order(1, data.order) : [])]))
  return true
}

function writeChain(w: NetlinkWriter, written: string | undefined): boolean {
  if (written === undefined) return true
  const m = BASE_CHAIN.exec(written)
  const priority = m && (PRIORITIES[m[3]!] ?? Number(m[3]))
  if (!m || !Number.isInteger(priority)) return false
  w.text(7, m[1]!)
  w.u32(5, ACCEPT)
  return w.nest(4, () => {
    w.u32(1, HOOKS[m[2]!]!)
    w.u32(2, priority!)
  })
}

/** Writes what follows the table in a command. Returns false for a command that is unknown here. */
function writeBody(w: NetlinkWriter, command: string, family: TableFamily, line: readonly string[], number: number) {
  const [name, rest] = line
  if (command.endsWith(' table')) return name === undefined
  if (name === undefined) return false
  switch (command) {
    case 'add chain':
      w.text(3, name)
      return writeChain(w, rest)
    case 'delete chain':
      w.text(3, name)
      return rest === undefined
    case 'flush chain':
      w.text(2, name)
      return rest === undefined
    case 'add rule': {
      w.text(2, name)
      let isKnown = rest !== undefined
      return w.nest(4, () => (isKnown &&= writeRule(w, family, rest!))) && isKnown
    }
    case 'add set':
    case 'add map':
      w.text(2, name)
      return rest !== undefined && writeSet(w, rest, number)
    default: {
      w.text(2, name)
      let isKnown = rest?.startsWith('{ ') === true
      const fits = w.nest(3, () => {
        if (isKnown)
          isKnown = rest!
            .slice(2, -2)
            .split(', ')
            .every((e) => writeElement(w, e))
      })
      return isKnown && fits
    }
  }
}

/**
 * Turns nft's commands for the tables of containers into messages for the kernel, as one transaction. It can be sent in
 * many namespaces (`netBatch`), which takes much less time than running the commands in each. Null if one of the
 * commands is unknown here. Pure.
 */
export function tableBatch(commands: string): Buffer | null {
  const lines = commands.split('\n').filter((l) => l !== '')
  if (lines.length === 0) return null
  const w = new NetlinkWriter()
  w.message(BEGIN, 0, 0, 0, SUBSYSTEM)
  w.end()
  for (const [i, line] of lines.entries()) {
    const m = COMMAND.exec(line)
    const type = m && MESSAGES[m[1] as keyof typeof MESSAGES]
    if (!m || type === undefined || type === null) return null
    const [, command, family, table, ...rest] = m as unknown as [string, string, TableFamily, string, string, string]
    const flags = command.startsWith('add ') ? CREATE | (command === 'add rule' ? APPEND : 0) : 0
    w.message((SUBSYSTEM << 8) | type, flags | (i === lines.length - 1 ? ACK : 0), i + 1, FAMILIES[family])
    w.text(1, table)
    if (!writeBody(w, command, family, rest, i + 1)) return null
    w.end()
  }
  w.message(END, 0, lines.length + 1, 0, SUBSYSTEM)
  w.end()
  return w.bytes
}
