import type { NetNative } from '../native.js'
import type { ListedChain, ListedRule, Verdict } from './foreign/chains.js'
import { type NetlinkAttributes, type NetlinkMessage, readMessages } from './netlink-reader.js'
import { type Attributes, NetlinkWriter } from './netlink-writer.js'
import { PASS_AND_NODE_BITS, PASS_BIT, USER_CHAIN } from './pass-mark.js'
import { FAMILIES, type TableFamily } from './rule-expressions.js'
import { HOOKS } from './table-batch.js'
import { VERDICTS } from './table-sets.js'

/** The numbers in this file are from linux/netfilter/nf_tables.h. */
const [GET_TABLE, GET_CHAIN, GET_RULE, GET_ELEMENTS] = [1, 4, 7, 13]
const ALL_FAMILIES = 0
const [META_MARK, META_NFPROTO, META_L4PROTO] = [3, 15, 16]
const REJECT_TCP_RESET = 1

/** A chain without its rules. */
export type ChainHead = Omit<ListedChain, 'rules'>

/** An element of a set or map, in the bytes that `encode` makes. */
export interface ListedElement {
  readonly key: Buffer
  /** Empty in a set, and for a verdict. */
  readonly value: Buffer
}

/**
 * Reads the nftables ruleset of a network namespace by netlink. It requests only what its caller needs, and ignores
 * expressions and attributes that it does not know. So it does not matter which version of nft or iptables wrote them.
 * What does not exist reads as empty.
 */
export class TableReader {
  constructor(
    private readonly native: Pick<NetNative, 'netNftGet'>,
    private readonly netns: string | null,
  ) {}

  /** The chains of all tables in the families that `FAMILIES` has. */
  async chains(): Promise<ChainHead[]> {
    return (await this.#get(GET_CHAIN, ALL_FAMILIES, {}, true)).flatMap((m) => headOf(m) ?? [])
  }

  /** One chain with its rules; null if it does not exist. */
  async chain(family: TableFamily, table: string, name: string): Promise<ListedChain | null> {
    const [message] = await this.#get(GET_CHAIN, FAMILIES[family], { 1: table, 3: name }, false)
    const head = message && headOf(message)
    if (!head) return null
    const rules = await this.#get(GET_RULE, FAMILIES[family], { 1: table, 2: name }, true)
    return { ...head, rules: rules.map((m) => ruleOf(m.attributes)) }
  }

  /** The number of rules in each chain of a table. */
  async ruleCounts(family: TableFamily, table: string): Promise<Map<string, number>> {
    const chains = (await this.chains()).filter((c) => c.family === family && c.table === table)
    const counts = new Map(chains.map((c) => [c.name, 0]))
    for (const { attributes } of await this.#get(GET_RULE, FAMILIES[family], { 1: table }, true))
      counts.set(attributes.text(2), (counts.get(attributes.text(2)) ?? 0) + 1)
    return counts
  }

  /** The number of chains, sets, flowtables and stateful objects in a table. */
  async objectCount(family: TableFamily, table: string): Promise<number> {
    const [message] = await this.#get(GET_TABLE, FAMILIES[family], { 1: table }, false)
    return message?.attributes.number(3) ?? 0
  }

  /** The elements of a set or map without intervals. */
  async elements(family: TableFamily, table: string, set: string): Promise<ListedElement[]> {
    const messages = await this.#get(GET_ELEMENTS, FAMILIES[family], { 1: table, 2: set }, true)
    return messages.flatMap((m) =>
      m.attributes.list(3).map((e) => ({ key: e.nested(1).bytes(1), value: e.nested(2).bytes(1) })),
    )
  }

  async #get(type: number, family: number, filter: Attributes, isDump: boolean): Promise<NetlinkMessage[]> {
    const w = new NetlinkWriter()
    w.attributes(filter)
    return readMessages(await this.native.netNftGet(this.netns, type, family, w.bytes, isDump))
  }
}

const nameOf = <K extends string>(numbers: Readonly<Record<K, number>>, value: number | null): K | undefined =>
  (Object.keys(numbers) as K[]).find((name) => numbers[name] === value)

function headOf({ family: number, attributes: a }: NetlinkMessage): ChainHead | null {
  const family = nameOf(FAMILIES, number)
  if (!family) return null
  const hook = HOOKS[a.nested(4).number(1) ?? -1]
  const base =
    hook && a.text(7) === 'filter'
      ? { hook, priority: a.nested(4).number(2) ?? 0, drops: a.number(5) === VERDICTS.drop }
      : null
  return { family, table: a.text(1), name: a.text(3), isBase: hook !== undefined, base }
}

interface ListedExpression {
  /** For an extension of iptables, "match NAME" or "target NAME". */
  readonly name: string
  readonly data: NetlinkAttributes
}

/** Expressions that neither select packets nor decide about them. */
const WITHOUT_EFFECT: readonly string[] = ['counter', 'log', 'match comment']

function ruleOf(rule: NetlinkAttributes): ListedRule {
  const expressions = rule
    .list(4)
    .map((e): ListedExpression => {
      const [name, data] = [e.text(1), e.nested(2)]
      return { name: name === 'match' || name === 'target' ? `${name} ${data.text(1)}` : name, data }
    })
    .filter((e) => !WITHOUT_EFFECT.includes(e.name))
  const conditions = expressions.slice(0, -1)
  const last = expressions.at(-1)
  const verdict = last ? verdictOf(last) : null
  const jumpsToUserChain = (maskBits: number): boolean =>
    verdict?.kind === 'jump' &&
    verdict.to === USER_CHAIN &&
    conditions.some((_, i) => matchesPassBit(conditions.slice(i), maskBits))
  return {
    verdict: last && (conditions.length === 0 || isImpliedBy(last, conditions)) ? verdict : null,
    isOurs: verdict?.kind === 'accept' && matchesPassBit(conditions),
    relayFilter: jumpsToUserChain(PASS_AND_NODE_BITS) ? 'current' : jumpsToUserChain(PASS_BIT) ? 'outdated' : null,
    handle: rule.number(3) ?? 0,
  }
}

function verdictOf({ name, data }: ListedExpression): Verdict | null {
  if (name === 'reject' || name === 'target REJECT') return { kind: 'drop' }
  if (name !== 'immediate') return null
  const verdict = data.nested(2).nested(2)
  const kind = nameOf(VERDICTS, verdict.number(1))
  if (kind === undefined || kind === 'continue') return null
  return kind === 'jump' || kind === 'goto' ? { kind, to: verdict.text(2) } : { kind }
}

/** Whether the conditions are only the protocol match that nft adds to "reject with ...". */
function isImpliedBy(last: ListedExpression, conditions: readonly ListedExpression[]): boolean {
  if (last.name !== 'reject' || conditions.map((e) => e.name).join() !== 'meta,cmp') return false
  return conditions[0]!.data.number(2) === (last.data.number(1) === REJECT_TCP_RESET ? META_L4PROTO : META_NFPROTO)
}

/** Whether the conditions are those of ACCEPT_PASSED. After iptables-restore they may be an extension of iptables. */
function matchesPassBit(conditions: readonly ListedExpression[], maskBits = PASS_BIT): boolean {
  const has = (bytes: Buffer, bits: number, at = 0): boolean =>
    bytes.length >= at + 4 && bytes.readUInt32LE(at) === bits
  const [first, mask, value] = conditions
  const names = conditions.map((e) => e.name).join()
  if (names === 'match mark') return has(first!.data.bytes(3), PASS_BIT) && has(first!.data.bytes(3), maskBits, 4)
  return (
    names === 'meta,bitwise,cmp' &&
    first!.data.number(2) === META_MARK &&
    has(mask!.data.nested(4).bytes(1), maskBits) &&
    has(value!.data.nested(3).bytes(1), PASS_BIT)
  )
}
