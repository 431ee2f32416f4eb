import { keyword, parseNumber, UnsupportedSyntax, unsupported } from './data-types.js'
import { NetlinkWriter } from './netlink-writer.js'
import { ANONYMOUS_SET, compileRule, FAMILIES, type TableFamily } from './rule-expressions.js'
import { ELEMENTS_PER_COMMAND, type SetSpecs } from './table-model.js'
import { elementsOf, parseSetType, type SetType, VERDICTS, writeElements, writeSetType } from './table-sets.js'

/**
 * Compiles nft commands, one on each line, into netlink messages that are one transaction. The sequence number of a
 * message is the number of its command, from 1. `sets` has the definitions of sets that the commands use and do not
 * create. Null if a command is outside the supported subset of nft's syntax. Pure.
 */
export function tableBatch(commands: string, sets: SetSpecs = {}): Buffer | null {
  const lines = commandLines(commands)
  if (lines.length === 0) return null
  try {
    return new Transaction(sets).compile(lines)
  } catch (e) {
    if (e instanceof UnsupportedSyntax) return null
    throw e
  }
}

/** The commands in a text. */
export const commandLines = (commands: string): string[] => commands.split('\n').filter((l) => l !== '')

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
  'insert rule': 6,
  'delete rule': 8,
  // This deletes rules. Without a handle, it deletes all rules of the chain.
  'flush chain': 8,
  'add set': 9,
  'add map': 9,
  'add element': 12,
  'delete element': 14,
} as const
type Verb = keyof typeof MESSAGES

/** The hooks, by their numbers in linux/netfilter.h. */
export const HOOKS: readonly string[] = ['prerouting', 'input', 'forward', 'output', 'postrouting', 'ingress']
const PRIORITIES = { raw: -300, mangle: -150, dstnat: -100, filter: 0, security: 50, srcnat: 100 }
const BRIDGE_PRIORITIES = { dstnat: -300, filter: -200, out: 100, srcnat: 300 }
const COMMENT = 0
/** From linux/netlink.h. */
const ACK = 4
const CREATE = 0x400
const APPEND = 0x800

const COMMAND = /^(\w+ \w+) (\w+) ([\w.-]+)(?: ([^\s;]+))?(?: (.+))?$/
const BASE_CHAIN = /^\{ type (\w+) hook (\w+) priority ([a-z]+|-?\d+)(?: ([+-] \d+))?;(?: policy (\w+);)? \}$/

interface Command {
  readonly number: number
  readonly verb: Verb
  readonly family: TableFamily
  readonly table: string
  /** The chain or set. */
  readonly name: string | undefined
  readonly rest: string | undefined
  /** ACK for the last command, or 0. */
  readonly flags: number
}

class Transaction {
  readonly #w = new NetlinkWriter()
  /** By "FAMILY TABLE NAME". */
  readonly #setTypes = new Map<string, SetType>()
  #lastSetId = 0

  constructor(private readonly sets: SetSpecs) {}

  compile(lines: readonly string[]): Buffer {
    const w = this.#w
    w.message(BEGIN, 0, 0, 0, SUBSYSTEM)
    w.end()
    for (const [i, line] of lines.entries()) {
      const [, verb, family, table, name, rest] = COMMAND.exec(line) ?? unsupported(line)
      const flags = i === lines.length - 1 ? ACK : 0
      this.#command({
        number: i + 1,
        verb: verb as Verb,
        family: family as TableFamily,
        table: table!,
        name,
        rest,
        flags,
      })
    }
    w.message(END, 0, lines.length + 1, 0, SUBSYSTEM)
    w.end()
    return w.bytes
  }

  #message(c: Command, content: () => void): void {
    const flags = /^(add|insert) /.test(c.verb) ? CREATE | (c.verb === 'add rule' ? APPEND : 0) : 0
    const type = (SUBSYSTEM << 8) | keyword(MESSAGES, c.verb)
    this.#w.message(type, flags | c.flags, c.number, keyword(FAMILIES, c.family))
    this.#w.text(1, c.table)
    content()
    this.#w.end()
  }

  #command(c: Command): void {
    const w = this.#w
    const { verb, name, rest } = c
    if (verb === 'add rule' || verb === 'insert rule') {
      this.#addRule(c)
      return
    }
    this.#message(c, () => {
      if (verb.endsWith(' table') !== (name === undefined)) unsupported(name)
      if (name === undefined) return
      w.text(verb === 'add chain' || verb === 'delete chain' ? 3 : 2, name)
      if (verb === 'add set' || verb === 'add map') {
        const type = parseSetType(/^\{ (.+) \}$/.exec(rest ?? '')?.[1] ?? unsupported(rest))
        this.#setTypes.set(`${c.family} ${c.table} ${name}`, type)
        writeSetType(w, type, ++this.#lastSetId)
      } else if (verb.endsWith(' element')) writeElements(w, this.#setType(c, name), elementsOf(rest))
      else if (verb === 'delete rule') w.u64(3, parseNumber(/^handle (\d+)$/.exec(rest ?? '')?.[1]))
      else if (verb === 'add chain' && rest !== undefined) writeHook(w, c.family, rest)
      else if (rest !== undefined) unsupported(rest)
    })
  }

  #setType(c: Command, name: string): SetType {
    const key = `${c.family} ${c.table} ${name}`
    return this.#setTypes.getOrInsertComputed(key, () => parseSetType(keyword(this.sets, name).spec))
  }

  #addRule(c: Command): void {
    const w = this.#w
    const [, position, rule] = /^(?:position (\d+) )?(.+)$/.exec(c.rest ?? '') ?? unsupported(c.rest)
    const { expressions, comment } = compileRule(rule!, {
      family: c.family,
      setType: (name) => this.#setType(c, name),
      addSet: (type, elements) => this.#addAnonymousSet(c, type, elements),
    })
    this.#message(c, () => {
      w.text(2, c.name!)
      w.nest(4, () => {
        for (const [name, attributes] of expressions) w.attributes({ 1: { 1: name, 2: attributes } })
      })
      if (position !== undefined) w.u64(6, Number(position))
      if (comment !== null) w.raw(7, Buffer.from([COMMENT, Buffer.byteLength(comment) + 1, ...Buffer.from(comment), 0]))
    })
  }

  #addAnonymousSet(rule: Command, type: SetType, elements: readonly string[]): number {
    const w = this.#w
    const id = ++this.#lastSetId
    this.#message({ ...rule, verb: 'add set', flags: 0 }, () => {
      w.text(2, ANONYMOUS_SET)
      writeSetType(w, type, id)
    })
    for (let i = 0; i < elements.length; i += ELEMENTS_PER_COMMAND)
      this.#message({ ...rule, verb: 'add element', flags: 0 }, () => {
        w.attributes({ 2: ANONYMOUS_SET, 4: id })
        writeElements(w, type, elements.slice(i, i + ELEMENTS_PER_COMMAND))
      })
    return id
  }
}

/** Writes what makes a chain a base chain: "{ type filter hook input priority filter - 5; policy accept; }". */
function writeHook(w: NetlinkWriter, family: TableFamily, definition: string): void {
  const [, type, hook, priority, offset = '0', policy] = BASE_CHAIN.exec(definition) ?? unsupported(definition)
  if (!HOOKS.includes(hook!)) unsupported(hook)
  const names: Readonly<Record<string, number>> = family === 'bridge' ? BRIDGE_PRIORITIES : PRIORITIES
  const base = /\d/.test(priority!) ? Number(priority) : keyword(names, priority)
  w.attributes({
    4: { 1: HOOKS.indexOf(hook!), 2: base + Number(offset.replace(' ', '')) },
    5: policy === undefined ? undefined : keyword(VERDICTS, policy),
    7: type,
  })
}
