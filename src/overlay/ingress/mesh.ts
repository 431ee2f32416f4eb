import type { ClusterMember } from '#proto'
import type { Timer } from '../../common/index.js'
import { LEASE_PORT } from '../../common/rules/volume-failover.js'
import { ResetRules } from '../balancer/reset-rules.js'
import type { OverlayContext } from '../context.js'
import type { ContainerRoute } from '../diverted-routes.js'
import { linkAlias } from '../drivers/link-alias.js'
import { TUNNEL_BLOCK, tunnelPorts } from '../encryption/wireguard-keys.js'
import type { AllowedTraffic } from '../firewall/foreign/firewalld.js'
import type { RelayedPort } from '../firewall/host-table.js'
import { mergePortRanges } from '../firewall/port-ranges.js'
import { MESH_OWNER, type PortReservations } from '../firewall/port-reservations.js'
import { deleteTable, type TableModel } from '../firewall/table-model.js'
import { recordSuccessor, TableWriter } from '../firewall/table-writer.js'
import { restoreSysctls, type Sysctls } from '../host-sysctls.js'
import { meshLink } from '../interface-name.js'
import { addressAt, parseCidr } from '../ip.js'
import { MESH_LINK } from '../ipam/subnet-allocator.js'
import type { Underlay } from '../swarm/membership.js'
import type { OverlaySandbox } from '../swarm/overlay-sandbox.js'
import { IngressRoutes, mappedAddress } from './host-route.js'
import { MeshReservations } from './mesh-reservations.js'
import {
  changedClusterTable,
  clusterTable,
  type EncryptedOverlays,
  type Gateways,
  MARK,
  type MeshPort,
  meshPortKey,
  NO_ENCRYPTION,
  RESET_REMOVED,
  RETURN_PRIORITY,
  RETURN_TABLE,
  sandboxTables,
} from './mesh-rules.js'

/** How often a port that another program uses is tried again, in milliseconds. */
const RETRY_MS = 2000
const PORTS_LOCK = 'mesh-ports'

/** This node's part of the routing mesh: the link between host and ingress sandbox, and the tables of both. */
export class IngressMesh {
  readonly host: TableWriter
  readonly #routes: IngressRoutes
  readonly #resetRules: ResetRules
  #ip: TableWriter | null = null
  #bridge: TableWriter | null = null
  readonly #reserved: MeshReservations
  /** The ports that services publish, by `meshPortKey`. */
  #wanted = new Map<string, MeshPort>()
  /** Those of them that this node serves. */
  readonly #served = new Map<string, MeshPort>()
  /** The host's table with these ports; null if it has to be computed from scratch. */
  #model: TableModel | null = null
  #retryTimer: Timer | null = null
  #members: readonly string[] = []
  #dataPathPort = 0
  #isOverIpv6 = false
  #error = ''
  #secured = NO_ENCRYPTION

  constructor(
    private readonly ctx: OverlayContext,
    reservations: PortReservations,
  ) {
    this.#routes = new IngressRoutes(ctx)
    this.#resetRules = new ResetRules(ctx, () => RESET_REMOVED)
    this.#reserved = new MeshReservations(ctx, reservations)
    reservations.onRelease((owner, ports) => {
      if (owner !== MESH_OWNER && this.#reserved.needsAny(ports)) this.#retry()
    })
    this.host = new TableWriter(ctx.native, null, ctx.log)
  }

  get link(): string {
    return meshLink(this.ctx.options.instance)
  }

  /** Who may send VXLAN here, and to which port; nobody while this node is alone, except that joining hosts test WireGuard. */
  get senders(): Pick<AllowedTraffic, 'members' | 'dataPathPorts' | 'tunnels'> {
    const { links: tunnels, vnis } = this.#secured
    const dataPathPorts = [
      this.#dataPathPort,
      ...(tunnels.length > 0 ? tunnelPorts(this.#dataPathPort) : []),
      LEASE_PORT,
    ]
    // The host's table still drops VXLAN packets that have not come through a tunnel.
    if (vnis === 'all')
      return { members: this.#isOverIpv6 ? ['::/0', TUNNEL_BLOCK] : ['0.0.0.0/0'], dataPathPorts, tunnels }
    if (this.#members.length <= 1) return { members: [], dataPathPorts }
    return { members: tunnels.length > 0 ? [...this.#members, TUNNEL_BLOCK] : this.#members, dataPathPorts, tunnels }
  }

  /** Resolves when no frame of these networks can pass in clear. */
  async secure(secured: EncryptedOverlays): Promise<void> {
    if (JSON.stringify(secured) === JSON.stringify(this.#secured)) return
    this.#secured = secured
    await this.apply()
  }

  /** Why the last write of the host's table has failed; "" if it has not. */
  get error(): string {
    return this.#error
  }

  get table(): string {
    return `${this.ctx.options.instance}-cluster`
  }

  /** The ports ("protocol/port") that this node does not serve, with the reason. */
  get refused(): ReadonlyMap<string, string> {
    return this.#reserved.refused
  }

  /** Whether a relay serves any port. */
  get hasRelayedPorts(): boolean {
    return this.#reserved.hasRelays
  }

  /** Lists the ports on which relays accept IPv6 clients. */
  relayedPorts(): RelayedPort[] {
    const ports = [...this.#served.values()].flatMap(({ protocol, publishedPort, isRelayed }) =>
      isRelayed && protocol !== 'sctp' ? [{ protocol, hostIp: '', hostPort: publishedPort }] : [],
    )
    return mergePortRanges(ports, (p) => p.protocol)
  }

  /** The host's route to a task; none while no published port has one. */
  get taskRoutes(): ContainerRoute[] {
    const backend = this.#served.values().find((p) => p.backends.length > 0)?.backends[0]
    return backend ? [{ address: mappedAddress(backend), source: addressAt(parseCidr(MESH_LINK)!, 1) }] : []
  }

  /** Makes link, routes and tables of the sandbox. Idempotent. */
  async ensure(sandbox: OverlaySandbox, g: Gateways): Promise<void> {
    const link = parseCidr(MESH_LINK)!
    const host = addressAt(link, 1)
    const inner = addressAt(link, 2)
    const native = this.ctx.native
    const there = (await native.netLinks(sandbox.netns)).some((l) => l.name === 'up0')
    if (!there) {
      await native.netLink(null, [
        { op: 'linkDel', name: this.link, tolerate: ['ENODEV'] },
        { op: 'linkAdd', name: this.link, kind: 'veth', peerName: 'up0', peerNetns: sandbox.netns },
      ])
    }
    await native.netLink(sandbox.netns, [
      { op: 'addrAdd', dev: 'up0', address: inner, prefix: 30, tolerate: ['EEXIST'] },
      { op: 'linkSet', name: 'up0', up: true },
      { op: 'routeReplace', to: 'default', via: host, dev: 'up0' },
      { op: 'ruleAdd', priority: RETURN_PRIORITY, mark: MARK, mask: MARK, table: RETURN_TABLE, tolerate: ['EEXIST'] },
      { op: 'routeReplace', to: 'default', via: g.returnAddress, dev: 'br0', onlink: true, table: RETURN_TABLE },
    ])
    await native.netLink(null, [
      { op: 'addrAdd', dev: this.link, address: host, prefix: 30, tolerate: ['EEXIST'] },
      { op: 'linkSet', name: this.link, up: true, alias: linkAlias(this.ctx, MESH_OWNER) },
    ])
    const subnets = sandbox.layout.segments.map((s) => s.subnet)
    await this.#routes.ensure({ netns: sandbox.netns, link: this.link, via: inner, subnets })
    this.#model = null // it has the subnets
    await native.netSysctl(null, this.#sysctls)
  }

  /** These serve 127.0.0.1:PORT on this host. The guard in the table closes 127.0.0.0/8 to the outside. */
  get #sysctls(): Sysctls {
    return { [`net.ipv4.conf.${this.link}.route_localnet`]: '1' }
  }

  /** Restores the host's link, sysctls and routes into the sandbox, if a network manager or an operator has removed them. */
  async restoreLink(sandbox: OverlaySandbox, g: Gateways): Promise<void> {
    try {
      await this.#routes.restore()
      await restoreSysctls(this.ctx, this.#sysctls)
    } catch (error) {
      await this.ensure(sandbox, g)
      this.ctx.log.warn('restored the link to the routing mesh, which another program changed', {
        link: this.link,
        error: String(error),
      })
    }
  }

  /** Updates the sandbox's tables with the cluster's nodes. */
  async updateNodes(
    sandbox: OverlaySandbox,
    members: readonly ClusterMember[],
    self: string,
    g: Gateways,
  ): Promise<void> {
    this.#ip ??= new TableWriter(this.ctx.native, sandbox.netns, this.ctx.log)
    this.#bridge ??= new TableWriter(this.ctx.native, sandbox.netns, this.ctx.log)
    const tables = sandboxTables(this.ctx.options.instance, members, self, g)
    await Promise.all([this.#ip.write(tables.ip), this.#bridge.write(tables.bridge)])
  }

  /** Sets who may send VXLAN to this node, and how. It is written with the next `apply` or `syncPorts`. */
  setMembers({ members, port, isOverIpv6 }: Underlay, secured: EncryptedOverlays): void {
    this.#secured = secured
    this.#members = members
    this.#dataPathPort = port
    this.#isOverIpv6 = isOverIpv6
    this.#model = null
  }

  /** Resolves when the host's table contains what was set. */
  apply(): Promise<void> {
    this.#model = null
    return this.#write([], [])
  }

  /**
   * Updates published ports in the host's table. A port that is in use on this host is logged, and is served as soon as
   * it is free. With `only`, the update is limited to the ports with these keys, and so is `wanted`.
   */
  syncPorts(
    wanted: readonly MeshPort[],
    died: readonly string[],
    revived: readonly string[],
    only: ReadonlySet<string> | null = null,
  ): Promise<void> {
    return this.ctx.locks.run(PORTS_LOCK, () => {
      const keys = only ?? new Set([...this.#served.keys(), ...this.#wanted.keys(), ...wanted.map(meshPortKey)])
      for (const key of keys) this.#wanted.delete(key)
      for (const p of wanted) this.#wanted.set(meshPortKey(p), p)
      if (!only) this.#model = null
      return this.#updatePorts([...keys.union(this.#reserved.incomplete)], died, revived)
    })
  }

  async #updatePorts(keys: readonly string[], died: readonly string[], revived: readonly string[]): Promise<void> {
    const all = this.#wanted
    const wanted = keys.flatMap((key) => all.get(key) ?? [])
    await this.#reserved.update(
      wanted,
      keys.filter((key) => !all.has(key)),
    )
    if (this.#wanted !== all) return // stopped meanwhile
    if (this.#reserved.incomplete.size > 0) this.#retryTimer ??= this.ctx.clock.after(RETRY_MS, () => this.#retry())
    const before = keys.flatMap((key) => this.#served.get(key) ?? [])
    const now = wanted
      .filter((p) => this.#reserved.has(p))
      .map((p) => ({ ...p, isRelayed: this.#reserved.isRelayed(p) }))
    for (const key of keys) this.#served.delete(key)
    for (const p of now) this.#served.set(meshPortKey(p), p)
    if (this.#model) {
      const { table, text } = changedClusterTable(this.#model, before, now)
      recordSuccessor(this.#model, table, text)
      this.#model = table
    }
    await this.#write(died, revived)
    const changed = changedUdpPorts(before, now)
    if (changed.length > 0)
      await this.ctx.native.netConntrackDelete(null, { protocol: 'udp', originalDestinationPorts: changed.map(String) })
    if (died.length > 0)
      await this.ctx.native.netConntrackDelete(null, { removedPeers: this.#routes.destinations(died), dnatOnly: true })
  }

  /** Tries again to reserve the ports that were in use. */
  #retry(): void {
    this.#cancelRetry()
    void this.ctx.locks
      .run(PORTS_LOCK, async () => {
        const keys = [...this.#reserved.incomplete]
        if (keys.length > 0) await this.#updatePorts(keys, [], [])
      })
      .catch((e: unknown) => this.ctx.log.error('failed to publish the ports of services', { error: String(e) }))
  }

  #cancelRetry(): void {
    this.#retryTimer?.cancel()
    this.#retryTimer = null
  }

  /** Closes only this process's sockets. The kernel continues. */
  stop(): void {
    this.#wanted = new Map()
    this.#cancelRetry()
    this.#reserved.stop()
    this.#resetRules.stop()
  }

  /** Removes everything outside of the sandbox, which is removed separately. */
  async destroy(): Promise<void> {
    this.stop()
    this.#ip = null
    this.#bridge = null
    this.#served.clear()
    this.#model = null
    await this.ctx.native.netLink(null, [{ op: 'linkDel', name: this.link, tolerate: ['ENODEV'] }])
  }

  /** Removes the host's table too, when the node has left its cluster. */
  async removeTable(): Promise<void> {
    this.#members = []
    this.#model = null
    this.#error = ''
    this.#secured = NO_ENCRYPTION
    this.#resetRules.stop()
    this.host.additions = []
    await this.host.remove()
    await this.ctx.native.netNft(null, deleteTable({ family: 'inet', name: this.table }))
  }

  async #write(died: readonly string[], revived: readonly string[]): Promise<void> {
    this.#model ??= clusterTable(
      this.table,
      this.link,
      this.#members,
      this.#dataPathPort,
      [...this.#served.values()],
      this.#secured,
      !this.ctx.options.packetRules,
      this.#routes.subnets,
      this.#isOverIpv6 ? 'ip6' : 'ip',
    )
    try {
      await this.#resetRules.write(
        this.host,
        this.#model,
        this.#routes.destinations(died),
        this.#routes.destinations(revived),
      )
      this.#error = ''
    } catch (error) {
      this.#error = (error as Error).message
      throw error
    }
  }
}

/**
 * The UDP ports that were opened, closed, or forwarded to another service or target port. Their conntrack entries must
 * be deleted: a client that keeps sending would never get to the new destination.
 */
function changedUdpPorts(before: readonly MeshPort[], after: readonly MeshPort[]): number[] {
  const targets = (ports: readonly MeshPort[]): Map<number, string> =>
    new Map(
      ports
        .filter((p) => p.protocol === 'udp' && p.backends.length > 0)
        .map((p) => [p.publishedPort, `${p.service}:${p.targetPort}`]),
    )
  const [old, now] = [targets(before), targets(after)]
  // A service whose last task is stopping keeps its port, and its flows until that task is gone.
  const kept = new Set(after.filter((p) => p.protocol === 'udp').map((p) => p.publishedPort))
  const closed = before.filter((p) => p.protocol === 'udp' && !kept.has(p.publishedPort)).map((p) => p.publishedPort)
  return [...closed, ...[...now.keys()].filter((port) => now.get(port) !== old.get(port))]
}
