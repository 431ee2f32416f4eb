import {
  type DataType,
  encode,
  encodeInterval,
  integer,
  isInterval,
  keyword,
  paddedSize,
  parseNumber,
  sizeOf,
  TYPES,
  unsupported,
} from './data-types.js'
import { type Expression, type Selector, selector, takeSelector } from './selectors.js'
import { elementsOf, SET_FLAGS, type SetType, VERDICTS, verdictData } from './table-sets.js'

/** The families of tables, with their numbers from linux/netfilter.h. */
export const FAMILIES = { inet: 1, ip: 2, bridge: 7, ip6: 10 } as const
/** The name of such a family. */
export type TableFamily = keyof typeof FAMILIES

/** The name of an anonymous set. The kernel puts a number into it. */
export const ANONYMOUS_SET = '__set%d'

/** What a rule needs from its table and its transaction. */
export interface RuleContext {
  readonly family: TableFamily
  /** The definition of a named set. @throws UnsupportedSyntax if it is unknown */
  setType(name: string): SetType
  /** Creates an anonymous set before the rule, and returns its id in the transaction. */
  addSet(type: SetType, elements: readonly string[]): number
}

/** A rule as the kernel stores it. */
export interface CompiledRule {
  readonly expressions: readonly Expression[]
  readonly comment: string | null
}

/**
 * Compiles a rule into the expressions that nft makes of it. Pure.
 * @throws UnsupportedSyntax
 */
export function compileRule(rule: string, context: RuleContext): CompiledRule {
  return new RuleCompiler(rule, context).compile()
}

/** A list in braces, bits in parentheses and a quoted string are one word each. */
const WORD = /\{[^}]*\}|\([^)]*\)|"[^"]*"|\S+/g

/** The numbers below are from linux/netfilter/nf_tables.h. */
const VERDICT_REGISTER = 0
const [EQUAL, NOT_EQUAL, AT_MOST, AT_LEAST] = [0, 1, 3, 5]
const OPERATORS = { '==': EQUAL, '!=': NOT_EQUAL }
const NAT_TYPES = { snat: 0, dnat: 1 }
const PORT_SPECIFIED = 2
const SET_UPDATES = { add: 0, update: 1 }
const GENERATORS = { inc: 0, random: 1 }
const [REJECT_ICMP, REJECT_TCP_RESET, REJECT_ICMPX] = [0, 1, 2]
const ICMP_CODES = {
  icmp: { 'host-unreachable': 1, 'port-unreachable': 3, 'admin-prohibited': 13 },
  icmpv6: { 'admin-prohibited': 1, 'addr-unreachable': 3, 'port-unreachable': 4 },
  icmpx: { 'port-unreachable': 1, 'host-unreachable': 2, 'admin-prohibited': 3 },
}

/** The register at an offset, in bytes, from the start of register 1. Registers from 8 on have 32 bits each. */
const registerAt = (offset: number): number => (offset === 0 ? 1 : 8 + offset / 4)

/** Every statement computes its operand in register 1. */
class RuleCompiler {
  readonly #words: string[]
  readonly #expressions: Expression[] = []
  /** For each selector, the constant that the rule has matched it with. Such a protocol needs no implicit match. */
  readonly #matched = new Map<Selector, string>()
  #comment: string | null = null

  constructor(
    rule: string,
    private readonly context: RuleContext,
  ) {
    this.#words = rule.match(WORD) ?? unsupported(rule)
  }

  compile(): CompiledRule {
    while (this.#words.length > 0) this.#statement()
    return { expressions: this.#expressions, comment: this.#comment }
  }

  #next(): string {
    return this.#words.shift() ?? unsupported(undefined)
  }

  /** Removes the next word if it is one of these. */
  #take<T extends string>(...words: readonly T[]): T | undefined {
    return words.includes(this.#words[0] as T) ? (this.#words.shift() as T) : undefined
  }

  #expect(word: string): void {
    if (!this.#take(word)) unsupported(this.#words[0])
  }

  #emit(...expression: Expression): void {
    this.#expressions.push(expression)
  }

  #statement(): void {
    const fields = this.#fields(this.#words)
    if (fields) {
      if (this.#take('set')) this.#assignment(fields)
      else this.#match(fields)
      return
    }
    const word = this.#next()
    if (Object.hasOwn(VERDICTS, word)) {
      const chain = word === 'jump' || word === 'goto' ? this.#next() : undefined
      this.#emit('immediate', { 1: VERDICT_REGISTER, 2: verdictData(word, chain) })
    } else if (word === 'counter' || word === 'notrack') this.#emit(word, {})
    else if (word === 'masquerade') this.#emit('masq', {})
    else if (word === 'dnat' || word === 'snat') this.#nat(word)
    else if (word === 'reject') this.#reject()
    else if (word === 'add' || word === 'update') this.#updateSet(word)
    else if (word === 'comment') this.#comment = this.#next().replace(/^"|"$/g, '')
    else unsupported(word)
  }

  /** Removes a selector or a concatenation of selectors from `words`; null if they start with something else. */
  #fields(words: string[]): Selector[] | null {
    const first = takeSelector(words)
    if (!first) return null
    const fields = [first]
    while (words[0] === '.') {
      words.shift()
      fields.push(takeSelector(words) ?? unsupported(words[0]))
    }
    return fields
  }

  /** Loads fields into consecutive registers, after the matches that their protocols imply. */
  #load(fields: readonly Selector[], offset = 0): void {
    for (const field of fields) this.#requireProtocol(field.protocol)
    let at = offset
    for (const field of fields) {
      this.#emit(...field.load(registerAt(at)))
      at += paddedSize(field.type)
    }
  }

  #requireProtocol(protocol: Selector['protocol']): void {
    const { family } = this.context
    if (protocol === undefined || protocol === family) return
    if (protocol === 'ether') {
      if (family !== 'bridge') this.#require('meta iiftype', protocol)
    } else if (protocol !== 'ip' && protocol !== 'ip6') {
      if (this.#matched.get(selector('ip protocol')) !== protocol) this.#require('meta l4proto', protocol)
    } else if (family === 'inet') this.#require('meta nfproto', protocol === 'ip' ? 'ipv4' : 'ipv6')
    else if (family === 'bridge') this.#require('meta protocol', protocol)
    else unsupported(`${protocol} in a table of family ${family}`)
  }

  #require(name: string, value: string): void {
    const field = selector(name)
    if (this.#matched.get(field) === value) return
    this.#load([field])
    this.#compare(EQUAL, encode([field.type], value))
    this.#matched.set(field, value)
  }

  #compare(operator: number, value: Uint8Array): void {
    this.#emit('cmp', { 1: 1, 2: operator, 3: { 1: value } })
  }

  #bitwise(mask: Uint8Array, xor: Uint8Array = Buffer.alloc(mask.length)): void {
    this.#emit('bitwise', { 1: 1, 2: 1, 3: mask.length, 4: { 1: mask }, 5: { 1: xor } })
  }

  /** Applies any "& BITS" and "| BITS" that follow. Returns whether there were some. */
  #bitOperations(types: readonly DataType[]): boolean {
    const count = this.#expressions.length
    for (let operator = this.#take('&', '|'); operator; operator = this.#take('&', '|')) {
      const bits = encode(types, this.#next())
      if (operator === '&') this.#bitwise(bits)
      else
        this.#bitwise(
          Uint8Array.from(bits, (byte) => ~byte),
          bits,
        )
    }
    return this.#expressions.length > count
  }

  #match(fields: readonly Selector[]): void {
    const types = fields.map((f) => f.type)
    this.#load(fields)
    const isMasked = this.#bitOperations(types)
    if (this.#take('vmap')) {
      this.#lookup(types, this.#next(), 'verdict')
      return
    }
    const written = this.#take('==', '!=')
    const operator = OPERATORS[written ?? '==']
    let value = this.#next()
    if (value.startsWith('{') && fields.length === 1 && elementsOf(value).length === 1) value = elementsOf(value)[0]!
    const type = types[0]!
    if (/^[@{]/.test(value)) this.#lookup(types, value, null, operator)
    else if (fields.length > 1) unsupported(value)
    else if (isInterval(type, value)) this.#matchInterval(type, value, operator)
    else if (type.isBitmask && !written && !isMasked) {
      this.#bitwise(encode(types, value))
      this.#compare(NOT_EQUAL, Buffer.alloc(type.size))
    } else if (type.format === 'string' && value.endsWith('*"'))
      this.#compare(operator, Buffer.from(value.slice(1, -2)))
    else {
      this.#compare(operator, encode(types, value))
      if (operator === EQUAL && !isMasked) this.#matched.set(fields[0]!, value)
    }
  }

  #matchInterval(type: DataType, value: string, operator: number): void {
    const { first, last } = encodeInterval(type, value)
    if (type.isHostOrder) this.#emit('byteorder', { 1: 1, 2: 1, 3: 1, 4: type.size, 5: type.size })
    if (value.includes('/')) {
      this.#bitwise(Uint8Array.from(first, (byte, i) => ~(byte ^ last[i]!)))
      this.#compare(operator, first)
    } else if (operator === EQUAL) {
      this.#compare(AT_LEAST, first)
      this.#compare(AT_MOST, last)
    } else this.#emit('range', { 1: 1, 2: NOT_EQUAL, 3: { 1: first }, 4: { 1: last } })
  }

  /** Looks register 1 up in "@NAME" or "{ ELEMENTS }". The value from a map replaces it. */
  #lookup(key: readonly DataType[], set: string, data: SetType['data'], operator = EQUAL): void {
    const result = data === null ? undefined : data === 'verdict' ? VERDICT_REGISTER : 1
    const attributes = { 2: 1, 3: result, 5: operator === NOT_EQUAL ? 1 : undefined }
    if (set.startsWith('@')) {
      this.#emit('lookup', { 1: set.slice(1), ...attributes })
      return
    }
    const elements = elementsOf(set)
    const hasIntervals = elements.some((e) => isInterval(key[0]!, e.split(' ')[0]!))
    const flags = SET_FLAGS.anonymous | SET_FLAGS.constant | (hasIntervals ? SET_FLAGS.interval : 0)
    const id = this.context.addSet({ key, data, flags, ...(hasIntervals ? {} : { size: elements.length }) }, elements)
    this.#emit('lookup', { 1: ANONYMOUS_SET, 4: id, ...attributes })
  }

  #assignment(fields: readonly Selector[]): void {
    const { store, type, protocol } = fields[0]!
    if (!store || fields.length > 1) unsupported('set')
    this.#requireProtocol(protocol)
    if (!this.#computed([type])) this.#emit('immediate', { 1: 1, 2: { 1: encode([type], this.#next()) } })
    this.#emit(...store)
  }

  /**
   * Computes a value that depends on the packet, and returns its types. Null if a constant follows. `wanted` are the
   * types of the values in an anonymous map.
   */
  #computed(wanted: readonly DataType[]): readonly DataType[] | null {
    const types = this.#generated() ?? this.#loaded()
    if (!types || !this.#take('map')) return types
    const map = this.#next()
    const data = map.startsWith('@') ? this.context.setType(map.slice(1)).data : wanted
    if (data === null || data === 'verdict') unsupported(map)
    this.#lookup(types, map, data)
    return data
  }

  #loaded(): DataType[] | null {
    const fields = this.#fields(this.#words)
    if (!fields) return null
    const types = fields.map((f) => f.type)
    this.#load(fields)
    this.#bitOperations(types)
    return types
  }

  /** "numgen random mod N" or "jhash FIELDS mod N seed S", each with an optional offset. */
  #generated(): DataType[] | null {
    const option = (name: string): number | undefined => (this.#take(name) ? parseNumber(this.#next()) : undefined)
    const modulus = (): number => option('mod') ?? unsupported(this.#words[0])
    if (this.#take('numgen')) {
      const generator = keyword(GENERATORS, this.#next())
      this.#emit('numgen', { 1: 1, 2: modulus(), 3: generator, 4: option('offset') ?? 0 })
    } else if (this.#take('jhash')) {
      const fields = this.#fields(this.#words) ?? unsupported(this.#words[0])
      const source = 16 // the offset of register 2
      this.#load(fields, source)
      const input = { 1: registerAt(source), 2: 1, 3: sizeOf(fields.map((f) => f.type)) }
      this.#emit('hash', { ...input, 4: modulus(), 5: option('seed'), 6: option('offset') ?? 0, 7: 0 })
    } else return null
    return [integer(4, true)]
  }

  #nat(kind: keyof typeof NAT_TYPES): void {
    const family = this.#take('ip', 'ip6') ?? this.context.family
    const address = keyword<DataType>({ ip: TYPES.ipv4_addr, ip6: TYPES.ipv6_addr }, family)
    this.#expect('to')
    const types = this.#computed([address]) ?? this.#natTarget(address)
    if (types[0] !== address) unsupported(`${kind} to a value that is no address`)
    const port = types.length > 1 ? { 5: registerAt(address.size), 7: PORT_SPECIFIED } : {}
    this.#emit('nat', { 1: NAT_TYPES[kind], 2: FAMILIES[family], 3: 1, ...port })
  }

  /** Loads a constant "ADDRESS", "IPV4:PORT" or "[IPV6]:PORT". */
  #natTarget(address: DataType): DataType[] {
    const target = this.#next()
    const [, host = target, port] = /^([\d.]+):(\d+)$/.exec(target) ?? /^\[(.+)\]:(\d+)$/.exec(target) ?? []
    this.#emit('immediate', { 1: 1, 2: { 1: encode([address], host) } })
    if (port === undefined) return [address]
    this.#emit('immediate', { 1: registerAt(address.size), 2: { 1: encode([TYPES.inet_service], port) } })
    return [address, TYPES.inet_service]
  }

  #reject(): void {
    const { family } = this.context
    const hasReason = this.#take('with') !== undefined
    const protocol = hasReason ? this.#next() : family === 'ip' ? 'icmp' : family === 'ip6' ? 'icmpv6' : 'icmpx'
    if (protocol === 'tcp') {
      this.#expect('reset')
      this.#requireProtocol('tcp')
      this.#emit('reject', { 1: REJECT_TCP_RESET, 2: Uint8Array.of(0) })
      return
    }
    this.#take('type')
    const codes = keyword<Readonly<Record<string, number>>>(ICMP_CODES, protocol)
    const code = Uint8Array.of(keyword(codes, hasReason ? this.#next() : 'port-unreachable'))
    if (protocol !== 'icmpx') this.#requireProtocol(protocol === 'icmp' ? 'ip' : 'ip6')
    this.#emit('reject', { 1: protocol === 'icmpx' ? REJECT_ICMPX : REJECT_ICMP, 2: code })
  }

  /** "update @NAME { FIELDS }". */
  #updateSet(operation: keyof typeof SET_UPDATES): void {
    const [set, key] = [this.#next(), this.#next()]
    const words = elementsOf(key).join(', ').split(' ')
    const fields = this.#fields(words)
    if (!fields || words.length > 0 || !set.startsWith('@')) unsupported(key)
    this.#load(fields)
    this.#emit('dynset', { 1: set.slice(1), 3: SET_UPDATES[operation], 4: 1 })
  }
}
