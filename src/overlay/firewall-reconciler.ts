import type { Timer } from '../common/index.js'
import { foreignBridges } from './bridge-conflicts.js'
import type { OverlayContext } from './context.js'
import { linkAlias } from './drivers/link-alias.js'
import type { AllowedTraffic } from './firewall/foreign/firewalld.js'
import type { ForeignFirewalls } from './firewall/foreign/firewalls.js'
import type { HostFirewall } from './firewall/host-firewall.js'
import type { TableWriter } from './firewall/table-writer.js'
import type { IngressMesh } from './ingress/mesh.js'
import { policyTableIds } from './policy/host-filters.js'

/**
 * Other programs change their rules in several steps. Ours are added once there was no change for this long, in
 * milliseconds.
 */
const DEBOUNCE_MS = 50
/** The longest wait after the first change, in milliseconds. */
const MAX_DEBOUNCE_MS = 300
/**
 * The time between two full checks, in milliseconds. The kernel reports changes in nftables, so a check only finds
 * those that were missed.
 */
const POLL_INTERVAL_MS = 60_000
/** The same while iptables-legacy is in use. The kernel does not report its changes, so only the checks find them. */
const LEGACY_POLL_INTERVAL_MS = 5_000
/** The shortest time between two restorations, in milliseconds, for the case that somebody keeps removing a table. */
const MIN_RESTORE_INTERVAL_MS = 200
/** How long to wait after a failed attempt, in milliseconds. */
const RETRY_MS = 1000
/** The names of the addon's threads, which are the same in every shoald. */
const SHOAL_THREAD = /^shoal-net-/

export interface FirewallReconcilerModules {
  readonly firewall: HostFirewall
  /** Our tables in the host's network namespace. */
  readonly tables: readonly TableWriter[]
  readonly foreign: ForeignFirewalls
  /** The allowed traffic, without the ports of the routing mesh. */
  passes(): AllowedTraffic
  readonly mesh: Pick<IngressMesh, 'hasRelayedPorts' | 'relayedPorts'>
  /** Called after others have changed the firewall, which engines do for each network that they create. */
  checkSubnetConflicts(): Promise<void>
}

/**
 * Keeps our part of the host's firewall in place when somebody flushes, reloads or starts one. This covers our own
 * tables, guards first, and our rules in the tables of others. It sleeps until the kernel reports a change that this
 * process did not make.
 */
export class FirewallReconciler {
  #unwatch: (() => void) | null = null
  #pollTimer: Timer | null = null
  readonly #damagedTables = new Set<TableWriter>()
  /** Whether the tables of others must be checked. */
  #isDue = false
  /** Whether a change was reported without the names of the tables. */
  #needsFullCheck = false
  #running: Promise<void> | null = null
  /** The times of the first and last change by others, in milliseconds of the monotonic clock. */
  #since = 0
  #last = 0
  #restored = -MIN_RESTORE_INTERVAL_MS
  #hasWarned = false
  #appliedTraffic = ''

  constructor(
    private readonly ctx: OverlayContext,
    private readonly deps: FirewallReconcilerModules,
  ) {}

  /** Starts watching. Our tables must exist already. Resolves when the firewalls of others let our traffic pass. */
  async start(): Promise<void> {
    const { instance, packetRules } = this.ctx.options
    try {
      const policyTables = policyTableIds(instance).map(({ family, name }) => `${family} ${name}`)
      const own = [`inet ${instance}`, `inet ${instance}-cluster`, `bridge ${instance}`, ...policyTables]
      this.#unwatch = this.ctx.native.netNftWatch(own, (tables, by) => this.#changed(tables, by))
    } catch (e) {
      this.ctx.log.warn('failed to watch nftables, polling once a minute', { error: String(e) })
    }
    this.#schedulePoll()
    if (!packetRules) return this.deps.foreign.removeRules() // removes what a daemon with other settings left
    this.#isDue = true
    while (this.#isDue) await this.#work()
  }

  #schedulePoll(): void {
    const { clock } = this.ctx
    this.#pollTimer = clock.after(this.deps.foreign.hasLegacy ? LEGACY_POLL_INTERVAL_MS : POLL_INTERVAL_MS, () => {
      this.#changed(['*'], '')
      this.#schedulePoll()
    })
  }

  /** Stops watching. With `removeRules`, our rules are also removed from the firewalls of others. */
  async stop(removeRules: boolean): Promise<void> {
    this.#unwatch?.()
    this.#pollTimer?.cancel()
    this.#unwatch = null
    this.#pollTimer = null
    this.#damagedTables.clear()
    this.#isDue = false
    await this.#running
    if (removeRules && this.ctx.options.packetRules) await this.deps.foreign.removeRules()
  }

  /** Call this when networks, members or relayed ports may have changed. Resolves when they can be used. */
  async sync(): Promise<void> {
    if (!this.#pollTimer || !this.ctx.options.packetRules) return
    const { mesh, foreign } = this.deps
    // Only firewalld has a rule for each port. The other firewalls get one rule as soon as there is any.
    const meshPorts = foreign.needsExplicitUpdate ? mesh.relayedPorts() : mesh.hasRelayedPorts
    if (JSON.stringify([this.deps.passes(), meshPorts]) === this.#appliedTraffic) return
    this.#isDue = true
    if (this.deps.foreign.needsExplicitUpdate) while (this.#isDue) await this.#work()
    else void this.#work()
  }

  #changed(tables: readonly string[], by: string): void {
    const isUnsure = tables.includes('*')
    const hit = this.deps.tables.filter((t) => t.table !== null && (isUnsure || tables.includes(t.table)))
    if (hit.length > 0 && SHOAL_THREAD.test(by)) {
      if (!this.#hasWarned)
        this.ctx.log.error('another shoald writes the same tables in this network namespace: stop one of them', {
          tables,
        })
      this.#hasWarned = true
      return
    }
    if (isUnsure) this.#needsFullCheck = true
    else for (const t of hit) this.#damagedTables.add(t)
    this.#last = this.ctx.clock.monotonic()
    if (!this.#isDue) this.#since = this.#last
    this.#isDue = true
    void this.#work()
  }

  #work(): Promise<void> {
    this.#running ??= this.#run()
      .catch((e: unknown) => this.ctx.log.error('failed to restore firewall rules', { error: String(e) }))
      .finally(() => {
        this.#running = null
        if (this.#pollTimer && (this.#damagedTables.size > 0 || this.#isDue)) void this.#work()
      })
    return this.#running
  }

  async #run(): Promise<void> {
    const toVerify = this.#needsFullCheck ? this.deps.tables : []
    this.#needsFullCheck = false
    for (const t of toVerify) if (!(await t.isIntact())) this.#damagedTables.add(t)
    await this.#restore()
    // The tables of others are handled once they have stopped changing.
    const { clock } = this.ctx
    while (this.#isDue && this.#damagedTables.size === 0) {
      const now = clock.monotonic()
      const wait = Math.min(this.#last + DEBOUNCE_MS, this.#since + MAX_DEBOUNCE_MS) - now
      if (wait <= 0) break
      await clock.sleep(wait)
    }
    if (this.#damagedTables.size > 0 || !this.#isDue) return
    this.#isDue = false
    if (this.ctx.options.packetRules) await this.#reconcileForeign()
  }

  /** Restores those of our tables that somebody removed or changed. */
  async #restore(): Promise<void> {
    const lost = [...this.#damagedTables]
    if (lost.length === 0) return
    this.#damagedTables.clear()
    const { clock, log } = this.ctx
    const early = this.#restored + MIN_RESTORE_INTERVAL_MS - clock.monotonic()
    if (early > 0) await clock.sleep(early)
    this.#restored = clock.monotonic()
    try {
      await Promise.all(lost.map((t) => t.guard()))
      await Promise.all(lost.map((t) => t.restore()))
    } catch (e) {
      clock.after(RETRY_MS, () => this.#changed(['*'], ''))
      throw e
    }
    log.info('restored firewall rules that another program removed', { tables: lost.map((t) => t.table) })
  }

  async #reconcileForeign(): Promise<void> {
    const { firewall, foreign } = this.deps
    const links = await this.ctx.native.netLinks(null)
    // The bridges are read after the links, so that they include those that were created in between.
    const own = new Set(firewall.bridges.map((b) => b.bridge))
    if (firewall.setForeignBridges(foreignBridges(links, own, linkAlias(this.ctx, '')))) await firewall.apply()
    const passes = this.deps.passes()
    const meshPorts = this.deps.mesh.relayedPorts()
    await foreign.reconcile({ ...passes, relayed: [...passes.relayed, ...meshPorts] })
    // Set last, because whoever created a network waits until it is open.
    this.#appliedTraffic = JSON.stringify([passes, foreign.needsExplicitUpdate ? meshPorts : meshPorts.length > 0])
    await this.deps.checkSubnetConflicts()
  }
}
