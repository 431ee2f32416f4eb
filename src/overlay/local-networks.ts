import { join } from 'node:path'
import { conflict, forbidden, newHexId, notFound } from '../common/index.js'
import { BridgeConflicts } from './bridge-conflicts.js'
import { BRIDGE_OPTION, bridgeName, bridgeState } from './bridge-options.js'
import type { OverlayContext } from './context.js'
import type { IpamPool, LocalNetworkSpec, NetworkRecord } from './contract.js'
import { DefaultNetwork } from './default-network.js'
import { BridgeDriver, type HostInterfaces } from './drivers/bridge.js'
import type { Attachment, NetworkDriver } from './drivers/driver.js'
import { parentOf, SUB_INTERFACES, SubInterfaceDriver } from './drivers/macvlan-ipvlan.js'
import { RemoteDriver } from './drivers/remote.js'
import type { HostFirewall } from './firewall/host-firewall.js'
import type { Forwarding } from './ip-forwarding.js'
import { AddressAllocator } from './ipam/address-allocator.js'
import { needsReplay, RemoteIpam, replayAllocations } from './ipam/remote-ipam.js'
import { expandPools, poolsOf, SubnetAllocator } from './ipam/subnet-allocator.js'
import { checkBridgeName, checkDriver, checkName, checkRemoval, PREDEFINED } from './network-validation.js'
import type { PendingReleases } from './plugins/pending-releases.js'
import type { PluginCalls } from './plugins/plugin-client.js'
import { RecordStore } from './record-store.js'

export interface CreateNetworkOptions {
  /** Whether other networks may have the same name. */
  readonly sameName?: boolean
  /** The network's id; by default a new one. */
  readonly id?: string
  /** The id of the network in the cluster, if each node has a network of its own for it. */
  readonly clusterId?: string
}

const BUILT_IN = ['bridge', ...SUB_INTERFACES]
const OWN_IPAM = ['default', 'null']

/** What the networks of this host need. */
export interface LocalNetworksModules {
  readonly firewall: HostFirewall
  readonly forwarding: Forwarding
  readonly calls: PluginCalls
  readonly releases: PendingReleases
  /** The blocks of the cluster's networks, which this host's networks avoid. */
  clusterSubnets(): readonly string[]
}

/** The networks of this host only: their records on disk, their drivers and their addresses. */
export class LocalNetworks {
  readonly #records = new Map<string, NetworkRecord>()
  /** Networks that are being made or removed, perhaps by a slow plugin. Their names and blocks are not free. */
  readonly #changing = new Map<string, NetworkRecord>()
  readonly #store: RecordStore<NetworkRecord>
  readonly #subnets: SubnetAllocator
  readonly #ipam: RemoteIpam
  readonly #default: DefaultNetwork
  readonly #conflicts: BridgeConflicts
  /** As of the last `restoreBridges`, with the `netAddressVersion` of that time. */
  #interfaces: (HostInterfaces & { readonly version: number }) | null = null
  readonly addresses: AddressAllocator
  readonly bridge: BridgeDriver
  readonly subInterface: SubInterfaceDriver
  readonly remote: RemoteDriver

  constructor(
    private readonly ctx: OverlayContext,
    private readonly deps: LocalNetworksModules,
  ) {
    this.#store = new RecordStore(join(ctx.options.root, 'local'), 'power', ctx.log)
    this.#subnets = new SubnetAllocator(
      ctx,
      () => [...this.#records.values(), ...this.#changing.values()],
      deps.clusterSubnets,
    )
    this.#ipam = new RemoteIpam(deps.calls, deps.releases)
    this.#conflicts = new BridgeConflicts(ctx)
    this.#default = new DefaultNetwork(ctx, this.#subnets, this.#conflicts)
    this.addresses = new AddressAllocator(this.#ipam)
    this.bridge = new BridgeDriver(ctx)
    this.subInterface = new SubInterfaceDriver(ctx)
    this.remote = new RemoteDriver(ctx, deps.calls, deps.releases)
  }

  /** Loads the records, makes the predefined networks, and restores every bridge that is missing. */
  async start(): Promise<void> {
    for (const [id, record] of await this.#store.load()) this.#register(id, record)
    for (const name of ['host', 'none'])
      if (!this.byName(name)) {
        const record = this.#emptyRecord(name)
        await this.#store.put(record.id, record)
        this.#register(record.id, record)
      }
    await this.#ensureDefault()
    const own = this.#bridges()
    for (const n of this.list()) {
      const fitting = n.name === 'bridge' ? n : await this.#conflicts.resolveConflicts(n, own, this.#subnets)
      if (fitting === n) continue
      await this.#store.put(n.id, fitting)
      this.#register(n.id, fitting)
    }
    for (const n of this.#records.values()) await this.#setUp(n, false)
  }

  /** Checks whether another program has taken something of ours since. */
  checkSubnetConflicts(): Promise<void> {
    return this.#conflicts.logConflicts(this.list())
  }

  /** Restores what other programs have changed of the bridges. One that fails does not keep the others from it. */
  restoreBridges(attachmentsOf: (id: string) => readonly Attachment[]): Promise<void> {
    return this.#locked(async () => {
      const bridges = this.list().filter((n) => n.driver === 'bridge' && !n.configOnly)
      if (bridges.length === 0) return
      const host = await this.#hostInterfaces()
      const errors: unknown[] = []
      for (const n of bridges)
        await this.bridge.restore(n, attachmentsOf(n.id), host).catch((e: unknown) => errors.push(e))
      if (errors.length > 0) throw errors[0]
    })
  }

  /** They are listed again only after a change, since each container adds one. */
  async #hostInterfaces(): Promise<HostInterfaces> {
    const { native } = this.ctx
    const version = native.netAddressVersion()
    if (this.#interfaces?.version === version) return this.#interfaces
    const [links, addresses] = await Promise.all([native.netLinks(null), native.netAddresses(null)])
    this.#interfaces = { version, addresses, links: new Map(links.map((link) => [link.name, link])) }
    return this.#interfaces
  }

  #bridges(): string[] {
    return this.list().flatMap((n) => (n.driver === 'bridge' && !n.configOnly ? [bridgeName(n)] : []))
  }

  /** The links of this host that networks are based on: bridges, and parents of endpoints' own links. */
  links(): string[] {
    const parents = this.list().filter((n) => SUB_INTERFACES.includes(n.driver) && !n.configOnly)
    return [...this.#bridges(), ...parents.map(parentOf)]
  }

  /** Switches on the forwarding that bridges need, after the host's table was written. */
  async forward(): Promise<void> {
    await this.deps.forwarding.enable('ipv4')
    if (this.list().some(routesIpv6)) await this.#forwardIpv6()
  }

  async #forwardIpv6(): Promise<void> {
    if (this.ctx.kernelIpv6) await this.deps.forwarding.enable('ipv6')
  }

  list(): NetworkRecord[] {
    return [...this.#records.values()]
  }

  get(id: string): NetworkRecord | null {
    return this.#records.get(id) ?? null
  }

  byName(name: string): NetworkRecord | null {
    for (const n of this.#records.values()) if (n.name === name) return n
    return null
  }

  /** Null for host and none, which have nothing to make. */
  driver(n: NetworkRecord): NetworkDriver | null {
    if (n.driver === 'bridge') return this.bridge
    if (SUB_INTERFACES.includes(n.driver)) return this.subInterface
    return PREDEFINED.includes(n.name) ? null : this.remote
  }

  /** The plugins that there are networks of. */
  networkPlugins(): ReadonlySet<string> {
    return new Set(this.list().flatMap((n) => (!n.configOnly && this.driver(n) === this.remote ? [n.driver] : [])))
  }

  /**
   * Replays allocations to IPAM plugins that lose their state with the daemon. It runs in the background, once plugins
   * are available. `addressesOf`: the addresses of the network's endpoints.
   */
  replay(addressesOf: (id: string) => readonly string[]): void {
    const networks = this.list().filter((n) => !n.configOnly && !OWN_IPAM.includes(n.ipam.driver))
    for (const plugin of new Set(networks.map((n) => n.ipam.driver))) {
      const allocations = networks.filter((n) => n.ipam.driver === plugin).map((n) => [n, addressesOf(n.id)] as const)
      const warn = (error: unknown, network?: string): void =>
        this.ctx.log.warn('failed to replay allocations to IPAM plugin', { plugin, network, error: String(error) })
      this.deps.calls
        .replay(plugin, async (calls) => {
          if (!(await needsReplay(calls, plugin))) return
          for (const [n, addresses] of allocations)
            await replayAllocations(calls, n, addresses).catch((error: unknown) => warn(error, n.name))
        })
        .catch(warn)
    }
  }

  /** Makes a network. If a step fails, everything is undone. */
  async create(given: LocalNetworkSpec, as: CreateNetworkOptions = {}): Promise<NetworkRecord> {
    const id = as.clusterId ?? as.id ?? newHexId()
    if (as.id && (this.#records.has(id) || this.#changing.has(id)))
      throw conflict('networkExists', `network ${id} already exists`, { id })
    try {
      const record = await this.#claim(id, given, as)
      if (!record.configOnly && this.driver(record) === this.remote) await this.remote.createNetwork(record)
      return await this.#locked(() => this.#add(record))
    } catch (e) {
      await this.deps.releases.release(id)
      throw e
    } finally {
      this.#changing.delete(id)
    }
  }

  /** Reserves name and blocks of a new network, so that nobody else can take them. */
  async #claim(id: string, given: LocalNetworkSpec, as: CreateNetworkOptions): Promise<NetworkRecord> {
    const spec = this.#validate(given, as)
    // Plugins are asked without the lock, so that one that hangs delays nobody else.
    const allocated =
      spec.configOnly || OWN_IPAM.includes(spec.ipam.driver) ? null : await this.#ipam.requestPools(spec, id)
    return this.#locked(async () => {
      this.#validate(given, as)
      const record: NetworkRecord = {
        ...spec,
        id,
        scope: as.clusterId ? 'swarm' : 'local',
        createdMs: this.ctx.clock.now(),
        ingress: false,
        driverState: {},
        ipam: {
          ...spec.ipam,
          pools: await this.#pools(spec, allocated),
          ...(spec.ipv6 || spec.configOnly ? {} : { idlePools: poolsOf(spec.ipam.pools, 6) }),
        },
      }
      checkBridgeName(record, [...this.list(), ...this.#changing.values()])
      this.#changing.set(id, record)
      return record
    })
  }

  async #pools(spec: LocalNetworkSpec, allocated: readonly IpamPool[] | null): Promise<readonly IpamPool[]> {
    if (spec.configOnly) return spec.ipam.pools
    if (spec.ipam.driver === 'null')
      return [...(spec.isIpv4Disabled ? [] : [{ subnet: '0.0.0.0/0' }]), ...(spec.ipv6 ? [{ subnet: '::/0' }] : [])]
    if (!allocated) {
      const pools = await this.#subnets.plan(spec)
      const device = spec.options[BRIDGE_OPTION.name]
      if (spec.driver === 'bridge')
        await this.#conflicts.checkOverlap(spec.name, pools, [...this.#bridges(), ...(device ? [device] : [])])
      return pools
    }
    if (BUILT_IN.includes(spec.driver)) this.#subnets.checkOverlap(spec, allocated)
    return allocated
  }

  #locked<T>(work: () => Promise<T>): Promise<T> {
    return this.ctx.locks.run('local-networks', work)
  }

  /** `attached`: the network's endpoints; it is called under the lock. */
  async remove(id: string, attached: () => readonly Attachment[]): Promise<void> {
    const n = await this.#locked(() => this.#withdraw(id, attached))
    try {
      // If the plugin refuses to delete the network, it stays.
      await this.remote.deleteNetwork(n).catch((caught: unknown) =>
        this.#locked(async () => {
          await this.#store.put(id, n)
          this.#records.set(id, n)
          throw caught
        }),
      )
      this.addresses.removeNetwork(id)
      if (n.driver === 'bridge' && !n.configOnly) await this.#locked(() => this.#destroyBridge(n))
      if (SUB_INTERFACES.includes(n.driver) && !n.configOnly)
        await this.#locked(() => this.subInterface.destroy(n, this.list()))
    } finally {
      this.#changing.delete(id)
    }
    await this.deps.releases.release(id)
  }

  /** Expands a network's subnet. `allocated`: the addresses of its endpoints, which they keep. */
  resize(id: string, subnet: string, allocated: readonly string[]): Promise<NetworkRecord> {
    return this.#locked(async () => {
      const old = this.#records.get(id)
      if (!old) throw notFound('noSuchNetwork', `no network ${id}`, { network: id })
      if (PREDEFINED.includes(old.name) || !OWN_IPAM.includes(old.ipam.driver) || !BUILT_IN.includes(old.driver))
        throw forbidden(
          'notResizable',
          `the subnet of network ${old.name} cannot be changed: it comes from daemon settings or a plugin`,
        )
      const pools = expandPools(old, subnet)
      this.#subnets.checkOverlap(old, pools, id)
      if (old.driver === 'bridge') await this.#conflicts.checkOverlap(old.name, pools, this.#bridges())
      const network = { ...old, ipam: { ...old.ipam, pools } }
      await this.#store.put(id, network)
      this.#register(id, network)
      for (const address of allocated) this.addresses.claim(network, address)
      await this.#setUp(network, false)
      if (old.driver === 'bridge') await this.bridge.removeOldAddresses(old, network)
      await this.deps.firewall.apply()
      return network
    })
  }

  /** Removes the record first. From then on nobody can join, and the next start removes what a crash leaves. */
  async #withdraw(id: string, attached: () => readonly Attachment[]): Promise<NetworkRecord> {
    const n = this.#records.get(id)
    if (!n) throw notFound('noSuchNetwork', `no network ${id}`, { network: id })
    checkRemoval(n, attached(), this.list())
    this.#records.delete(id)
    this.#changing.set(id, n)
    try {
      await this.#store.delete(id)
    } catch (caught) {
      this.#records.set(id, n)
      this.#changing.delete(id)
      throw caught
    }
    return n
  }

  async #destroyBridge(n: NetworkRecord): Promise<void> {
    this.deps.firewall.dropBridge(bridgeName(n))
    await this.deps.firewall.apply()
    await this.bridge.destroy(n)
  }

  /**
   * Checks a new network as far as that is possible without asking anybody. Returns it with the settings that it takes
   * from a config-only network.
   */
  #validate(given: LocalNetworkSpec, as: CreateNetworkOptions): LocalNetworkSpec {
    checkName(given.name)
    if (!as.sameName && [...this.list(), ...this.#changing.values()].some((n) => n.name === given.name))
      throw conflict('networkNameInUse', `network with name ${given.name} already exists`, { network: given.name })
    const merged = this.#applyConfigFrom(given)
    // Without a parent such a network is internal, as with Docker.
    const hasNoUplink = SUB_INTERFACES.includes(merged.driver) && !merged.options.parent && !merged.configOnly
    const configured = hasNoUplink ? { ...merged, internal: true } : merged
    const spec = { ...configured, ipam: { ...configured.ipam, driver: configured.ipam.driver || 'default' } }
    checkDriver(spec)
    return spec
  }

  async #add(record: NetworkRecord): Promise<NetworkRecord> {
    await this.#store.put(record.id, record)
    try {
      await this.#setUp(record, true)
      await this.deps.firewall.apply()
      if (routesIpv6(record)) await this.#forwardIpv6()
    } catch (e) {
      await this.#rollBack(record)
      throw e
    }
    // From here on the network can be found and joined, since everything that an endpoint needs exists.
    this.#register(record.id, record)
    return record
  }

  async #rollBack(n: NetworkRecord): Promise<void> {
    await this.#store.delete(n.id)
    if (n.driver !== 'bridge' || n.configOnly) return
    try {
      await this.#destroyBridge(n)
    } catch (e) {
      this.ctx.log.warn('failed to roll back network creation', { network: n.name, error: String(e) })
    }
  }

  /** Adds the settings of a config-only network to the given ones, which take precedence. */
  #applyConfigFrom(spec: LocalNetworkSpec): LocalNetworkSpec {
    if (spec.configFrom === null || spec.configFrom === '') return spec
    const base = this.byName(spec.configFrom)
    if (!base?.configOnly)
      throw notFound('noSuchConfigNetwork', `no config-only network ${spec.configFrom} on this host`, {
        network: spec.configFrom,
      })
    return {
      ...spec,
      internal: base.internal,
      ipv6: base.ipv6,
      ...(base.isIpv4Disabled ? { isIpv4Disabled: true } : {}),
      ipam: base.ipam,
      options: { ...base.options, ...spec.options },
    }
  }

  #register(id: string, n: NetworkRecord): void {
    this.#records.set(id, n)
    this.addresses.addNetwork(n)
  }

  /**
   * Makes the network in the kernel. `isNew`: something that the host lacks refuses the creation; at a later start it
   * is only reported.
   */
  async #setUp(n: NetworkRecord, isNew: boolean): Promise<void> {
    if (n.configOnly) return
    if (SUB_INTERFACES.includes(n.driver)) {
      try {
        await this.subInterface.ensure(n, isNew)
      } catch (e) {
        if (isNew) throw e
        this.ctx.log.warn('failed to set up network: its parent interface or a kernel module is missing', {
          network: n.name,
          parent: parentOf(n),
          error: String(e),
        })
      }
    }
    if (n.driver !== 'bridge') return
    this.deps.firewall.setBridge(bridgeState(n))
    await this.bridge.ensure(n)
  }

  #emptyRecord(name: string): NetworkRecord {
    return {
      id: newHexId(),
      name,
      driver: name === 'none' ? 'null' : name,
      scope: 'local',
      createdMs: this.ctx.clock.now(),
      ingress: false,
      driverState: {},
      internal: false,
      attachable: false,
      ipv6: false,
      ipam: { driver: 'default', options: {}, pools: [] },
      options: {},
      labels: {},
      configOnly: false,
      configFrom: null,
    }
  }

  /** Brings the default network to the present settings. A change of them takes effect at the next start. */
  async #ensureDefault(): Promise<void> {
    const old = this.byName('bridge')
    const isWanted = this.ctx.options.bridge !== 'none'
    const wanted = isWanted ? await this.#default.wanted(old, () => this.#emptyRecord('bridge')) : null
    if (!wanted) await this.#default.removeLeftoverBridge()
    if (JSON.stringify(wanted) === JSON.stringify(old)) return
    const place = (n: NetworkRecord): string =>
      JSON.stringify([bridgeName(n), n.ipam.pools.map((p) => [p.subnet, p.gateway])])
    if (old && (!wanted || place(wanted) !== place(old))) await this.bridge.destroy(old)
    if (!wanted) {
      await this.#store.delete(old!.id)
      this.#records.delete(old!.id)
      this.addresses.removeNetwork(old!.id)
      return
    }
    await this.#store.put(wanted.id, wanted)
    this.#register(wanted.id, wanted)
  }
}

const routesIpv6 = (n: NetworkRecord): boolean => n.driver === 'bridge' && n.ipv6 && !n.configOnly
