import { acceptsPassed, relayFilterOf } from '../pass-mark.js'

/** What a rule does with every packet, if it has no condition. */
export type Verdict =
  { readonly kind: 'accept' | 'drop' | 'return' } | { readonly kind: 'jump' | 'goto'; readonly to: string }

/** A rule in a chain of another program. */
export interface ListedRule {
  /** Null if the rule has a condition or decides nothing. */
  readonly verdict: Verdict | null
  readonly isOurs: boolean
  /** Set if it is our jump from INPUT to DOCKER-USER. */
  readonly relayFilter: 'current' | 'outdated' | null
  /** The handle that nft gives the rule; for iptables-legacy the number of the rule, from 1. */
  readonly handle: number
}

/** A chain of another program. */
export interface ListedChain {
  readonly family: string
  readonly table: string
  readonly name: string
  /** Whether the chain is attached to one of the kernel's hooks. */
  readonly isBase: boolean
  /** Null if the chain is not attached to a hook that filters packets. */
  readonly base: { readonly hook: string; readonly priority: number; readonly drops: boolean } | null
  readonly rules: readonly ListedRule[]
}

/**
 * The change that a chain needs for our rule: the handles of rules to remove, and where to insert the rule: before the
 * rule with this handle, or at the end (null). `insert` is null if nothing is to be inserted.
 */
export interface Placement {
  readonly remove: readonly number[]
  readonly insert: { readonly before: number | null } | null
}

const NOTHING: Placement = { remove: [], insert: null }

/** After these chains ufw only has its default left. The first of them writes "[UFW BLOCK]" into the log. */
const UFW_DEFAULT = /^ufw6?-(after|reject|track)/

type Building = { -readonly [K in keyof Omit<ListedChain, 'rules'>]: ListedChain[K] } & { rules: ListedRule[] }

/** Reads the chains of the filter table from the output of `iptables-save`. */
export function parseSaved(family: 'ip' | 'ip6', saved: string): ListedChain[] {
  const chains = new Map<string, Building>()
  for (const line of saved.split('\n')) {
    const [, name, policy] = /^:(\S+) (\S+)/.exec(line) ?? []
    if (name) {
      const base = policy === '-' ? null : { hook: name.toLowerCase(), priority: 0, drops: policy === 'DROP' }
      chains.set(name, { family, table: 'filter', name, isBase: base !== null, base, rules: [] })
    }
    const [, chain, rule] = /^-A (\S+) (.*)$/.exec(line) ?? []
    const rules = chain ? chains.get(chain)?.rules : undefined
    rules?.push({
      verdict: savedVerdict(rule!),
      isOurs: acceptsPassed(rule!),
      relayFilter: relayFilterOf(rule!),
      handle: rules.length + 1,
    })
  }
  return [...chains.values()]
}

const XT_VERDICTS: Readonly<Record<string, 'accept' | 'drop' | 'return'>> = {
  ACCEPT: 'accept',
  DROP: 'drop',
  REJECT: 'drop',
  RETURN: 'return',
}

function savedVerdict(rule: string): Verdict | null {
  const bare = rule.replace(/-m comment --comment ("[^"]*"|\S+)\s*/, '')
  const [, option, target] = /^-([jg]) (\S+)( --reject-with \S+)?$/.exec(bare) ?? []
  if (!target || target === 'LOG' || target === 'NFLOG') return null
  const kind = XT_VERDICTS[target]
  return kind ? { kind } : { kind: option === 'g' ? 'goto' : 'jump', to: target }
}

/** The chains that packets go to without a condition. They decide what happens by default. */
export const unconditionalTargets = (c: ListedChain): string[] =>
  c.rules.flatMap(({ verdict }) => (verdict && 'to' in verdict ? [verdict.to] : []))

/**
 * Decides where a base chain of another program needs our accept. It is only needed where packets are dropped by
 * default, and is placed right before that default, so that everything the owner blocks or opens explicitly stays in
 * effect. `others` has the chains of the same table that packets go to without a condition.
 */
export function placeAccept(chain: ListedChain, others: ReadonlyMap<string, ListedChain>): Placement {
  const rules = chain.rules.filter((r) => !r.isOurs)
  const mine = chain.rules.filter((r) => r.isOurs)
  const remove = mine.map((r) => r.handle)
  let ufw: number | null = null
  let end: { fate: DefaultAction; at: number | null } = { fate: chain.base?.drops ? 'drop' : 'accept', at: null }
  for (const r of rules) {
    if (ufw === null && r.verdict && 'to' in r.verdict && UFW_DEFAULT.test(r.verdict.to)) ufw = r.handle
    const fate = defaultActionOf(r.verdict, others, 0)
    if (fate === null) continue
    end = { fate: fate === 'return' ? end.fate : fate, at: r.handle }
    break
  }
  if (end.fate !== 'drop') return { remove, insert: null }
  const before = ufw ?? end.at
  const next = mine.length === 1 ? (chain.rules[chain.rules.indexOf(mine[0]!) + 1]?.handle ?? null) : undefined
  return next === before ? NOTHING : { remove, insert: { before } }
}

type DefaultAction = 'accept' | 'drop' | 'return'

/** The most jumps that are followed. iptables allows no loops, so this only matters for a broken listing. */
const MAX_DEPTH = 16

/** What happens to a packet that matches no condition; null if it goes on to the next rule. */
function defaultActionOf(
  v: Verdict | null,
  others: ReadonlyMap<string, ListedChain>,
  depth: number,
): DefaultAction | null {
  if (v === null) return null
  if (!('to' in v)) return v.kind
  for (const r of depth < MAX_DEPTH ? (others.get(v.to)?.rules ?? []) : []) {
    const fate = defaultActionOf(r.verdict, others, depth + 1)
    if (fate === null) continue
    if (fate === 'return') break
    return fate
  }
  // At the end of a chain that was entered by goto, a packet returns to the place of the last jump.
  return v.kind === 'goto' ? 'return' : null
}
