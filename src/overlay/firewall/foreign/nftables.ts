import { realpath } from 'node:fs/promises'
import { programPath } from '../../find-program.js'
import type { NetNative } from '../../native.js'
import { ACCEPT_PASSED, FILTER_RELAYED, PASS_PRIORITY, USER_CHAIN } from '../pass-mark.js'
import type { TableFamily } from '../rule-expressions.js'
import { type ChainHead, TableReader } from '../table-reader.js'
import { type ListedChain, type ListedRule, placeAccept, unconditionalTargets } from './chains.js'

/** The hooks of the kernel at which other firewalls may drop our traffic. */
export type Hook = 'forward' | 'input'

const FORWARD_JUMP = {
  name: 'FORWARD',
  rule: `counter jump ${USER_CHAIN}`,
  isJump: (r: ListedRule): boolean => r.verdict !== null && 'to' in r.verdict && r.verdict.to === USER_CHAIN,
}
const INPUT_JUMP = { name: 'INPUT', rule: FILTER_RELAYED, isJump: (r: ListedRule): boolean => r.relayFilter !== null }
/** The built-in chains that jump to DOCKER-USER. */
const USER_JUMPS = { ip: [FORWARD_JUMP], ip6: [FORWARD_JUMP, INPUT_JUMP] }

/** The most chains that are read for one base chain, following rules without a condition. */
const MAX_CHAINS = 100

/** The tables of other programs in nftables, including those of `iptables`. */
export class ForeignTables {
  readonly #reader: TableReader

  constructor(native: Pick<NetNative, 'netNftGet'>) {
    this.#reader = new TableReader(native, null)
  }

  /**
   * The commands that each table needs, by its "FAMILY NAME"; those of one table must run together. `hooks` are the
   * hooks at which our accept is wanted. At others it is removed.
   */
  async changes(own: (table: string) => boolean, hooks: readonly Hook[]): Promise<Map<string, string>> {
    const all = await this.#reader.chains()
    const changes = new Map<string, string>()
    for (const head of all) {
      const id = `${head.family} ${head.table}`
      const hook = head.base?.hook
      if (own(id) || !['ip', 'ip6', 'inet'].includes(head.family) || (hook !== 'forward' && hook !== 'input')) continue
      // Before our own chains no packet is marked yet, so a rule there would accept nothing.
      if (head.base!.priority <= PASS_PRIORITY) continue
      const commands = await this.#accept(head, hooks.includes(hook))
      if (commands !== '') changes.set(id, (changes.get(id) ?? '') + commands)
    }
    return changes
  }

  /**
   * The commands that create the chain for the operator's own rules, if `iptables` works on nftables on this host.
   * People expect it to exist. "" if there is nothing to do.
   */
  async userChain(family: 'ip' | 'ip6'): Promise<string> {
    const table = `${family} filter`
    const commands: string[] = []
    let forward: ListedChain | null = null
    for (const { name, rule, isJump } of USER_JUMPS[family]) {
      const chain = await this.#list(`${table} ${name}`)
      if (name === 'FORWARD') forward = chain
      const jumps = chain?.rules.filter(isJump) ?? []
      const outdated = jumps.filter((r) => r.relayFilter === 'outdated')
      commands.push(...outdated.map((r) => `delete rule ${table} ${name} handle ${r.handle}`))
      if (jumps.length > outdated.length) continue
      // The chain must be exactly as iptables creates it, or iptables could not use the table any more.
      const hook = `type filter hook ${name.toLowerCase()} priority 0; policy accept;`
      commands.push(
        ...(chain ? [] : [`add chain ${table} ${name} { ${hook} }`]),
        `insert rule ${table} ${name} ${rule}`,
      )
    }
    if (commands.length === 0) return ''
    if (!(await usesNftables()) && !(forward && (await this.#list(`${table} ${USER_CHAIN}`)))) return ''
    return [`add table ${table}`, `add chain ${table} ${USER_CHAIN}`, ...commands, ''].join('\n')
  }

  /**
   * The commands that remove the operator's chain. "" if it is in use: it has rules, or another engine is there that
   * needs it too.
   */
  async dropUserChain(family: 'ip' | 'ip6'): Promise<string> {
    const table = `${family} filter`
    const user = await this.#list(`${table} ${USER_CHAIN}`)
    if (!user || user.rules.length > 0 || (await this.#list(`${table} DOCKER`))) return ''
    const commands: string[] = []
    const unused = [USER_CHAIN]
    for (const { name, isJump } of USER_JUMPS[family]) {
      const chain = await this.#list(`${table} ${name}`)
      if (!chain && name === 'FORWARD') return ''
      if (!chain) continue
      commands.push(...chain.rules.filter(isJump).map((r) => `delete rule ${table} ${name} handle ${r.handle}`))
      // A base chain that accepts everything has no effect, and iptables creates it when needed. So it only stays if
      // others have rules in it.
      if (chain.rules.every(isJump) && !chain.base?.drops) unused.push(name)
    }
    commands.push(...unused.map((name) => `delete chain ${table} ${name}`))
    if ((await this.#reader.objectCount(family, 'filter')) === unused.length) commands.push(`delete table ${table}`)
    return `${commands.join('\n')}\n`
  }

  async #accept(head: ChainHead, isWanted: boolean): Promise<string> {
    const at = `${head.family} ${head.table}`
    const chain = await this.#list(`${at} ${head.name}`)
    if (!chain) return ''
    const mine = chain.rules.filter((r) => r.isOurs).map((r) => r.handle)
    const { remove, insert } = isWanted
      ? placeAccept(chain, await this.#reached(chain))
      : { remove: mine, insert: null }
    const place = insert?.before == null ? 'add rule' : 'insert rule'
    const before = insert?.before == null ? '' : ` position ${insert.before}`
    return [
      ...(insert ? [`${place} ${at} ${head.name}${before} ${ACCEPT_PASSED}\n`] : []),
      ...remove.map((h) => `delete rule ${at} ${head.name} handle ${h}\n`),
    ].join('')
  }

  /** The chains of the same table that every packet goes to, whatever it is. */
  async #reached(chain: ListedChain): Promise<Map<string, ListedChain>> {
    const found = new Map<string, ListedChain>()
    const names = unconditionalTargets(chain)
    for (let name = names.shift(); name !== undefined && found.size < MAX_CHAINS; name = names.shift()) {
      if (found.has(name)) continue
      const next = await this.#list(`${chain.family} ${chain.table} ${name}`)
      if (!next) continue
      found.set(name, next)
      names.push(...unconditionalTargets(next))
    }
    return found
  }

  /** Reads a chain by its "FAMILY TABLE NAME"; null if it does not exist. */
  #list(chain: string): Promise<ListedChain | null> {
    return this.#reader.chain(...(chain.split(' ') as [TableFamily, string, string]))
  }
}

/** Whether there is an `iptables` on this host that works on nftables. */
async function usesNftables(): Promise<boolean> {
  const path = await programPath('iptables')
  return path !== null && (await realpath(path)).includes('nft')
}
