import { hash } from 'node:crypto'
import { chmodSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ClusterMember } from '#proto'
import { type Timer, unavailable, unimplemented } from '../../common/index.js'
import { INSTALL_WIREGUARD } from '../../common/rules/data-path.js'
import type { OverlayContext } from '../context.js'
import type { JoiningPeer, KeyExchange } from '../contract.js'
import { linkAlias } from '../drivers/link-alias.js'
import { type LinkOperation, OWN_ROUTE_METRIC } from '../native.js'
import { checkHandshake } from './handshake-check.js'
import { syncDevice } from './wireguard-device.js'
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
  withJoiningPeers,
} from './wireguard-keys.js'
import { WireGuardLinks } from './wireguard-links.js'

/** How often the interfaces are checked, in ms. One of wireguard-go disappears if that process dies. */
const CHECK_INTERVAL_MS = 5000

/** How long the peer of a join stays, in ms, and how many there are at most. */
const JOINING_PEER_MS = 60_000
const JOINING_PEERS_MAX = 1000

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
  readonly #wireGuard: WireGuardLinks
  /** The hosts that test their tunnel before they join, oldest first. The times are of the monotonic clock. */
  #joining: readonly (JoiningPeer & { readonly expiresMs: number })[] = []
  #keys: readonly Key[] = []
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
    this.#wireGuard = new WireGuardLinks(ctx)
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
    return (await this.#wireGuard.isSupported()) ? this.#ownKeys().map((k) => k.public) : []
  }

  /** Whether this host has WireGuard now. */
  isSupported(): Promise<boolean> {
    return this.#wireGuard.isSupported({ refresh: true })
  }

  /** On a manager: completes handshakes with a host that is about to join, for a minute. Returns this node's public key. */
  async addJoiningPeer(peer: JoiningPeer): Promise<string> {
    const [publicKey] = await this.publicKeys()
    if (!publicKey)
      throw unavailable(
        'noWireGuard',
        `this manager has no WireGuard: join through another one, or there, ${INSTALL_WIREGUARD}`,
      )
    const expiresMs = this.ctx.clock.monotonic() + JOINING_PEER_MS
    this.#joining = [...this.#joining, { ...peer, expiresMs }].slice(-JOINING_PEERS_MAX)
    await this.ctx.locks.run('tunnels', async () => {
      if (this.#wanted) await this.#ensure(this.#wanted)
    })
    return publicKey
  }

  /** On a host in no cluster: tests the tunnel to a manager. It uses a tunnel's name, so that a crash leaves no other link. */
  checkHandshake(exchangeKeys: KeyExchange): Promise<void> {
    return this.ctx.locks.run('tunnels', () => checkHandshake(this.ctx, this.#wireGuard, this.#link(0), exchangeKeys))
  }

  /** @throws unimplemented `encryptedOverlay` if the host lacks something. Nothing is ever sent in clear instead */
  async requireSupport(network: string): Promise<void> {
    if (!(await this.#wireGuard.isSupported()))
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
    configs[0] = withJoiningPeers(configs[0]!, this.#joining)
    const wanted = JSON.stringify([configs, u.mtu])
    if (wanted === this.#appliedConfig) return
    this.#isUp = true // from here on there is something to remove
    this.#appliedConfig = ''
    const routes: LinkOperation[] = [{ op: 'routeReplace', ...BLACKHOLE }]
    await this.ctx.native.netLink(null, routes)
    for (const slot of SLOTS) {
      const name = this.#link(slot)
      await syncDevice(await this.#wireGuard.ensure(name), configs[slot]!)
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
        if (!this.#wanted) return
        if (isIntact) return await this.#expireJoiningPeers(this.#wanted)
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

  async #expireJoiningPeers(u: Underlay): Promise<void> {
    const current = this.#joining.filter(({ expiresMs }) => expiresMs > this.ctx.clock.monotonic())
    if (current.length === this.#joining.length) return
    this.#joining = current
    await this.#ensure(u)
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
      for (const name of this.links()) await this.#wireGuard.delete(name)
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
    this.#joining = []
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
}
