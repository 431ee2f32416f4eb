import type { ClusterMember } from '#proto'
import { deadCommands } from '../balancer/container-table.js'
import type { OverlayContext } from '../context.js'
import type { PortPublication } from '../contract.js'
import { linkAlias } from '../drivers/link-alias.js'
import { tunnelPorts } from '../encryption/keys.js'
import type { HostFirewall } from '../firewall/host-firewall.js'
import type { PortReservations } from '../firewall/port-reservations.js'
import { type Leg, Relays } from '../firewall/relays.js'
import { deleteTable } from '../firewall/table.js'
import { TableWriter } from '../firewall/table-writer.js'
import { addressAt, parseCidr } from '../ipam/ip.js'
import { MESH_LINK } from '../ipam/subnets.js'
import type { OverlaySandbox } from '../swarm/overlay-sandbox.js'
import { IngressRoutes } from './host-route.js'
import {
  clusterTable,
  type Gateways,
  MARK,
  type MeshPort,
  meshLink,
  NONE_SECURED,
  RETURN_PRIORITY,
  RETURN_TABLE,
  type Secured,
  sandboxTables,
} from './ingress-plan.js'

/** The owner under which the mesh reserves its ports. For containers' ports it is the container's id. */
const OWNER = 'ingress'

/** This node's part of the routing mesh: the link between host and ingress sandbox, and the tables of both. */
export class IngressMesh {
  readonly host: TableWriter
  readonly #routes: IngressRoutes
  #ip: TableWriter | null = null
  #bridge: TableWriter | null = null
  /**
   * The ports that this node publishes for the cluster, as they are reserved: on 0.0.0.0, and on "::" if the relay
   * serves it.
   */
  readonly #reserved = new Map<string, readonly PortPublication[]>()
  /** The relays that carry IPv6. Ports that were published together share one. */
  readonly #relays: Relays
  readonly #relayed = new Map<string, readonly string[]>()
  #relayNumber = 0
  /** Ports that a program of this host has, with its name. Each is reported once. */
  readonly #refused = new Map<string, string>()
  #ports: readonly MeshPort[] = []
  #members: readonly string[] = []
  #dataPathPort = 0
  #secured = NONE_SECURED

  constructor(
    private readonly ctx: OverlayContext,
    private readonly reservations: PortReservations,
    private readonly firewall: HostFirewall,
  ) {
    this.#relays = new Relays(ctx)
    this.#routes = new IngressRoutes(ctx)
    this.host = new TableWriter(ctx.native, null, ctx.log)
  }

  get link(): string {
    return meshLink(this.ctx.options.instance)
  }

  /** Who may send VXLAN here, and to which port; nobody while this node is alone. */
  get senders(): { readonly members: readonly string[]; readonly dataPathPorts: readonly number[] } {
    const tunnels = this.#secured.vnis.length > 0 ? tunnelPorts(this.#dataPathPort) : []
    return { members: this.#members.length > 1 ? this.#members : [], dataPathPorts: [this.#dataPathPort, ...tunnels] }
  }

  /** Resolves when no frame of these networks can pass in clear. */
  async secure(secured: Secured): Promise<void> {
    if (JSON.stringify(secured) === JSON.stringify(this.#secured)) return
    this.#secured = secured
    await this.apply()
  }

  get table(): string {
    return `${this.ctx.options.instance}-cluster`
  }

  /** The ports ("protocol/port") that this node does not serve, with the reason. */
  get refused(): ReadonlyMap<string, string> {
    return this.#refused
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
      { op: 'linkSet', name: this.link, up: true, alias: linkAlias(this.ctx, OWNER) },
    ])
    const subnets = sandbox.layout.segments.map((s) => s.subnet)
    await this.#routes.ensure({ netns: sandbox.netns, link: this.link, via: inner, subnets })
    // This serves 127.0.0.1:PORT on this host. The guard in the table closes 127.0.0.0/8 to the outside.
    await native.netSysctl(null, { [`net.ipv4.conf.${this.link}.route_localnet`]: '1' })
  }

  /** Updates the sandbox's tables with the cluster's nodes. */
  async followNodes(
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

  /** Sets the members that may send VXLAN to this node. They are written with the next `apply` or `followPorts`. */
  setMembers(members: readonly string[], dataPathPort: number): void {
    this.#members = members
    this.#dataPathPort = dataPathPort
  }

  /** Resolves when the host's table contains what was set. */
  apply(): Promise<void> {
    return this.#write([], [])
  }

  /**
   * Updates published ports in the host's table. A port that a program of this host has is left to it, and the log says
   * so.
   */
  async followPorts(wanted: readonly MeshPort[], died: readonly string[], revived: readonly string[]): Promise<void> {
    const keys = new Set(wanted.map(keyOf))
    for (const key of this.#refused.keys()) if (!keys.has(key)) this.#refused.delete(key)
    for (const [key, p] of this.#reserved)
      if (!keys.has(key)) {
        this.reservations.release(OWNER, p)
        this.#reserved.delete(key)
      }
    const added: string[] = []
    for (const p of wanted) {
      if (this.#reserved.has(keyOf(p))) continue
      try {
        this.#reserved.set(keyOf(p), await this.#reserve(p))
        added.push(keyOf(p))
        this.#refused.delete(keyOf(p))
      } catch (e) {
        const isKnown = this.#refused.has(keyOf(p))
        this.#refused.set(keyOf(p), e instanceof Error ? e.message : String(e))
        if (isKnown) continue
        this.ctx.log.error('a published port of a service is in use on this node and is not served here', {
          port: p.publishedPort,
          protocol: p.protocol,
          error: String(e),
        })
      }
    }
    await this.#relay(added)
    const served = new Set(this.#ports.flatMap((p) => (p.backends.length > 0 ? [keyOf(p)] : [])))
    this.#ports = wanted.filter((p) => this.#reserved.has(keyOf(p)))
    await this.#write(died, revived)
    // To the kernel, clients that have kept sending to the port are talking to this host itself, where nobody listens.
    // These entries have to go.
    const opened = this.#ports.filter((p) => p.protocol === 'udp' && p.backends.length > 0 && !served.has(keyOf(p)))
    if (opened.length > 0)
      await this.ctx.native.netConntrackDelete(null, {
        protocol: 'udp',
        originalDestinationPorts: opened.map((p) => String(p.publishedPort)),
      })
    if (died.length > 0) await this.ctx.native.netConntrackDelete(null, { removedPeers: this.#routes.destinations(died), dnatOnly: true })
  }

  async #reserve(p: MeshPort): Promise<readonly PortPublication[]> {
    const port = { containerPort: p.targetPort, protocol: p.protocol, hostIp: '', hostPort: p.publishedPort }
    const { relay, packetRules6 } = this.ctx.options
    const holder = (): string => `service ${p.service}`
    if (relay !== null && packetRules6 && this.ctx.kernelIpv6 && p.protocol !== 'sctp')
      try {
        return await this.reservations.reserve(OWNER, [port], { ipv6: true, isServed: (ip) => ip === '::', holder })
      } catch {
        // Perhaps a program has the port for IPv6 only. IPv4 is served all the same.
      }
    return this.reservations.reserve(OWNER, [port], { ipv6: false, isServed: () => false, holder })
  }

  /**
   * Clients of IPv6 come by the relay, as if they were clients on this host, since the mesh has only IPv4. Connections
   * of ports that stay are not interrupted.
   */
  async #relay(added: readonly string[]): Promise<void> {
    if (added.length > 0) this.#relayed.set(`${OWNER}-${++this.#relayNumber}`, added)
    for (const [relay, keys] of this.#relayed) {
      const left = keys.filter((key) => this.#reserved.has(key))
      if (left.length === keys.length && keys !== added) continue
      if (left.length > 0) this.#relayed.set(relay, left)
      else this.#relayed.delete(relay)
      this.#relays.set(
        relay,
        left.flatMap((key) => this.#legs(key)),
      )
    }
    // Ports that follow each other are one entry, which one of them may leave.
    const before = JSON.stringify(this.firewall.relayed)
    this.firewall.setRelayed(OWNER, [...this.#reserved.values()].flat())
    if (added.length > 0 || JSON.stringify(this.firewall.relayed) !== before) await this.firewall.apply()
  }

  #legs(key: string): Leg[] {
    return this.#reserved.get(key)!.flatMap((p) => {
      const fd = p.hostIp === '::' ? this.reservations.descriptor(p) : null
      return fd === null || p.protocol === 'sctp'
        ? []
        : [{ protocol: p.protocol, fd, targetIp: '127.0.0.1', targetPort: p.hostPort }]
    })
  }

  /** Closes only this process's sockets. The kernel continues. */
  stop(): void {
    this.#relays.stop()
    this.#relayed.clear()
    this.reservations.release(OWNER, [...this.#reserved.values()].flat())
    this.#reserved.clear()
  }

  /** Removes everything outside of the sandbox, which is removed separately. */
  async destroy(): Promise<void> {
    this.stop()
    this.#ip = null
    this.#bridge = null
    this.#ports = []
    await this.ctx.native.netLink(null, [{ op: 'linkDel', name: this.link, tolerate: ['ENODEV'] }])
  }

  /** Removes the host's table too, when the node has left its cluster. */
  async removeTable(): Promise<void> {
    this.#members = []
    await this.host.remove()
    await this.ctx.native.netNft(null, deleteTable({ family: 'inet', name: this.table }))
  }

  #write(died: readonly string[], revived: readonly string[]): Promise<void> {
    const model = clusterTable(
      this.table,
      this.link,
      this.#members,
      this.#dataPathPort,
      this.#ports,
      this.#secured,
      !this.ctx.options.packetRules,
      this.#routes.subnets,
    )
    return this.host.write(
      model,
      deadCommands(model, this.#routes.destinations(died), this.#routes.destinations(revived)),
    )
  }
}

const keyOf = (p: MeshPort): string => `${p.protocol}/${p.publishedPort}`
