import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { ClusterMembers, DataPath, Network, NetworkPolicy, NetworkUpdate } from '#proto'
import { conflict, forbidden, invalid, notFound, type Timer } from '../common/index.js'
import { RemovedAddresses } from './balancer/removed-addresses.js'
import { changedList, type ServiceList, serviceList } from './balancer/service-list.js'
import { EGRESS_NETWORK, egressSpec } from './bridge-options.js'
import type { ClusterNetworkProvider, NetworkChange } from './cluster-network-provider.js'
import type { OverlayContext } from './context.js'
import type { LocalNetworkSpec, NetworkRecord } from './contract.js'
import type { NameTableBuilder } from './dns/name-table.js'
import type { ExpectedNetwork, LocalContainer } from './doctor/expected-state.js'
import type { Attachment, NetworkDriver } from './drivers/driver.js'
import { removeAddresses } from './drivers/interface-setup.js'
import { Tunnels } from './encryption/wireguard-tunnels.js'
import type { IngressMesh } from './ingress/mesh.js'
import { ingressPlan, meshPorts, targetPortsAt } from './ingress/mesh-rules.js'
import { addReturnPath, removeReturnPath } from './ingress/return-path.js'
import { isV6 } from './ip.js'
import type { CreateNetworkOptions } from './local-networks.js'
import { checkIpv6Mtu } from './mtu.js'
import { PREDEFINED } from './network-validation.js'
import type { ClusterView } from './probes/data-path-probes.js'
import { SandboxProvisioner } from './sandbox-provisioner.js'
import { type ForwardingPlan, forwardingPlan, ipv6RoutingPlan, keysFor } from './swarm/forwarding-plan.js'
import { NetworkMembership, type Self } from './swarm/membership.js'
import { type Entry, ownAddresses, type SavedNetwork, savedAs, vnisOf } from './swarm/network-entry.js'
import {
  addNames,
  advance,
  balancedServices,
  endpointsAt,
  isEncrypted,
  isNodeLocal,
  loadingAliases,
  localSpecOf,
  type NetworkState,
  recordOf,
  type StateTouched,
} from './swarm/network-state.js'
import { NetworkStore } from './swarm/network-store.js'
import type { VxlanConfig } from './swarm/overlay-sandbox.js'
import { segmentOf, segmentsOf } from './swarm/segments.js'
import { addSubnetRoutes, subnetRoutes } from './swarm/subnet-routes.js'
import { throughTunnel } from './swarm/underlay.js'

/** How long a network that was only asked for is kept for its first container, in ms. */
const UNUSED_MS = 30_000

/** What the containers' side offers the cluster's networks. */
export interface SandboxProvider {
  attachmentsOf(networkId: string): readonly Attachment[]
  containersOf(networkId: string): readonly LocalContainer[]
  networkChanged(networkId: string, change: NetworkChange): Promise<void>
  dropNetwork(networkId: string): Promise<void>
  repair(networkId: string): Promise<void>
  subnetExpanded(network: NetworkRecord): Promise<void>
}

/** Creates and removes the hidden bridge, which is one of the local networks. */
export interface LocalNetworkProvider {
  byName(name: string): NetworkRecord | null
  get(id: string): NetworkRecord | null
  create(spec: LocalNetworkSpec, as?: CreateNetworkOptions): Promise<NetworkRecord>
  remove(id: string, attached: () => readonly Attachment[]): Promise<void>
}

/** A change of a network. An incremental one has the state that it began at. */
interface StateChange extends NetworkChange {
  readonly touched: StateTouched | null
  readonly from?: NetworkState | undefined
}

const UNKNOWN: StateChange = { died: [], revived: [], touched: null }

/**
 * The cluster's networks on this node. Managers send their state. It is on disk before the kernel has it, and applies
 * as it is while no manager answers. All work on one network runs in order.
 */
export class ClusterNetworks implements ClusterNetworkProvider {
  readonly #entries = new Map<string, Entry>()
  readonly #store: NetworkStore<SavedNetwork>
  readonly #membership: NetworkMembership
  readonly #provisioner: SandboxProvisioner
  /** Timers that remove a network unless a container has joined, by network id. */
  readonly #unused = new Map<string, Timer>()
  #sandboxes: SandboxProvider | null = null
  #egress: Promise<NetworkRecord> | null = null
  /** The endpoints on this node were counted. Before that, a network may only seem unused. */
  #resumed = false
  /** The state whose ports the routing mesh has; null if that is unknown. */
  #meshState: NetworkState | null = null

  readonly driver: NetworkDriver = {
    attach: async (n, a, netns) => {
      await this.#attach(n, a, netns)
      return a
    },
    detach: (n, a, netns) => this.#detach(n, a, netns),
    mute: (a, netns) => removeAddresses(this.ctx, a, netns),
  }

  readonly tunnels: Tunnels

  constructor(
    private readonly ctx: OverlayContext,
    private readonly local: LocalNetworkProvider,
    private readonly mesh: IngressMesh,
  ) {
    this.tunnels = new Tunnels(
      ctx,
      () => this.#reconcileAll(),
      () => this.#membership.usesWireGuard,
    )
    this.#store = new NetworkStore(join(ctx.options.root, 'cluster'), ctx.log)
    this.#membership = new NetworkMembership(ctx)
    this.#provisioner = new SandboxProvisioner(ctx, {
      tunnels: this.tunnels,
      mesh,
      membership: this.#membership,
      entries: () => [...this.#entries.values()],
      save: (e) => this.#save(e),
    })
  }

  // ------------------------------------------------------------ start, stop

  /** Reads what the managers said last, and changes nothing. */
  async load(sandboxes: SandboxProvider): Promise<void> {
    this.#sandboxes = sandboxes
    await mkdir(join(this.ctx.options.root, 'cluster'), { recursive: true, mode: 0o700 })
    await this.#membership.load()
    const networks = await this.#store.load()
    for (const [id, saved] of this.#membership.self ? networks : [])
      this.#entries.set(id, this.#entry(saved.state, saved.wire, saved.withdrawn))
  }

  /**
   * Brings the kernel to the state that was read. Containers have to be known by then. A network that fails is
   * reported.
   */
  async resume(): Promise<void> {
    this.#resumed = true
    if (!this.#membership.self) {
      await this.mesh.destroy()
      await this.mesh.removeTable()
      return
    }
    // The table is written with the ports in it, so that what the last process published continues without
    // interruption.
    this.mesh.setMembers(this.#membership.underlay, this.#provisioner.encryptedOverlays)
    for (const e of this.#entries.values()) {
      for (const a of isNodeLocal(e.record) ? [] : this.#sandboxes!.attachmentsOf(e.record.id))
        e.locals.set(a.record.endpointId, ownAddresses(a))
      try {
        await this.#locked(e, () => (this.#isUnwanted(e) ? this.#remove(e) : this.#reconcile(e, UNKNOWN)))
      } catch (error) {
        this.ctx.log.error('failed to restore cluster network', { network: e.record.name, error: String(error) })
      }
    }
    await this.#syncMembers()
  }

  /** Sets who may send frames to this node. */
  async #syncMembers(): Promise<void> {
    this.mesh.setMembers(this.#membership.underlay, this.#provisioner.encryptedOverlays)
    await this.mesh.apply()
  }

  /** `keep`: leave the networks in the kernel, for containers that outlive the daemon. */
  async stop(keep: boolean): Promise<void> {
    this.mesh.stop()
    this.tunnels.stop()
    this.#store.close()
    for (const timer of this.#unused.values()) timer.cancel()
    this.#unused.clear()
    if (keep) return
    for (const e of this.#entries.values()) {
      try {
        await this.#locked(e, async () => {
          await e.sandbox?.destroy()
          e.sandbox = null
        })
      } catch (error) {
        this.ctx.log.warn('failed to tear down cluster network', { network: e.record.name, error: String(error) })
      }
    }
    await this.tunnels.remove()
    await this.mesh.destroy()
    await this.mesh.removeTable()
  }

  /** The paths of namespaces and the names of links that are in use. Everything else of ours is a leftover. */
  resourcesInUse(): { readonly netns: readonly string[]; readonly links: readonly string[] } {
    return {
      netns: [...this.#entries.values()].map((e) => this.#provisioner.path(e.state.network.id)),
      links: this.#membership.self ? [this.mesh.link, ...this.#provisioner.encryptedOverlays.links] : [],
    }
  }

  // ------------------------------------------------------------ ClusterNetworkProvider

  list(): readonly NetworkRecord[] {
    return [...this.#entries.values()]
      .filter((e) => !isNodeLocal(e.record))
      .map((e) => (e.withdrawn || e.state.version === 0 ? { ...e.record, isUnsure: true } : e.record))
  }

  get(id: string): NetworkRecord | null {
    const n = this.#entries.get(id)?.record
    return n && !isNodeLocal(n) ? n : null
  }

  names(networkId: string, into: NameTableBuilder): void {
    const e = this.#entries.get(networkId)
    if (e && !e.record.ingress) addNames(e.state, into)
  }

  aliases(networkId: string, address: string): Readonly<Record<string, string>> {
    const e = this.#entries.get(networkId)
    return e ? loadingAliases(e.state, address) : {}
  }

  services(networkId: string): ServiceList {
    const e = this.#entries.get(networkId)
    if (!e || e.record.ingress) return NONE
    e.balanced ??= serviceList(balancedServices(e.state))
    return e.balanced
  }

  targetPorts(networkId: string, address: string): readonly string[] | null {
    const e = this.#entries.get(networkId)
    return e ? targetPortsAt(e.state, address) : null
  }

  get policy(): NetworkPolicy | null {
    return this.#membership.policy
  }

  egress(): Promise<NetworkRecord> {
    const name = EGRESS_NETWORK
    const existing = this.local.byName(name)
    if (existing) return Promise.resolve(existing)
    this.#egress ??= this.#createEgress().finally(() => {
      this.#egress = null
    })
    return this.#egress
  }

  /** A node whose data path has IPv6 may have no IPv4 route, so its containers need IPv6 to reach the outside. */
  async #createEgress(): Promise<NetworkRecord> {
    const { instance, packetRules6 } = this.ctx.options
    const spec = egressSpec(instance)
    if (!this.#membership.underlay.isOverIpv6 || !packetRules6) return this.local.create(spec)
    return this.local.create({ ...spec, ipv6: true }).catch((error: unknown) => {
      this.ctx.log.warn('failed to create the bridge for outgoing traffic, retrying without IPv6', {
        error: String(error),
      })
      return this.local.create(spec)
    })
  }

  async left(networkId: string): Promise<void> {
    const e = this.#entries.get(networkId)
    if (e && isNodeLocal(e.record)) await this.#locked(e, () => this.#removeIfUnused(e))
  }

  // ------------------------------------------------------------ NetworkService

  async clusterJoined(self: Self): Promise<void> {
    const known = this.#membership.self
    if (known && known.nodeId !== self.nodeId) await this.clusterLeft()
    await this.#membership.join(self)
    const { dataPathAddress } = this.#membership.self!
    // The rules for IPv4 do not filter IPv6, so they are replaced before a device listens there.
    if (isV6(dataPathAddress)) await this.#syncMembers()
    if (known?.nodeId === self.nodeId && known.dataPathAddress !== dataPathAddress)
      // The agent has to start all the same, since it reports the failure.
      await this.#reconcileAll().catch((error: unknown) =>
        this.ctx.log.error('failed to move cluster networks to the new address', { error: String(error) }),
      )
    await this.#syncMembers()
  }

  async clusterLeft(): Promise<void> {
    for (const id of [...this.#entries.keys()]) {
      await this.#sandboxes!.dropNetwork(id)
      const e = this.#entries.get(id)
      if (e) await this.#locked(e, () => this.#remove(e))
    }
    await this.tunnels.remove()
    await this.mesh.destroy()
    await this.mesh.removeTable()
    this.#membership.leave()
    this.tunnels.deleteKeys()
    await rm(join(this.ctx.options.root, 'cluster'), { recursive: true, force: true })
    await this.#membership.load() // recreates the directories
    await this.#store.load()
    const bridge = this.local.byName(EGRESS_NETWORK)
    if (bridge) await this.local.remove(bridge.id, () => this.#sandboxes!.attachmentsOf(bridge.id))
  }

  get memberCount(): number {
    return this.#membership.members.length + this.#membership.otherFamily.length
  }

  get membership(): Pick<NetworkMembership, 'self' | 'members' | 'otherFamily'> {
    return this.#membership
  }

  /** What this node has failed to set up of the data path; "" if nothing. */
  get error(): string {
    if (this.mesh.error) return `cannot write the firewall rules of overlay networks: ${this.mesh.error}`
    if (this.tunnels.error) return `cannot set up the WireGuard tunnels: ${this.tunnels.error}`
    return [...this.#entries.values()].map((e) => this.#provisioner.errorOf(e)).find(Boolean) ?? ''
  }

  /** Tries again what `error` reports. The tunnels have their own timer. */
  async retrySetup(): Promise<void> {
    if (this.mesh.error && this.#membership.self) await this.#syncMembers()
    await this.#reconcileAll((e) => this.#provisioner.errorOf(e) !== '' && this.#entries.get(e.record.id) === e)
  }

  get dataPath(): DataPath | null {
    return this.#membership.dataPath
  }

  async applyMembers(members: ClusterMembers): Promise<void> {
    this.#membership.requireCluster('members')
    await this.#membership.setMembers(members)
    await this.#syncMembers()
    // Also without a network, so that the keepalives of a node behind NAT never stop.
    if (this.#membership.usesWireGuard) await this.#provisioner.syncEncryption()
    await this.#reconcileAll()
  }

  async setPolicy(policy: NetworkPolicy): Promise<void> {
    this.#membership.requireCluster('network policy')
    await this.#membership.setPolicy(policy)
  }

  async applyNetworkUpdate(u: NetworkUpdate): Promise<void> {
    this.#membership.requireCluster(`network ${u.networkId}`)
    if (u.withdrawn) return this.#withdraw(u.networkId)
    if (u.network) await this.#reclaimVnis(u.network)
    const old = this.#entries.get(u.networkId)
    const key = `net:${u.networkId}`
    await this.ctx.locks.run(key, async () => {
      const current = this.#entries.get(u.networkId) ?? old ?? null
      const from = current?.state
      const result = advance(from ?? null, u)
      if (!result.ok)
        throw conflict(
          result.reason,
          `update of network ${u.networkId} from version ${u.fromVersion} does not fit version ${current?.state.version ?? 'none'} here: a new session is needed for the full state`,
          { network: u.networkId, version: current?.state.version ?? 0 },
        )
      await this.#check(result.state.network)
      const wasWithdrawn = current?.withdrawn
      const e = this.#register(result.state, result.touched)
      e.withdrawn = false
      if (result.touched && !wasWithdrawn) await this.#store.change(u.networkId, u, savedAs(e))
      else await this.#save(e)
      await this.#reconcile(e, { ...result, from, revived: e.dead.revived(result.died, result.revived) })
      if (!e.record.ingress && !result.touched) await this.#sandboxes!.subnetExpanded(e.record)
    })
  }

  async keepNetworks(ids: readonly string[]): Promise<void> {
    for (const [id, e] of [...this.#entries])
      if (!ids.includes(id) && e.state.version > 0 && !e.withdrawn) await this.#withdraw(id)
  }

  async ensureSwarmNetwork(network: Network): Promise<NetworkRecord> {
    this.#membership.requireCluster(`network ${network.spec?.annotations?.name ?? network.id}`)
    const predefined = PREDEFINED.includes(network.id) ? this.local.byName(network.id) : null
    if (predefined) return predefined
    await this.#reclaimVnis(network)
    return this.ctx.locks.run(`net:${network.id}`, async () => {
      const known = this.#entries.get(network.id)
      if (known?.sandbox) return known.record
      await this.#check(network)
      const e = known ?? this.#register({ network, version: 0, endpoints: {}, services: {} })
      await this.#save(e)
      this.#scheduleCleanup(e)
      if (isNodeLocal(e.record)) return this.#ownNetwork(e.record)
      await this.#reconcile(e, UNKNOWN)
      return e.record
    })
  }

  /**
   * Makes this node's own network with its first container. If the node lacks something for it, only that container
   * fails.
   */
  async #ownNetwork(n: NetworkRecord): Promise<NetworkRecord> {
    return this.local.get(n.id) ?? this.local.create(localSpecOf(n), { sameName: true, clusterId: n.id })
  }

  // ------------------------------------------------------------ one network

  #isUsed(e: Entry): boolean {
    return isNodeLocal(e.record) ? this.#sandboxes!.attachmentsOf(e.record.id).length > 0 : e.locals.size > 0
  }

  async #check(n: Network): Promise<void> {
    if (isNodeLocal(recordOf({ network: n }))) return
    const name = n.spec?.annotations?.name ?? n.id
    if (segmentsOf(n).length === 0)
      throw invalid('noSubnet', `overlay network ${name} has no subnet: its managers have not allocated it`, {
        network: name,
      })
    const missing = segmentsOf(n).find((s) => s.vni < 1 || s.vni > 0xffffff)
    if (missing)
      throw invalid(
        'noVni',
        `overlay network ${name}: subnet ${missing.subnet} has VXLAN id ${missing.vni}, wanted 1 to 16777215`,
        {
          network: name,
        },
      )
    if (this.#membership.encrypts(n)) await this.tunnels.requireSupport(name)
  }

  #entry(state: NetworkState, wire: VxlanConfig | null, withdrawn: boolean): Entry {
    const known = { state, record: recordOf(state), wire, withdrawn }
    return { ...known, sandbox: null, balanced: null, locals: new Map(), dead: new RemovedAddresses(this.ctx.clock) }
  }

  #register(state: NetworkState, part: StateTouched | null = null): Entry {
    const known = this.#entries.get(state.network.id)
    if (known) {
      known.balanced =
        part &&
        known.balanced &&
        changedList(known.balanced, [...part.addresses], balancedServices(state, part.services))
      known.state = state
      if (!part) known.record = recordOf(state)
      return known
    }
    const e = this.#entry(state, null, false)
    this.#entries.set(state.network.id, e)
    return e
  }

  /**
   * Changes things in this order: the sandbox, new entries, what containers see, and last the entries of endpoints that
   * are gone.
   */
  async #reconcile(e: Entry, change: StateChange): Promise<void> {
    if (isNodeLocal(e.record)) return
    const only = e.sandbox ? change.touched?.addresses : undefined
    if (e.record.ingress && !e.sandbox) this.#meshState = null
    if (!e.sandbox || this.#provisioner.isResized(e)) await this.#provisioner.ensure(e)
    const between = async (): Promise<void> => {
      if (e.record.ingress) await this.#syncPorts(e.state, change)
      if (!only) await this.#syncSubnetRoutes(e)
      await this.#sandboxes!.networkChanged(e.state.network.id, change)
    }
    await this.#syncForwarding(e, between, only)
  }

  /** Gives containers their routes to the network's other subnets; by default all that are attached. */
  async #syncSubnetRoutes(e: Entry, only?: LocalContainer): Promise<void> {
    if (e.record.ipam.pools.length < 2) return
    for (const { attachment, netns } of only ? [only] : this.#sandboxes!.containersOf(e.record.id))
      if (e.locals.has(attachment.record.endpointId))
        await addSubnetRoutes(this.ctx.native, netns, subnetRoutes(e.state.network, attachment.record))
  }

  /** Updates the ports that the change touches, or all of them if the mesh has missed an earlier change. */
  async #syncPorts(state: NetworkState, { touched, from, died, revived }: StateChange): Promise<void> {
    const only = touched && from === this.#meshState ? touched.ports : null
    this.#meshState = state
    try {
      await this.mesh.syncPorts(meshPorts(state, this.#membership.self!.nodeId, only), died, revived, only)
    } catch (error) {
      this.#meshState = null
      throw error
    }
  }

  /** Updates the entries of remote endpoints. `between` runs after additions, before removals. */
  async #syncForwarding(e: Entry, between: () => Promise<void>, only?: ReadonlySet<string>): Promise<void> {
    if (!e.sandbox) return // the ingress sandbox is created once this node has its ingress index
    const { segments } = e.sandbox.layout
    // Without IPv4, two endpoints can have the same MAC address.
    if (!only || !e.sandbox.isSynced || segments.some((s) => isV6(s.subnet)))
      return e.sandbox.syncForwarding(this.#plan(e, e.state), between)
    const endpoints = Object.fromEntries(endpointsAt(e.state, only).map((x) => [x.id, x]))
    await e.sandbox.syncForwarding(this.#plan(e, { ...e.state, endpoints }), between, keysFor(segments, only))
  }

  #plan(e: Entry, state: NetworkState): ForwardingPlan {
    const { members } = this.#membership
    const { nodeId } = this.#membership.self!
    const locals = new Set([...e.locals.values()].flat())
    const { slot } = this.tunnels
    const peers = this.#membership.encrypts(state.network) ? members.map((m) => throughTunnel(m, slot)) : members
    if (e.record.ingress) return ingressPlan(state, peers, nodeId, locals, this.#provisioner.gateways)
    const segments = segmentsOf(state.network)
    const plan = forwardingPlan(state, segments, peers, nodeId, locals)
    if (!e.sandbox?.layout.routesSubnets || !e.sandbox.routesIpv6) return plan
    return new Map([...plan, ...ipv6RoutingPlan(state, segments, nodeId, locals)])
  }

  // ------------------------------------------------------------ the doctor

  view(): ClusterView {
    const { self, members } = this.#membership
    const networks = [...this.#entries.values()]
    const encrypts = (e: Entry): boolean => this.#membership.encrypts(e.state.network)
    return { nodeId: self?.nodeId ?? '', members, networks, encrypts, slot: this.tunnels.slot }
  }

  /**
   * The expected state of these networks, or of all. It omits node-local networks, and the ingress network until this
   * node has its ingress index.
   */
  expectedNetworks(ids: readonly string[]): readonly ExpectedNetwork[] {
    return [...this.#entries.values()].flatMap((e) => {
      const { sandbox, state, record } = e
      if (!sandbox || (ids.length > 0 && !ids.includes(record.id))) return []
      const { nodeId } = this.#membership.self!
      return [
        {
          record,
          state,
          segments: sandbox.layout.segments,
          netns: sandbox.netns,
          wire: sandbox.layout.wire,
          packetMtu: sandbox.layout.packetMtu,
          ...this.#membership.encapsulationOf(state.network),
          isWireGuardDataPath: this.#membership.usesWireGuard,
          nodeId,
          self: this.#membership.members.find((m) => m.nodeId === nodeId) ?? null,
          peers: this.#membership.members.filter((m) => m.nodeId !== nodeId),
          plan: (endpoints) =>
            this.#plan(e, { ...state, endpoints: Object.fromEntries(endpoints.map((x) => [x.id, x])) }),
          present: () => sandbox.read(),
          containers: this.#sandboxes!.containersOf(record.id),
        },
      ]
    })
  }

  /** Makes everything that is missing of a network, whatever this process believed to exist. */
  async repair(id: string): Promise<void> {
    const e = this.#entries.get(id)
    if (!e?.sandbox) return
    await this.#locked(e, async () => {
      e.sandbox = null
      await this.#reconcile(e, UNKNOWN)
      for (const { attachment } of this.#sandboxes!.containersOf(id)) {
        const segment = segmentOf(segmentsOf(e.state.network), ownAddresses(attachment)[0] ?? '')
        if (segment) await e.sandbox!.repairPort(segment, attachment)
      }
      await this.#sandboxes!.repair(id)
      if (e.record.ingress) await this.mesh.host.restore()
    })
  }

  /** Restores the host's link to the routing mesh. Cheap while that is intact. */
  async restoreIngressLink(): Promise<void> {
    for (const e of [...this.#entries.values()].filter(({ record }) => record.ingress))
      await this.#locked(e, async () => {
        if (e.sandbox && !e.withdrawn && this.#entries.get(e.record.id) === e)
          await this.mesh.restoreLink(e.sandbox, this.#provisioner.gateways)
      })
  }

  // ------------------------------------------------------------ creating and removing

  /** To be called when the members have changed, or this node's place among them. */
  async #reconcileAll(isMeant: (e: Entry) => boolean = () => true): Promise<void> {
    const results = await Promise.allSettled(
      [...this.#entries.values()].filter(isMeant).map((e) =>
        this.#locked(e, async () => {
          if (!isMeant(e) || isNodeLocal(e.record) || (e.withdrawn && !e.sandbox)) return
          await this.#provisioner.ensure(e)
          await this.#reconcile(e, UNKNOWN)
        }),
      ),
    )
    for (const r of results) if (r.status === 'rejected') throw r.reason
  }

  async #withdraw(id: string): Promise<void> {
    const e = this.#entries.get(id)
    if (!e) return
    await this.#locked(e, async () => {
      e.withdrawn = true
      // A task that is still stopping keeps its network until it has left.
      if (this.#isUsed(e)) return this.#save(e)
      await this.#remove(e)
    })
  }

  /**
   * Managers reallocate a VXLAN id once its network is removed. This node may have missed that, or has containers that
   * are still leaving it. These lose connectivity to other nodes.
   */
  async #reclaimVnis(n: Network): Promise<void> {
    const taken = new Set(vnisOf(n))
    for (const e of [...this.#entries.values()])
      if (e.state.network.id !== n.id && vnisOf(e.state.network).some((vni) => taken.has(vni)))
        await this.#locked(e, async () => {
          e.withdrawn = true
          if (!this.#isUsed(e)) return this.#remove(e)
          await this.#provisioner.sandboxOf(e).removeVxlanDevices()
          e.sandbox = null
          await this.#save(e)
        })
  }

  async #remove(e: Entry): Promise<void> {
    const id = e.state.network.id
    if (this.#entries.get(id) !== e) return
    if (e.record.ingress) {
      await this.mesh.syncPorts([], [], [])
      await this.mesh.destroy()
      this.#meshState = null
    }
    if (!isNodeLocal(e.record)) await this.#provisioner.sandboxOf(e).destroy()
    else if (this.local.get(id)) await this.local.remove(id, () => this.#sandboxes!.attachmentsOf(id))
    await this.#store.delete(id)
    this.#entries.delete(id)
    if (isEncrypted(e.state.network)) await this.#provisioner.syncEncryption()
    if (e.record.ingress) await this.#restoreMesh()
  }

  /** A new ingress network can arrive while tasks still leave the old one, whose removal then takes the mesh away. */
  async #restoreMesh(): Promise<void> {
    for (const e of [...this.#entries.values()].filter(({ record }) => record.ingress))
      await this.#locked(e, async () => {
        if (!this.#entries.has(e.record.id) || e.withdrawn) return
        e.sandbox = null
        await this.#reconcile(e, UNKNOWN)
      })
  }

  #attach(n: NetworkRecord, a: Attachment, netns: string): Promise<void> {
    return this.ctx.locks.run(`net:${n.id}`, async () => {
      const e = this.#entries.get(n.id)
      if (!e)
        throw notFound('noSuchNetwork', `network ${n.name} is not known on this node any more`, { network: n.name })
      const segments = segmentsOf(e.state.network)
      const own = ownAddresses(a)
      const segment = segmentOf(segments, own[0] ?? '')
      if (!segment)
        throw invalid('addressOutside', `address ${own[0]} is in no subnet of network ${n.name}`, { network: n.name })
      const expectedNetworks = new Map(
        this.#sandboxes!.attachmentsOf(n.id).map((x) => [x.record.endpointId, x.record.name]),
      )
      for (const [id, its] of e.locals) {
        const taken = own.find((x) => its.includes(x))
        if (!taken) continue
        if (expectedNetworks.has(id))
          throw forbidden(
            'addressInUse',
            `address ${taken} is already used on this node in network ${n.name}, by ${expectedNetworks.get(id)}`,
            { network: n.name, container: expectedNetworks.get(id) },
          )
        // The endpoint has left although its link could not be removed, and managers reallocate its address.
        e.locals.delete(id)
      }
      e.locals.set(a.record.endpointId, own)
      try {
        if (!e.sandbox) await this.#reconcile(e, UNKNOWN)
        else await this.#syncForwarding(e, noop, new Set(own))
        if (!e.sandbox)
          throw conflict(
            'ingressNotReady',
            `network ${n.name} is not usable yet: this node has not received its ingress index`,
          )
        if (a.record.ipv6Address !== '')
          checkIpv6Mtu(n.name, e.sandbox.layout.packetMtu, this.#membership.encapsulationOf(e.state.network))
        await e.sandbox.attach(segment, a, netns)
        if (n.ingress) await addReturnPath(this.ctx, a, segment, netns)
        await this.#syncSubnetRoutes(e, { attachment: a, netns })
      } catch (error) {
        e.locals.delete(a.record.endpointId)
        throw error
      }
    })
  }

  #detach(n: NetworkRecord, a: Attachment, netns: string): Promise<void> {
    return this.ctx.locks.run(`net:${n.id}`, async () => {
      const e = this.#entries.get(n.id)
      if (!e) return
      await this.#provisioner.sandboxOf(e).detach(a)
      if (n.ingress) await removeReturnPath(this.ctx, a, netns)
      e.locals.delete(a.record.endpointId)
      // The address may already belong to a container on another node. Now the managers decide about it again.
      await this.#syncForwarding(e, noop, new Set(ownAddresses(a)))
      await this.#removeIfUnused(e)
    })
  }

  /**
   * The container that a network was set up for may never join it. This node would then miss the network's removal, and
   * not find a new one of the same name.
   */
  #scheduleCleanup(e: Entry): void {
    const { id } = e.state.network
    this.#unused.get(id)?.cancel()
    const timer = this.ctx.clock.after(UNUSED_MS, () => {
      this.#unused.delete(id)
      void this.#locked(e, () => this.#removeIfUnused(e)).catch((error: unknown) =>
        this.ctx.log.warn('failed to remove unused cluster network', {
          network: e.record.name,
          error: String(error),
        }),
      )
    })
    this.#unused.set(id, timer)
  }

  async #removeIfUnused(e: Entry): Promise<void> {
    if (this.#resumed && this.#isUnwanted(e)) await this.#remove(e)
  }

  /** Whether no container is on the network, and no manager has said that this node needs it. */
  #isUnwanted(e: Entry): boolean {
    return !this.#isUsed(e) && (e.withdrawn || e.state.version === 0)
  }

  // ------------------------------------------------------------ helpers

  #locked<T>(e: Entry, work: () => Promise<T>): Promise<T> {
    return this.ctx.locks.run(`net:${e.state.network.id}`, work)
  }

  #save(e: Entry): Promise<void> {
    return this.#store.put(e.state.network.id, savedAs(e))
  }
}

/** Containers need no update, since an address has only moved between nodes. */
const noop = async (): Promise<void> => {}

const NONE = serviceList([])
