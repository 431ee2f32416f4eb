import type { OverlayContext } from '../context.js'
import type { PortPublication } from '../contract.js'
import { MESH_OWNER, type PortReservations } from '../firewall/port-reservations.js'
import { RelaySupervisor, type RelayTarget } from '../firewall/relay-supervisor.js'
import { meshPortKey as keyOf, type MeshPort } from './mesh-rules.js'

/** One port of the mesh on this node. */
interface Reservation {
  /** The service that publishes it now. */
  service: string
  /** The sockets' addresses: 0.0.0.0, and "::" if the relay serves the port. */
  bound: readonly PortPublication[]
  /** The name of its relay, if it has one. */
  relay?: string
}

/**
 * Binds the routing mesh's ports on this host, and runs their relays. The mesh has only IPv4, so a relay accepts IPv6
 * clients and connects to the same port of 127.0.0.1.
 */
export class MeshReservations {
  /** By "protocol/port". */
  readonly #ports = new Map<string, Reservation>()
  /** The ports of which an address could not be bound. */
  readonly #incomplete = new Set<string>()
  readonly #refused = new Map<string, string>()
  readonly #relays: RelaySupervisor
  /** The ports of each relay. Ports that a service published together share one. */
  readonly #relayed = new Map<string, readonly string[]>()
  #relayNumber = 0

  constructor(
    private readonly ctx: OverlayContext,
    private readonly reservations: PortReservations,
  ) {
    this.#relays = new RelaySupervisor(ctx)
  }

  /** The ports ("protocol/port") that are not served, with the reason. */
  get refused(): ReadonlyMap<string, string> {
    return this.#refused
  }

  /** The ports that are not bound in every address family. */
  get incomplete(): ReadonlySet<string> {
    return this.#incomplete
  }

  /** Whether a relay serves any port. */
  get hasRelays(): boolean {
    return this.#relayed.size > 0
  }

  /** Whether a relay serves the port. */
  isRelayed(p: MeshPort): boolean {
    return this.#ports.get(keyOf(p))?.relay !== undefined
  }

  /** Whether the port is bound for IPv4. */
  has(p: MeshPort): boolean {
    return (this.#ports.get(keyOf(p))?.bound.length ?? 0) > 0
  }

  /** Whether one of these ports could not be bound. */
  needsAny(ports: readonly PortPublication[]): boolean {
    return ports.some((p) => this.#incomplete.has(`${p.protocol}/${p.hostPort}`))
  }

  /** Releases the ports with the keys `removed`, and binds what is missing of `wanted`. Calls must not overlap. */
  async update(wanted: readonly MeshPort[], removed: readonly string[]): Promise<void> {
    const released = removed.flatMap((key) => this.#ports.get(key) ?? [])
    for (const key of removed) {
      this.#ports.delete(key)
      this.#incomplete.delete(key)
      this.#refused.delete(key)
    }
    for (const p of wanted) this.#ports.getOrInsert(keyOf(p), { service: p.service, bound: [] }).service = p.service
    const added: MeshPort[] = []
    for (const p of wanted) {
      const r = this.#ports.get(keyOf(p))
      if (r && (r.bound.length === 0 || this.#incomplete.has(keyOf(p))) && (await this.#bind(p, r))) added.push(p)
    }
    for (const ports of Map.groupBy(added, (p) => p.service).values())
      this.#setRelay(`${MESH_OWNER}-${++this.#relayNumber}`, ports.map(keyOf))
    // Only relays that lose a port are restarted.
    for (const relay of new Set(released.flatMap((r) => r.relay ?? [])))
      this.#setRelay(relay, this.#relayed.get(relay) ?? [])
    const sockets = released.flatMap((r) => r.bound)
    if (sockets.length === 0) return
    await this.#relays.exited()
    this.reservations.release(MESH_OWNER, sockets)
  }

  /** Closes all sockets and stops the relays. */
  stop(): void {
    this.#relays.stop()
    this.#relayed.clear()
    this.#incomplete.clear()
    this.reservations.release(
      MESH_OWNER,
      [...this.#ports.values()].flatMap((r) => r.bound),
    )
    this.#ports.clear()
    this.#refused.clear()
  }

  /** Binds the port's missing addresses, IPv4 first. Returns whether it needs a relay now. */
  async #bind(p: MeshPort, r: Reservation): Promise<boolean> {
    const { relay, packetRules6 } = this.ctx.options
    const hasIpv6 = relay !== null && packetRules6 && this.ctx.kernelIpv6 && p.protocol !== 'sctp'
    const isRetry = this.#incomplete.has(keyOf(p))
    for (const hostIp of ['0.0.0.0', ...(hasIpv6 ? ['::'] : [])].slice(r.bound.length)) {
      const port = { containerPort: p.targetPort, protocol: p.protocol, hostIp, hostPort: p.publishedPort }
      const how = { ipv6: hasIpv6, isServed: () => hostIp === '::', holder: () => `service ${r.service}`, isRetry }
      try {
        r.bound = [...r.bound, ...(await this.reservations.reserve(MESH_OWNER, [port], how))]
      } catch (e) {
        if (!isRetry) this.#report(p, hostIp, e)
        if (this.#ports.get(keyOf(p)) === r) this.#incomplete.add(keyOf(p))
        return false
      }
      if (this.#ports.get(keyOf(p)) !== r) {
        this.reservations.release(MESH_OWNER, r.bound) // stopped meanwhile
        return false
      }
      this.#refused.delete(keyOf(p))
    }
    if (isRetry)
      this.ctx.log.info('a published port of a service is free again and is served on this node', {
        port: p.publishedPort,
        protocol: p.protocol,
      })
    this.#incomplete.delete(keyOf(p))
    return hasIpv6
  }

  #report(p: MeshPort, hostIp: string, error: unknown): void {
    const fields = { port: p.publishedPort, protocol: p.protocol, error: String(error) }
    if (hostIp === '::') {
      this.ctx.log.warn('a published port of a service is in use for IPv6 on this node: only IPv4 is served', fields)
      return
    }
    this.#refused.set(keyOf(p), error instanceof Error ? error.message : String(error))
    this.ctx.log.error('a published port of a service is in use on this node and is not served here', fields)
  }

  /** Runs the relay for those of the ports that are still reserved. */
  #setRelay(relay: string, keys: readonly string[]): void {
    const left = keys.filter((key) => this.#ports.has(key))
    for (const key of left) this.#ports.get(key)!.relay = relay
    if (left.length > 0) this.#relayed.set(relay, left)
    else this.#relayed.delete(relay)
    this.#relays.set(
      relay,
      left.flatMap((key) => this.#relayTargets(key)),
    )
  }

  #relayTargets(key: string): RelayTarget[] {
    return this.#ports.get(key)!.bound.flatMap((p) => {
      const fd = p.hostIp === '::' ? this.reservations.descriptor(p) : null
      return fd === null || p.protocol === 'sctp'
        ? []
        : [{ protocol: p.protocol, fd, targetIp: '127.0.0.1', targetPort: p.hostPort }]
    })
  }
}
