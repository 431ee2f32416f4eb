import { hash } from 'node:crypto'
import { chmodSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ClusterMember } from '#proto'
import { type Timer, unimplemented } from '../../common/index.js'
import { INSTALL_WIREGUARD } from '../../common/rules/data-path.js'
import type { OverlayContext } from '../context.js'
import { linkAlias } from '../drivers/link-alias.js'
import { programPath } from '../find-program.js'
import { hasErrno, type LinkOperation, OWN_ROUTE_METRIC } from '../native.js'
import {
  generateKey,
  type Key,
  msUntilSlotChange,
  SLOTS,
  type Slot,
  slotAt,
  TUNNEL_BLOCK,
  tunnelAddress,
  tunnelConfig,
  tunnelNet,
  tunnelPeers,
} from './wireguard-keys.js'
import { runTool, WireGuardConfigurator } from './wireguard-tools.js'

/** The WireGuard implementation: the kernel's, or else the userspace one. */
type WireGuardBackend = 'kernel' | 'wireguard-go'

/** How often the interfaces are checked, in ms. One of wireguard-go disappears if that process dies. */
const CHECK_INTERVAL_MS = 5000

/** While an interface is missing, this route keeps its packets from taking the default route in clear text. */
const BLACKHOLE = { to: TUNNEL_BLOCK, blackhole: true, metric: OWN_ROUTE_METRIC } as const
export const DELETE_BLACKHOLE: LinkOperation = { op: 'routeDel', ...BLACKHOLE, tolerate: ['ESRCH'] }

/** Where tunnels run, and who is at their other ends. */
export interface Underlay {
  readonly nodeId: string
  readonly members: readonly ClusterMember[]
  readonly dataPathPort: number
  /** The MTU of the tunnels. */
  readonly mtu: number
}

/**
 * Carries the packets of encrypted networks between nodes, by WireGuard with VXLAN inside. The interfaces exist only
 * while there is such a network, or the cluster has the WireGuard data path, and outlive the daemon. Private keys never
 * leave the host, and are lost with a reboot. They are never replaced by the clock: without a quorum, no other node
 * would learn the new public key.
 */
export class Tunnels {
  readonly #configurator: WireGuardConfigurator
  #keys: readonly Key[] = []
  #backend: WireGuardBackend | null | undefined
  #appliedConfig = ''
  /** The host's routes for that configuration. */
  #routes: readonly LinkOperation[] = []
  #timer: Timer | null = null
  #checkTimer: Timer | null = null
  /** What `ensure` was last called with; null once the tunnels are stopped. */
  #wanted: Underlay | null = null
  #lastError = ''
  #isUp = false

  /**
   * @param onSlotChange called when the active slot changes
   * @param isSlotFixed whether the cluster can have no node of an earlier version. One port is used then, so that a
   * blocked one shows at once and not at the next change.
   */
  constructor(
    private readonly ctx: OverlayContext,
    private readonly onSlotChange: () => Promise<void>,
    private readonly isSlotFixed: () => boolean,
  ) {
    this.#configurator = new WireGuardConfigurator(ctx.options.runDir)
  }

  get #file(): string {
    return join(this.ctx.options.runDir, 'tunnel-keys.json')
  }

  links(): string[] {
    return SLOTS.map((slot) => this.#link(slot))
  }

  /** The name contains the run directory's hash, because wireguard-go shares one socket directory among namespaces. */
  #link(slot: Slot): string {
    const own = hash('sha256', this.ctx.options.runDir).slice(0, 5)
    return `${this.ctx.options.instance}wg${own}${slot}`
  }

  /** Why the tunnels could not be restored; "" if they are up or not needed. */
  get error(): string {
    return this.#wanted && this.#appliedConfig === '' ? this.#lastError : ''
  }

  get slot(): Slot {
    return this.isSlotFixed() ? 0 : slotAt(this.ctx.clock.now())
  }

  /** The public keys by slot, for the other nodes; empty if this host cannot encrypt. */
  async publicKeys(): Promise<string[]> {
    return (await this.#detectBackend()) === null ? [] : this.#ownKeys().map((k) => k.public)
  }

  /** Whether the programs that tunnels need are installed now. */
  async isSupported(): Promise<boolean> {
    this.#backend = undefined
    return (await this.#detectBackend()) !== null
  }

  /** @throws unimplemented `encryptedOverlay` if the host lacks something. Nothing is ever sent in clear instead */
  async requireSupport(network: string): Promise<void> {
    if ((await this.#detectBackend()) === null)
      throw unimplemented(
        'encryptedOverlay',
        `overlay network ${network} asks for encryption, which this node cannot do; it is never carried in plain text: ${INSTALL_WIREGUARD}`,
        { network },
      )
  }

  /** Brings interfaces, addresses and peers to what they have to be now. Idempotent. */
  ensure(u: Underlay): Promise<void> {
    return this.ctx.locks.run('tunnels', () => this.#ensure(u))
  }

  async #ensure(u: Underlay): Promise<void> {
    const self = u.members.find((m) => m.nodeId === u.nodeId)
    if (!self?.ingressIndex) return // the managers send it with the members
    this.#wanted = u
    this.#checkTimer ??= this.ctx.clock.every(CHECK_INTERVAL_MS, () => void this.#check())
    const keys = this.#ownKeys()
    const peers = tunnelPeers(self, u.members)
    const configs = SLOTS.map((slot) => tunnelConfig(slot, keys[slot]!, peers, u.dataPathPort))
    const wanted = JSON.stringify([configs, u.mtu])
    if (wanted === this.#appliedConfig) return
    const there = new Set((await this.ctx.native.netLinks(null)).map((l) => l.name))
    this.#isUp = true // from here on there is something to remove
    this.#appliedConfig = ''
    const routes: LinkOperation[] = [{ op: 'routeReplace', ...BLACKHOLE }]
    await this.ctx.native.netLink(null, routes)
    for (const slot of SLOTS) {
      const name = this.#link(slot)
      if (!there.has(name)) await this.#createLink(name)
      await this.#configurator.configure(name, configs[slot]!)
      const address = tunnelAddress(self.ingressIndex, slot)
      const route = {
        op: 'routeReplace',
        to: tunnelNet(slot),
        dev: name,
        source: address,
        metric: OWN_ROUTE_METRIC,
      } as const
      routes.push(route)
      await this.ctx.native.netLink(null, [
        { op: 'linkSet', name, mtu: u.mtu, up: true, alias: linkAlias(this.ctx, 'tunnel') },
        { op: 'addrAdd', dev: name, address, prefix: 32, tolerate: ['EEXIST'] },
        route,
      ])
    }
    this.#routes = routes
    this.#appliedConfig = wanted
    if (this.#wanted && !this.isSlotFixed()) this.#scheduleSlotChange()
  }

  /** Creates the tunnels again if an interface or its address is gone, or the last attempt has failed. */
  #check(): Promise<void> {
    return this.ctx.locks.run('tunnels', async () => {
      if (!this.#wanted) return
      try {
        const links = await this.ctx.native.netLinks(null)
        const missing = this.links().filter((name) => !links.some((l) => l.name === name && l.up))
        const isIntact = missing.length === 0 && this.#appliedConfig !== '' && (await this.#restoreRoutes())
        if (!this.#wanted || isIntact) return
        this.#appliedConfig = ''
        await this.#ensure(this.#wanted)
        this.ctx.log.warn('restored the WireGuard tunnels', { missing })
        this.#lastError = ''
      } catch (caught) {
        const error = String(caught)
        if (error !== this.#lastError) this.ctx.log.error('failed to restore the WireGuard tunnels', { error })
        this.#lastError = error
      }
    })
  }

  /**
   * Writes the routes again, which changes nothing if they exist. systemd-networkd removes the blackhole when it starts.
   * Resolves to false if the kernel refuses one, as it does when an interface has lost its address.
   */
  #restoreRoutes(): Promise<boolean> {
    return this.ctx.native.netLink(null, this.#routes).then(
      () => true,
      () => false,
    )
  }

  /** To be called when no encrypted network is left here. */
  remove(): Promise<void> {
    return this.ctx.locks.run('tunnels', async () => {
      this.stop()
      // An earlier process may have created them, if it had keys.
      if (!this.#isUp && !existsSync(this.#file)) return
      this.#isUp = false
      this.#appliedConfig = ''
      for (const name of this.links())
        await this.ctx.native.netLink(null, [{ op: 'linkDel', name, tolerate: ['ENODEV'] }])
      await this.ctx.native.netLink(null, [DELETE_BLACKHOLE])
    })
  }

  /**
   * To be called when the node leaves its cluster. If it joins again, its old entry may still be among the members, and
   * WireGuard cannot have two peers with one key.
   */
  deleteKeys(): void {
    rmSync(this.#file, { force: true })
    this.#keys = []
  }

  /** Stops the timers. The tunnels stay. */
  stop(): void {
    this.#wanted = null
    this.#checkTimer?.cancel()
    this.#checkTimer = null
    this.#timer?.cancel()
    this.#timer = null
  }

  #scheduleSlotChange(): void {
    this.#timer?.cancel()
    this.#timer = this.ctx.clock.after(msUntilSlotChange(this.ctx.clock.now()) + 1000, () => {
      this.#scheduleSlotChange()
      void this.onSlotChange().catch((error: unknown) =>
        this.ctx.log.error('failed to switch to the other WireGuard tunnel', { error: String(error) }),
      )
    })
  }

  #ownKeys(): readonly Key[] {
    if (this.#keys.length === 0 && existsSync(this.#file))
      try {
        this.#keys = JSON.parse(readFileSync(this.#file, 'utf8')) as Key[]
      } catch (error) {
        this.ctx.log.warn('failed to read WireGuard keys, generating new ones', { error: String(error) })
      }
    if (this.#keys.length === SLOTS.length) return this.#keys
    const keys = SLOTS.map(() => generateKey())
    writeFileSync(this.#file, JSON.stringify(keys), { mode: 0o600 })
    chmodSync(this.#file, 0o600) // an existing file keeps its mode
    this.#keys = keys
    return keys
  }

  async #detectBackend(): Promise<WireGuardBackend | null> {
    if (this.#backend !== undefined) return this.#backend
    if (!(await programPath('wg'))) return null // it may still be installed
    const name = `${this.ctx.options.instance}_wgtry`
    try {
      await this.ctx.native.netLink(null, [
        // The device exists if a crash has left it, or another check is running.
        { op: 'linkAdd', name, kind: 'wireguard', tolerate: ['EEXIST'] },
        { op: 'linkDel', name, tolerate: ['ENODEV'] },
      ])
      this.#backend = 'kernel'
    } catch (e) {
      if (!hasErrno(e, 'EOPNOTSUPP', 'ENOTSUP', 'EPERM')) throw e
      if (!existsSync('/dev/net/tun') || !(await programPath('wireguard-go'))) return null
      this.#backend = 'wireguard-go'
    }
    return this.#backend
  }

  async #createLink(name: string): Promise<void> {
    if ((await this.#detectBackend()) === 'kernel')
      await this.ctx.native.netLink(null, [{ op: 'linkAdd', name, kind: 'wireguard', tolerate: ['EEXIST'] }])
    else await runTool('wireguard-go', [name]) // the program continues in the background, and ends with the interface
  }
}
