import { existsSync } from 'node:fs'
import { mkdir, readdir } from 'node:fs/promises'
import { release } from 'node:os'
import { join } from 'node:path'
import { KeyedMutex } from '../common/index.js'
import { ClusterNetworks } from './cluster-networks.js'
import type { OverlayContext, OverlayModules } from './context.js'
import type { EndpointRecord, NetworkRecord, NetworkService } from './contract.js'
import { divertedRoutesProblem, findDivertingInterface } from './diverted-routes.js'
import { checkAddresses } from './doctor/check-addresses.js'
import { Doctor, rootCauses } from './doctor/doctor.js'
import { probeService } from './doctor/probe-service.js'
import { NetworkSetup } from './doctor/setup-failures.js'
import { linkAlias } from './drivers/link-alias.js'
import { findNetwork } from './find-network.js'
import { ForeignFirewalls } from './firewall/foreign/firewalls.js'
import { HostFirewall } from './firewall/host-firewall.js'
import { PortReservations } from './firewall/port-reservations.js'
import { FirewallReconciler } from './firewall-reconciler.js'
import { HostAddresses } from './host-addresses.js'
import { HostReconciler } from './host-reconciler.js'
import { HostRoutes } from './host-routes.js'
import { IngressMesh } from './ingress/mesh.js'
import { Forwarding } from './ip-forwarding.js'
import { LocalNetworks } from './local-networks.js'
import { loadNetNative } from './native.js'
import { type OverlayOptionsInput, overlayOptions } from './options.js'
import { NodeDiscovery } from './plugins/node-discovery.js'
import { PendingReleases } from './plugins/pending-releases.js'
import { PluginCalls } from './plugins/plugin-client.js'
import { DataPathProbes } from './probes/data-path-probes.js'
import { pingAll } from './probes/ping-all.js'
import { Sandboxes } from './sandboxes.js'
import { FastPath, whyNoFastPath } from './swarm/fast-path.js'
import { isTempVxlan, OverlaySandbox } from './swarm/overlay-sandbox.js'
import { linkMtuOf } from './swarm/underlay.js'

const BUILT_IN_DRIVERS = ['bridge', 'host', 'ipvlan', 'macvlan', 'null', 'overlay']

/**
 * Creates the service for all networking of one host. Everything happens in the network namespace that this process
 * runs in, and in namespaces that are bound below `runDir`.
 */
export function createNetworkService(input: OverlayOptionsInput, modules: OverlayModules): NetworkService {
  const options = overlayOptions(input)
  const native = loadNetNative()
  const log = modules.logger.child({ component: 'overlay' })
  const ctx: OverlayContext = {
    options,
    native,
    clock: modules.clock,
    rng: modules.rng,
    log,
    locks: new KeyedMutex(),
    fastPath: new FastPath({ native, log, disabledBecause: whyNoFastPath(options.fastPath, release()) }),
    kernelIpv6: existsSync('/proc/sys/net/ipv6'),
  }
  const firewall = new HostFirewall(ctx)
  const forwarding = new Forwarding(ctx, firewall)
  const reservations = new PortReservations(ctx.native)
  // Local and cluster networks see each other through narrow interfaces: the former avoid the cluster's subnets, and
  // the latter use a local network as their gateway bridge.
  const calls = new PluginCalls(modules.plugins ?? null, ctx.clock)
  const releases = new PendingReleases(ctx, calls)
  const local: LocalNetworks = new LocalNetworks(ctx, {
    firewall,
    forwarding,
    calls,
    releases,
    clusterSubnets: () => cluster.list().flatMap((n) => n.ipam.pools.map((p) => p.subnet)),
  })
  const mesh = new IngressMesh(ctx, reservations)
  const cluster = new ClusterNetworks(ctx, local, mesh)
  const sandboxes = new Sandboxes(ctx, local, cluster, firewall, reservations, releases)

  const reconciler = new FirewallReconciler(ctx, {
    firewall,
    tables: [firewall.writer, firewall.isolation.writer, mesh.host, ...sandboxes.hostFilters.writers],
    foreign: new ForeignFirewalls(ctx),
    passes: () => ({ bridges: firewall.bridges, relayed: firewall.relayed, ...mesh.senders }),
    mesh,
    checkSubnetConflicts: () => local.checkSubnetConflicts(),
  })

  const hostReconciler = new HostReconciler(ctx, {
    'IP forwarding': () => forwarding.restore(),
    bridges: () => local.restoreBridges((id) => sandboxes.attachmentsOf(id)),
    'link to the routing mesh': () => cluster.restoreIngressLink(),
    'overlay networks': () => cluster.retrySetup(),
  })

  const setup = new NetworkSetup(ctx, cluster)
  const probes = new DataPathProbes(ctx, () => cluster.view())
  const doctor = new Doctor(ctx, {
    probes,
    networks: (ids) => cluster.expectedNetworks(ids),
    mesh: () => mesh,
    repair: (id) => cluster.repair(id),
  })
  const discovery = new NodeDiscovery(ctx, calls, () => local.networkPlugins())
  const routes = new HostRoutes(ctx)
  const hostAddresses = new HostAddresses(native)

  const networks = (): NetworkRecord[] => [...local.list(), ...cluster.list()]

  /** Checks one container of each bridge network, and a task behind the routing mesh. */
  function divertingInterface(): Promise<string> {
    const bridges = local.list().filter((n) => n.driver === 'bridge')
    const endpoints = bridges.flatMap((n) => sandboxes.endpoints(n.id).find((e) => e.gateway !== '') ?? [])
    const bridged = endpoints.map((e) => ({ address: e.ipv4Address, source: e.gateway }))
    return findDivertingInterface(native, [...mesh.taskRoutes, ...bridged])
  }

  /** Removes what a crash has left in the kernel: links and namespaces that have our mark and belong to nobody. */
  async function sweep(): Promise<void> {
    const own = sandboxes.resourcesInUse()
    const clusters = cluster.resourcesInUse()
    const netns = new Set([...own.netns, ...clusters.netns])
    const wanted = new Set([...own.links, ...clusters.links, ...local.links()])
    for (const l of await ctx.native.netLinks(null)) {
      const ours = l.alias.startsWith(linkAlias(ctx, '')) || isTempVxlan(ctx, l.name, l.kind)
      if (!ours || wanted.has(l.name)) continue
      ctx.log.info('removing a leftover link', { link: l.name, alias: l.alias })
      await ctx.native.netLink(null, [{ op: 'linkDel', name: l.name, tolerate: ['ENODEV'] }])
    }
    const dir = join(ctx.options.runDir, 'netns')
    for (const file of await readdir(dir)) {
      const path = join(dir, file)
      if (netns.has(path)) continue
      ctx.log.info('removing a leftover network namespace', { path })
      await new OverlaySandbox(ctx, path, file).destroy()
    }
  }

  return {
    async start(keep) {
      await mkdir(ctx.options.root, { recursive: true, mode: 0o700 })
      await mkdir(ctx.options.runDir, { recursive: true, mode: 0o711 })
      await forwarding.load()
      await releases.load()
      await local.start()
      await cluster.load(sandboxes)
      await sandboxes.start(keep)
      await local.forward()
      await cluster.resume()
      await sweep()
      await reconciler.start()
      hostReconciler.start()
      // Plugins are not waited for, since nothing on this host depends on one that does not answer.
      local.replay((id) => sandboxes.endpoints(id).flatMap(addressesIn))
      releases.open(new Set([...networks().map((n) => n.id), ...sandboxes.endpointIds()]))
    },
    async stop() {
      calls.stop()
      await hostReconciler.stop()
      await probes.stop()
      await ctx.locks.idle()
      await reconciler.stop(sandboxes.resourcesInUse().netns.size === 0)
      await releases.stop()
      await sandboxes.stop()
      await cluster.stop(sandboxes.resourcesInUse().netns.size > 0)
    },
    async createNetwork(spec, sameName = false, id) {
      const network = await local.create(spec, { sameName, ...(id ? { id } : {}) })
      await reconciler.sync()
      discovery.notify()
      return network
    },
    async removeNetwork(id) {
      await local.remove(id, () => sandboxes.attachmentsOf(id))
      await reconciler.sync()
    },
    async resizeNetwork(id, subnet) {
      const network = await local.resize(id, subnet, sandboxes.endpoints(id).flatMap(addressesIn))
      await sandboxes.subnetExpanded(network)
      await reconciler.sync()
      return network
    },
    networks,
    findNetwork: (reference) =>
      findNetwork(networks(), reference, {
        name: (count) => ` (${count} matches found on name): use an id`,
        id: (count) => `: ${count} ids start with it`,
      }),
    endpoints: (id) => sandboxes.endpoints(id),
    createSandbox: (spec, users) => sandboxes.create(spec, users),
    sandbox: (id) => sandboxes.find(id),
    setSandboxOwner: (id, owner) => sandboxes.setOwner(id, owner),
    forgetSandboxOwner: (id) => sandboxes.forgetOwner(id),
    connectionsOf: (stack) => sandboxes.connectionsOf(stack),
    async join(id, network, request) {
      const endpoint = await sandboxes.join(id, network, request)
      await reconciler.sync() // the first container on a cluster network also creates the gateway bridge
      return endpoint
    },
    leave: (id, network) => sandboxes.leave(id, network),
    async publish(id, wanted) {
      const ports = await sandboxes.publish(id, wanted)
      await reconciler.sync()
      return ports
    },
    applySysctls: (id) => sandboxes.applySysctls(id),
    setLinks: (id, links) => sandboxes.setLinks(id, links),
    deleteSandbox: (id) => sandboxes.delete(id),
    stats: (id) => sandboxes.stats(id),
    rename: (id, name) => sandboxes.rename(id, name),
    clusterJoined: (self) => cluster.clusterJoined(self),
    async clusterLeft() {
      await cluster.clusterLeft()
      await sandboxes.hostFilters.apply()
      await probes.sync()
      await reconciler.sync()
      discovery.set(new Map())
    },
    async applyMembers(members) {
      await cluster.applyMembers(members)
      void probes.sync()
      await reconciler.sync()
      const { self, members: reachable } = cluster.membership
      discovery.set(new Map(reachable.map((m) => [m.dataPathAddress, m.dataPathAddress === self?.dataPathAddress])))
    },
    // The policy is enforced even if a full disk keeps it from being saved.
    applyNetworkPolicy: (policy) => cluster.setPolicy(policy).finally(() => sandboxes.hostFilters.apply()),
    memberCount: () => cluster.memberCount,
    async applyNetworkUpdate(update) {
      await setup.applyUpdate(update)
      void probes.sync()
      await reconciler.sync() // the relay may serve other ports now
    },
    keepNetworks: (ids) => cluster.keepNetworks(ids),
    ensureSwarmNetwork: (network) => setup.ensure(network),
    fastPathStatus: () => ctx.fastPath.status,
    dataPathKeys: () => cluster.tunnels.publicKeys(),
    hasWireGuard: () => cluster.tunnels.isSupported(),
    checkHandshake: (exchangeKeys) => cluster.tunnels.checkHandshake(exchangeKeys),
    async addJoiningPeer(peer) {
      const publicKey = await cluster.tunnels.addJoiningPeer(peer)
      return { publicKey, dataPathAddress: cluster.membership.self?.dataPathAddress ?? '' }
    },
    linkMtu: (address) => linkMtuOf(ctx.native, address),
    dataPath: () => cluster.dataPath,
    async hostRoutes() {
      const found = await routes.read()
      routes.logConflicts(cluster.list())
      // Automatic subnets come and go with Compose projects, and each change would be a write to the Raft log.
      const chosen = local.list().flatMap((n) => (n.driver === 'bridge' ? n.ipam.pools : []))
      return [...found, ...chosen.filter((p) => !p.isAutomatic && !p.subnet.includes(':'))].map((r) => r.subnet)
    },
    hostAddresses: () => hostAddresses.list(),
    probePeers: () => probes.probe(),
    pingFrom: (netns, addresses) => pingAll(ctx, netns, addresses),
    divertingInterface,
    dataPathError: () => cluster.error,
    unservedPorts: () => [...mesh.refused.keys()],
    subnetConflicts: () => routes.conflicts(cluster.list()),
    async requireDriver(driver) {
      if (!BUILT_IN_DRIVERS.includes(driver))
        await calls.requestOnce({ plugin: driver, method: 'NetworkDriver.GetCapabilities', body: {} })
    },
    probeService: (request) => probeService(ctx, cluster.expectedNetworks([request.NetworkID])[0], request),
    async examine(ids, repair) {
      await routes.read()
      const conflicts = routes.conflicts(cluster.list().filter((n) => ids.length === 0 || ids.includes(n.id)))
      const found = [
        ...conflicts,
        ...checkAddresses(cluster.membership),
        ...(await setup.faults(ids, repair)),
        ...(await doctor.examine(ids, repair)),
      ]
      // Without one of its own routes, the host uses the default route too.
      const diverting = found.some((f) => f.kind === 'device') ? '' : await divertingInterface()
      return diverting ? rootCauses([...found, divertedRoutesProblem(diverting)]) : found
    },
  }
}

const addressesIn = (e: EndpointRecord): string[] => [e.ipv4Address, e.ipv6Address].filter((a) => a !== '')
