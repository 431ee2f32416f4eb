import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setImmediate as turn } from 'node:timers/promises'
import { conflict, forbidden, invalid, matchesAnyStack, notFound, unavailable } from '../common/index.js'
import { bridgeName, isDefaultBridge } from './bridge-options.js'
import { changeScope } from './change-scope.js'
import type { ClusterNetworkProvider, NetworkChange } from './cluster-network-provider.js'
import type { OverlayContext } from './context.js'
import type {
  EndpointRecord,
  InterfaceStats,
  JoinRequest,
  NetworkRecord,
  PortPublication,
  Sandbox,
  SandboxLink,
  SandboxOwner,
  SandboxSpec,
  ServiceConnections,
} from './contract.js'
import type { LocalContainer } from './doctor/expected-state.js'
import type { Attachment } from './drivers/driver.js'
import type { HostFirewall } from './firewall/host-firewall.js'
import type { PortReservations } from './firewall/port-reservations.js'
import type { LocalNetworks } from './local-networks.js'
import { hasErrno, isNativeError, type LinkOperation } from './native.js'
import type { PendingReleases } from './plugins/pending-releases.js'
import type { BridgeEndpoint } from './policy/bridge-endpoint.js'
import { HostFilters } from './policy/host-filters.js'
import { RecordStore } from './record-store.js'
import { readConnections } from './sandbox/connections.js'
import { chooseGateway, chooseIpv6Gateway, dnsNamesOf } from './sandbox/default-gateway.js'
import { Endpoints } from './sandbox/endpoints.js'
import { SandboxFiles } from './sandbox/etc-files.js'
import { InboundFilters } from './sandbox/inbound-filters.js'
import { hasPortRules, PublishedPorts } from './sandbox/published-ports.js'
import { ownsNetns, type SandboxRecord, type SandboxState } from './sandbox/sandbox-state.js'
import { Discovery, hasNames } from './sandbox/service-discovery.js'
import { planExpansion } from './sandbox/subnet-expansion.js'
import { needsInterface, sysctlError } from './sandbox/sysctls.js'

const NOT_SERVED = { isServed: false, table: null, table6: null, namesInFile: null }

/**
 * The networking of all containers: namespaces, endpoints, published ports and names. The changes of one container are
 * made in order.
 */
export class Sandboxes {
  readonly #live = new Map<string, SandboxState>()
  readonly #store: RecordStore<SandboxRecord>
  readonly #files: SandboxFiles
  readonly #discovery: Discovery
  readonly #netnsDir: string
  readonly #endpoints: Endpoints
  readonly #ports: PublishedPorts
  readonly #inboundFilters: InboundFilters
  readonly hostFilters: HostFilters
  /** The owners for new sandboxes, by container id. */
  readonly #owners = new Map<string, SandboxOwner>()

  constructor(
    private readonly ctx: OverlayContext,
    private readonly local: LocalNetworks,
    private readonly cluster: ClusterNetworkProvider,
    private readonly firewall: HostFirewall,
    reservations: PortReservations,
    releases: PendingReleases,
  ) {
    this.#store = new RecordStore(join(ctx.options.runDir, 'sandboxes'), 'process, in memory', ctx.log)
    this.#files = new SandboxFiles(ctx)
    this.#discovery = new Discovery(ctx, {
      cluster,
      files: this.#files,
      networkOf: (id) => this.#networkOrNull(id),
      attachmentsOf: (id) => this.attachmentsOf(id),
    })
    this.#endpoints = new Endpoints(ctx, {
      local,
      cluster,
      releases,
      save: (s) => this.#save(s),
      changed: ({ networkId, dnsNames, ipv4Address, ipv6Address }) =>
        this.#discovery.invalidate(networkId, changeScope(dnsNames, [ipv4Address, ipv6Address])),
    })
    this.#ports = new PublishedPorts(ctx, { firewall, reservations, networkOf: (id) => this.#networkOrNull(id) })
    this.#inboundFilters = new InboundFilters(ctx, cluster)
    this.hostFilters = new HostFilters(ctx, { policy: () => cluster.policy, endpoints: () => this.#bridgeEndpoints() })
    this.#netnsDir = join(ctx.options.runDir, 'netns')
  }

  // ------------------------------------------------------------ start, stop

  /**
   * Takes over the containers of `keep` as they are, and removes the networking of all others. Networks have to exist
   * by then.
   */
  async start(keep: ReadonlySet<string>): Promise<void> {
    await mkdir(this.#netnsDir, { recursive: true, mode: 0o700 })
    for (const [id, record] of await this.#store.load()) this.#live.set(id, { ...record, ...NOT_SERVED })
    const dead: string[] = []
    for (const [id, s] of this.#live) {
      const alive =
        keep.has(id) && (s.netns === null || typeof s.spec.mode === 'object' || (await this.#isBound(s.netns)))
      if (!alive) {
        dead.push(id)
        continue
      }
      this.#endpoints.claim(s)
      // The ports of all sandboxes are staged before anything is written, so that a port of a running container is
      // never missing from the table.
      this.#ports.stageRules(s)
    }
    await this.#discovery.start()
    for (const id of dead) await this.delete(id)
    await Promise.all([...this.#live.values()].map((s) => this.#resume(s)))
    await this.#discovery.ready()
    await this.firewall.apply()
    await this.hostFilters.start().catch(this.#logFilterError)
  }

  /** Closes this process's sockets. Namespaces, links, tables and names stay. */
  async stop(): Promise<void> {
    await this.#endpoints.settled()
    await this.#discovery.stop(this.resourcesInUse().netns.size === 0)
    this.#ports.stop(this.#live.values())
  }

  /** The namespace files and host-side links that belong to a container. All others are leftovers. */
  resourcesInUse(): { readonly netns: ReadonlySet<string>; readonly links: ReadonlySet<string> } {
    const all = [...this.#live.values()]
    return {
      netns: new Set(all.flatMap((s) => (s.netns ? [s.netns] : []))),
      links: new Set(all.flatMap((s) => s.attachments.map((a) => a.hostLink))),
    }
  }

  // ------------------------------------------------------------ what the engine calls

  create(spec: SandboxSpec, users?: string): Promise<Sandbox> {
    if (!/^[a-zA-Z0-9_-]{1,128}$/.test(spec.id))
      throw invalid('sandboxId', `sandbox id "${spec.id}": use letters, digits, _ and -`)
    return this.#locked(spec.id, async () => {
      if (this.#live.has(spec.id))
        throw conflict('sandboxExists', `sandbox ${spec.id} already exists: delete it first`, { sandbox: spec.id })
      const shared = typeof spec.mode === 'object' ? this.#get(spec.mode.shareWith) : null
      const own = spec.mode === 'private' || spec.mode === 'none' ? join(this.#netnsDir, spec.id) : null
      const live: SandboxState = {
        spec,
        owner: this.#owners.get(spec.id),
        netns: shared ? shared.netns : own,
        attachments: [],
        ports: [],
        ...NOT_SERVED,
      }
      // The record is on disk first, so that a namespace that was made just before a crash is found and removed.
      await this.#save(live)
      try {
        const steps = await Promise.allSettled([
          own ? this.ctx.native.netnsCreate(own, this.#initialSysctls(spec), users) : null,
          shared ? this.#files.copyFrom(spec, shared.spec) : this.#files.writeAll(spec, this.#hostGateway()),
        ])
        for (const step of steps) if (step.status === 'rejected') throw step.reason
        live.namesInFile = 'ipv4'
      } catch (e) {
        if (own) await this.ctx.native.netnsDelete(own)
        await this.#store.delete(spec.id)
        if (!isNativeError(e)) throw e
        const refused = sysctlError(e, spec.sysctls)
        if (refused) throw refused
        throw unavailable(
          'sandboxSetup',
          `cannot create the network namespace of ${spec.name}: ${e.message}`,
          {},
          { cause: e },
        )
      }
      this.#live.set(spec.id, live)
      return this.#view(live)
    })
  }

  find(id: string): Sandbox | null {
    const s = this.#live.get(id)
    return s ? this.#view(s) : null
  }

  async setOwner(id: string, owner: SandboxOwner): Promise<void> {
    if (owner.isBuild && !matchesAnyStack(this.cluster.policy?.isolatedStacks ?? [], owner.stack))
      throw unavailable('noNetworkPolicy', `this node has no network policy for stack ${owner.stack} yet: build again`)
    this.#owners.set(id, owner)
    return this.#locked(id, async () => {
      const s = this.#live.get(id)
      if (!s) return
      const hasSameFilter = Boolean(s.owner?.arePortsClosed) === Boolean(owner.arePortsClosed)
      if (hasSameFilter && s.owner?.serviceId === owner.serviceId && s.owner.stack === owner.stack) return
      const earlier = s.owner
      s.owner = owner
      if (!hasSameFilter)
        await this.#inboundFilters.reconcile(s).catch((error: unknown) => {
          // The next call tries again.
          s.owner = earlier
          throw error
        })
      await this.hostFilters.apply()
      await this.#save(s)
    })
  }

  forgetOwner(id: string): void {
    this.#owners.delete(id)
  }

  async connectionsOf(stack: string): Promise<ServiceConnections[]> {
    const own = [...this.#live.values()].filter((s) => s.owner?.stack === stack && !s.owner.isBuild && ownsNetns(s))
    return Promise.all(own.map((s) => readConnections(this.ctx.native, this.cluster, s)))
  }

  join(id: string, networkId: string, request: JoinRequest): Promise<EndpointRecord> {
    return this.#locked(id, async () => {
      const s = this.#get(id)
      const network = this.#network(networkId)
      this.#checkJoin(s, network)
      const { record } = await this.#endpoints.attach(s, network, request, false)
      try {
        await this.#reconcile(s)
        await this.hostFilters.apply()
        // Other containers cannot reach the address on the gateway network, so the host name must not resolve to it.
        if (hostsAddresses(record).length > 0 && !network.isGateway)
          await this.#files.editHosts(s.spec, [], hostsAddresses(record))
      } catch (e) {
        await this.#endpoints.detach(s, s.attachments.find((a) => a.record.endpointId === record.endpointId)!)
        await this.#reconcile(s)
        throw e
      }
      return record
    })
  }

  leave(id: string, networkId: string): Promise<void> {
    return this.#locked(id, async () => {
      const s = this.#get(id)
      const attachment = s.attachments.find((a) => a.record.networkId === networkId && !a.hidden)
      if (!attachment)
        throw notFound('notConnected', `container ${s.spec.name} is not connected to network ${networkId}`, {
          sandbox: id,
          network: networkId,
        })
      await this.#endpoints.detach(s, attachment)
      await this.cluster.left(networkId)
      await this.#reconcile(s)
      await this.hostFilters.apply()
      const shown = hostsAddresses(attachment.record)
      if (shown.length > 0) await this.#files.editHosts(s.spec, shown, [])
    })
  }

  publish(id: string, wanted: readonly PortPublication[]): Promise<readonly PortPublication[]> {
    return this.#locked(id, async () => {
      const s = this.#get(id)
      if (s.spec.mode === 'host' || s.spec.mode === 'none') return []
      if (this.#ports.publishingEndpoint(s)?.remote) {
        // The plugin publishes these ports.
        s.ports = wanted
        await this.#save(s)
        await this.#program(s)
      } else await this.#ports.replace(s, wanted, () => this.#save(s))
      return s.ports
    })
  }

  applySysctls(id: string): Promise<void> {
    return this.#locked(id, async () => {
      const s = this.#get(id)
      const left = Object.entries(s.spec.sysctls).filter(([name]) => needsInterface(name) || !ownsNetns(s))
      if (s.netns === null || left.length === 0) return
      await this.ctx.native.netSysctl(s.netns, Object.fromEntries(left)).catch((e: unknown) => {
        throw (isNativeError(e) && sysctlError(e, s.spec.sysctls)) || e
      })
    })
  }

  setLinks(id: string, links: readonly SandboxLink[]): Promise<void> {
    return this.#locked(id, async () => {
      const s = this.#get(id)
      const before = s.spec.links ?? []
      if (JSON.stringify(before) === JSON.stringify(links)) return
      s.spec = { ...s.spec, links }
      await this.#save(s)
      await this.#ports.forward(s)
      await this.#files.replaceLinks(s.spec, before, links)
    })
  }

  delete(id: string): Promise<void> {
    return this.#locked(id, async () => {
      const s = this.#live.get(id)
      if (!s) return
      // Each step can be repeated. If a deletion fails half-way, the next call or start does it again.
      await this.#discovery.close(s)
      await this.#ports.release(s)
      const left = s.attachments
      for (const a of left) await this.#endpoints.detachInBackground(s, a)
      s.attachments = []
      await this.hostFilters.apply().catch(this.#logFilterError)
      await this.#discovery.flush()
      for (const a of left) await this.cluster.left(a.record.networkId)
      if (ownsNetns(s)) await this.ctx.native.netnsDelete(s.netns!)
      await this.#store.delete(id)
      this.#live.delete(id)
    })
  }

  async stats(id: string): Promise<readonly InterfaceStats[]> {
    const s = this.#get(id)
    if (s.netns === null) return []
    const links = await this.ctx.native.netLinks(s.netns)
    return links
      .filter((l) => l.name !== 'lo')
      .map(({ name, rxBytes, rxPackets, rxErrors, rxDropped, txBytes, txPackets, txErrors, txDropped }) => ({
        name,
        rxBytes,
        rxPackets,
        rxErrors,
        rxDropped,
        txBytes,
        txPackets,
        txErrors,
        txDropped,
      }))
  }

  rename(id: string, name: string): Promise<void> {
    return this.#locked(id, async () => {
      const s = this.#get(id)
      s.spec = { ...s.spec, name }
      s.attachments = s.attachments.map((a) => ({
        ...a,
        record: {
          ...a.record,
          name,
          dnsNames: hasNames(this.#network(a.record.networkId)) ? dnsNamesOf(s.spec, a.record.aliases) : [],
        },
      }))
      for (const a of s.attachments) this.#discovery.invalidate(a.record.networkId)
      await Promise.all([this.#save(s), this.#discovery.flush()])
    })
  }

  endpointIds(): string[] {
    return [...this.#live.values()].flatMap((s) => s.attachments.map((a) => a.record.endpointId))
  }

  endpoints(networkId: string): EndpointRecord[] {
    return this.attachmentsOf(networkId).map((a) => a.record)
  }

  // ------------------------------------------------------------ what the cluster's side calls

  attachmentsOf(networkId: string): readonly Attachment[] {
    return [...this.#live.values()].flatMap((s) => s.attachments.filter((a) => a.record.networkId === networkId))
  }

  /** Containers on the network that have a namespace of their own. */
  containersOf(networkId: string): readonly LocalContainer[] {
    return [...this.#live.values()].flatMap((s) =>
      s.netns === null || !ownsNetns(s)
        ? []
        : s.attachments
            .filter((a) => a.record.networkId === networkId && !a.hidden)
            .map((attachment) => ({ attachment, netns: s.netns! })),
    )
  }

  /** Gives a network's containers routes to its new addresses. Call it when the network's subnets have grown. */
  async subnetExpanded(network: NetworkRecord): Promise<void> {
    for (const s of [...this.#live.values()])
      if (s.netns !== null && s.attachments.some((a) => planExpansion(a, network) !== null))
        await this.#locked(s.spec.id, async () => {
          const routes = s.attachments.flatMap((a) => planExpansion(a, network)?.routes ?? [])
          await this.ctx.native.netLink(s.netns, routes)
          s.attachments = s.attachments.map((a) => planExpansion(a, network)?.attachment ?? a)
          await this.#save(s)
        })
  }

  /** Rewrites the service discovery tables and inbound filters of all containers on the network. */
  async repair(networkId: string): Promise<void> {
    const on = [...this.#live.values()].filter((s) => s.attachments.some((a) => a.record.networkId === networkId))
    await Promise.all(on.flatMap((s) => [this.#discovery.repair(s), this.#inboundFilters.repair(s)]))
  }

  /**
   * Updates every container on a network whose services or names have changed, and waits until all know the new ones.
   */
  async networkChanged(networkId: string, { died, revived, touched: only }: NetworkChange): Promise<void> {
    // The ingress network has neither names nor virtual IPs for containers, so only their inbound filters follow it.
    const isIngress = this.cluster.get(networkId)?.ingress
    if (!isIngress) this.#discovery.invalidate(networkId, only)
    const on = [...this.#live.values()].filter((s) => s.attachments.some((a) => a.record.networkId === networkId))
    if (on.length === 0) return
    if (!isIngress) for (const s of on) this.#discovery.updateAliases(s)
    // One broken container must not block the update of the others.
    const balanced = Promise.allSettled(
      on.map(async (s) => {
        try {
          if (!isIngress) await this.#discovery.balance(s, died, revived)
          else if (!only || this.#inboundFilters.hasOtherTargetPorts(s, networkId))
            await this.#inboundFilters.reconcile(s)
        } catch (e) {
          // The container's namespace is gone, with everything that could use the table.
          if (hasErrno(e, 'ENOENT', 'EINVAL') && !(await this.#isBound(s.netns!))) return
          throw e
        }
      }),
    )
    if (!only && !isIngress) {
      // After two event loop iterations the batches are sent. Collect the names while the kernel applies them.
      for (let i = 0; i < 2; i++) await turn()
      this.#discovery.prepare(networkId)
    }
    const results = await balanced
    // DNS records are sent last, so that a name always resolves to a working virtual IP.
    await this.#discovery.flush()
    if (died.length > 0 && !isIngress) {
      const namespaces = [...new Set(on.flatMap((s) => s.netns ?? []))]
      await this.ctx.native.netConntrackDelete(namespaces, { removedPeers: died })
    }
    for (const r of results) if (r.status === 'rejected') throw r.reason
  }

  /** Disconnects every container from a network that is removed. */
  async dropNetwork(networkId: string): Promise<void> {
    for (const s of [...this.#live.values()])
      if (s.attachments.some((a) => a.record.networkId === networkId && !a.hidden))
        await this.leave(s.spec.id, networkId)
    this.#discovery.invalidate(networkId)
  }

  // ------------------------------------------------------------ attach, detach

  #checkJoin(s: SandboxState, network: NetworkRecord): void {
    const fields = { sandbox: s.spec.id, network: network.name }
    if (typeof s.spec.mode === 'object')
      throw forbidden(
        'sharedSandbox',
        `container ${s.spec.name} uses another container's network: connect that one`,
        fields,
      )
    if (network.configOnly)
      throw forbidden('configOnlyNetwork', `network ${network.name} is config-only: containers cannot join it`, fields)
    if (s.attachments.some((a) => a.record.networkId === network.id && !a.hidden))
      throw forbidden(
        'alreadyConnected',
        `container ${s.spec.name} is already connected to network ${network.name}`,
        fields,
      )
    const wants = network.driver === 'host' ? 'host' : network.driver === 'null' ? 'none' : 'private'
    if (s.spec.mode !== wants)
      throw forbidden(
        'networkMode',
        `container ${s.spec.name} runs with network mode ${JSON.stringify(s.spec.mode)}: it cannot join ${network.driver} network ${network.name}`,
        fields,
      )
  }

  // ------------------------------------------------------------ what follows from a sandbox's attachments

  /**
   * Reconciles default route, gateway bridge, DNS, virtual IPs, inbound filter and published ports with the container's
   * attachments.
   */
  async #reconcile(s: SandboxState): Promise<void> {
    if (s.spec.mode !== 'private') return
    const choice = chooseGateway(s.attachments, (id) => this.#networkOrNull(id))
    let egress = s.attachments.find((a) => a.hidden)
    if (choice.by === 'egress') egress ??= await this.#endpoints.attach(s, await this.cluster.egress(), {}, true)
    else if (egress) {
      await this.#endpoints.detach(s, egress)
      egress = undefined
    }
    const gateway = choice.by === 'attachment' ? choice.attachment : egress
    const gateway6 =
      chooseIpv6Gateway(s.attachments, (id) => this.#networkOrNull(id)) ?? (egress?.record.ipv6Gateway ? egress : null)
    // Without an IPv6 gateway there is no route to remove, since it disappeared with its interface.
    const routes: LinkOperation[] = [
      gateway
        ? { op: 'routeReplace', to: 'default', via: gateway.record.gateway, dev: gateway.record.interfaceName }
        : { op: 'routeDel', to: 'default', tolerate: ['ESRCH'] },
      ...(gateway6 ? [defaultIpv6Route(gateway6)] : []),
    ]
    const steps = await Promise.allSettled([
      this.ctx.native.netLink(s.netns, routes),
      this.#discovery.reconcile(s),
      this.#inboundFilters.reconcile(s),
    ])
    for (const step of steps) if (step.status === 'rejected') throw step.reason
    await this.#program(s)
    if (hasPortRules(s)) await this.#ports.updateEndpoint(s, () => this.#save(s))
  }

  /**
   * Asks the plugin whose endpoint has the default route to publish the ports, and other plugins to stop publishing
   * them.
   */
  async #program(s: SandboxState): Promise<void> {
    const publishing = this.#ports.publishingEndpoint(s)
    for (const a of s.attachments) {
      if (!a.remote || (a !== publishing && a.remote.programmed === undefined)) continue
      const n = this.#network(a.record.networkId)
      const { remote } = this.local
      await this.#endpoints.replaceAttachment(
        s,
        a,
        await (a === publishing ? remote.program(n, a, s.ports) : remote.unprogram(n, a)),
      )
    }
  }

  // ------------------------------------------------------------ after a restart of the daemon

  /** Restores what lived in the old process: sockets, reserved ports, and the knowledge of tables. */
  async #resume(s: SandboxState): Promise<void> {
    await this.#ports.resume(s)
    try {
      for (const a of s.attachments.filter((x) => x.isUnfinished)) await this.#endpoints.detach(s, a)
      if (s.spec.mode === 'private') {
        await this.#reconcile(s)
        await this.#discovery.removeStaleTables(s)
      }
    } catch (e) {
      this.ctx.log.error('failed to restore sandbox', { sandbox: s.spec.id, error: String(e) })
    }
  }

  async #isBound(netns: string): Promise<boolean> {
    try {
      await this.ctx.native.netLinks(netns)
      return true
    } catch (e) {
      if (hasErrno(e, 'ENOENT', 'EINVAL')) return false // no file, or nothing is bound to it: the machine was restarted
      throw e
    }
  }

  // ------------------------------------------------------------ helpers

  #locked<T>(id: string, work: () => Promise<T>): Promise<T> {
    return this.ctx.locks.run(`sandbox:${id}`, work)
  }

  #get(id: string): SandboxState {
    const s = this.#live.get(id)
    if (!s) throw notFound('noSuchSandbox', `no network sandbox ${id}`, { sandbox: id })
    return s
  }

  #networkOrNull(id: string): NetworkRecord | null {
    return this.local.get(id) ?? this.cluster.get(id)
  }

  #network(id: string): NetworkRecord {
    const n = this.#networkOrNull(id)
    if (!n) throw notFound('noSuchNetwork', `no network ${id}`, { network: id })
    return n
  }

  #bridgeEndpoints(): BridgeEndpoint[] {
    return [...this.#live.values()].flatMap(({ attachments, owner = null }) =>
      attachments.flatMap(({ driver, hostLink: link, record }) => {
        const network = driver === 'bridge' ? this.local.get(record.networkId) : null
        if (!network) return []
        const macAddress = record.macAddress.replaceAll('-', ':')
        return {
          ...record,
          macAddress,
          link,
          owner,
          bridge: bridgeName(network),
          isDefaultBridge: isDefaultBridge(network),
        }
      }),
    )
  }

  /** Logs a failure that must stop neither the daemon's start nor a removal. No container starts while it lasts. */
  readonly #logFilterError = (error: unknown): void =>
    this.ctx.log.error('failed to apply the network policy', { error: String(error) })

  #hostGateway(): string {
    return this.ctx.options.hostGateway ?? this.local.byName('bridge')?.ipam.pools[0]?.gateway ?? ''
  }

  #initialSysctls(spec: SandboxSpec): Record<string, string> {
    const own = Object.entries(spec.sysctls).filter(([k]) => k.startsWith('net.') && !needsInterface(k))
    return {
      // The loopback keeps ::1. Links that are made later get no IPv6 address by themselves, except on networks with
      // IPv6.
      ...(this.ctx.kernelIpv6 ? { 'net.ipv6.conf.default.disable_ipv6': '1' } : {}),
      // As with Docker, containers may bind low ports and ping without privileges.
      'net.ipv4.ip_unprivileged_port_start': '0',
      'net.ipv4.ping_group_range': '0 2147483647',
      ...Object.fromEntries(own),
    }
  }

  async #save(s: SandboxState): Promise<void> {
    const { spec, owner, netns, attachments, ports, published } = s
    await this.#store.put(spec.id, { spec, owner, netns, attachments, ports, published })
  }

  #view(s: SandboxState): Sandbox {
    return {
      id: s.spec.id,
      netnsPath: s.netns,
      endpoints: s.attachments.filter((a) => !a.hidden).map((a) => a.record),
      // Only the plugin knows the ports that it has chosen.
      ports: this.#ports.areForwarded(s) ? s.ports.filter((p) => p.hostPort !== 0) : [],
    }
  }
}

/** The addresses that the hosts file shows of an endpoint. */
const hostsAddresses = (e: EndpointRecord): string[] => [e.ipv4Address, e.ipv6Address].filter((a) => a !== '')

const defaultIpv6Route = ({ record }: Attachment): LinkOperation => ({
  op: 'routeReplace',
  to: '::/0',
  via: record.ipv6Gateway,
  dev: record.interfaceName,
})
