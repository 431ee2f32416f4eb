import type { OverlayContext } from '../../context.js'
import { hasErrno } from '../../native.js'
import { type AllowedTraffic, FIREWALLD_TABLE, Firewalld } from './firewalld.js'
import { hasLegacyTable, reconcileLegacy } from './iptables-legacy.js'
import { ForeignTables, type Hook } from './nftables.js'

/**
 * Adapts the firewalls that other programs keep on this host: iptables, ufw, firewalld and tables of nftables written
 * by hand. Each of their chains that drops by default gets one rule that accepts what our tables let pass. Nothing else
 * of theirs is changed.
 */
export class ForeignFirewalls {
  readonly #tables: ForeignTables
  readonly #firewalld: Firewalld
  /** Whether firewalld owns its table, and must be asked for each network. */
  #usesFirewalldApi = false
  /** The warnings that were logged, so that each is logged once. */
  readonly #loggedWarnings = new Set<string>()

  constructor(private readonly ctx: Pick<OverlayContext, 'options' | 'native' | 'log' | 'kernelIpv6'>) {
    this.#tables = new ForeignTables(ctx.native)
    this.#firewalld = new Firewalld(ctx.log)
  }

  /** Whether iptables-legacy is in use. The kernel does not report changes of its rules. */
  hasLegacy = false

  /** Whether a new network is blocked until `reconcile` has run again. */
  get needsExplicitUpdate(): boolean {
    return this.#usesFirewalldApi
  }

  async reconcile(passes: AllowedTraffic): Promise<void> {
    // Only two kinds of traffic go to this host itself: that of other nodes, and that to ports which the relay serves.
    const needsInput = passes.members.length > 0 || passes.relayed.length > 0
    await this.#change(['forward', ...(needsInput ? (['input'] as const) : [])], passes)
  }

  /** Removes our rules from all firewalls. */
  async removeRules(): Promise<void> {
    await this.#change([], null)
  }

  async #change(hooks: readonly Hook[], passes: AllowedTraffic | null): Promise<void> {
    const { instance, packetRules6 } = this.ctx.options
    const families = packetRules6 && this.ctx.kernelIpv6 ? (['ip', 'ip6'] as const) : (['ip'] as const)
    const isOurs = (table: string): boolean => table.startsWith(`inet ${instance}`)
    await this.#attempt('nftables', async () => {
      let isOwned = false
      for (const [table, commands] of await this.#tables.changes(isOurs, hooks)) {
        if (table.startsWith('ip6 ') && !packetRules6) continue
        if (table !== FIREWALLD_TABLE) await this.#attempt(table, () => this.#run(commands))
        else isOwned = !(await this.#mayWrite(commands))
      }
      const didAsk = this.#usesFirewalldApi
      this.#usesFirewalldApi = isOwned // set before the call, so that a network created meanwhile waits for it
      if (isOwned && passes) await this.#attempt('firewalld', () => this.#firewalld.reconcile(passes))
      if (didAsk && !passes) await this.#attempt('firewalld', () => this.#firewalld.removeRules())
    })
    this.hasLegacy = await hasLegacyTable('ip')
    for (const family of families) {
      await this.#attempt(`${family} filter`, async () =>
        this.#run(await (passes ? this.#tables.userChain(family) : this.#tables.dropUserChain(family))),
      )
      await this.#attempt(`iptables-legacy, ${family}`, () => reconcileLegacy(family, hooks, passes !== null))
    }
  }

  async #run(commands: string): Promise<void> {
    if (commands !== '') await this.ctx.native.netNft(null, commands)
  }

  /**
   * Runs commands for firewalld's table. False if only firewalld may write to it, as from version 2.1 on with kernels
   * from 5.12 on.
   */
  async #mayWrite(commands: string): Promise<boolean> {
    try {
      await this.#run(commands)
      return true
    } catch (e) {
      if (hasErrno(e, 'EPERM')) return false
      throw e
    }
  }

  /** Runs `work` and logs its error, so that a failure with one firewall does not leave out the others. */
  async #attempt(firewall: string, work: () => Promise<void>): Promise<void> {
    try {
      await work()
    } catch (e) {
      const error = e instanceof Error ? e.message : String(e)
      // The firewall changed between reading and writing. The kernel reports that change too, which makes us try again.
      if (hasErrno(e, 'ENOENT') || this.#loggedWarnings.has(firewall + error)) return
      this.#loggedWarnings.add(firewall + error)
      this.ctx.log.warn('failed to add the accept rule to a host firewall: containers may be unreachable', {
        firewall,
        error,
      })
    }
  }
}
