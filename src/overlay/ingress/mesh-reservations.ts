import type { OverlayContext } from '../context.js'
import type { PortPublication } from '../contract.js'
import type { HostFirewall } from '../firewall/host-firewall.js'
import { MESH_OWNER, type PortReservations } from '../firewall/port-reservations.js'
import { RelaySupervisor, type RelayTarget } from '../firewall/relay-supervisor.js'
import type { MeshPort } from './mesh-rules.js'

/** One port of the mesh on this node. */
interface Reservation {
  /** The service that publishes it now. */
  service: string
  /** The sockets' addresses: 0.0.0.0, and "::" if the relay serves the port. */
  bound: readonly PortPublication[]
  /** Whether an address could not be bound. */
  isIncomplete: boolean
}

/**
 * Binds the routing mesh's ports on this host, and runs their relays. The mesh has only IPv4, so a relay accepts IPv6
 * clients and connects to the same port of 127.0.0.1.
 */
export class MeshReservations {
  /** By "protocol/port". */
  readonly #ports = new Map<string, Reservation>()
  readonly #refused = new Map<string, string>()
  readonly #relays: RelaySupervisor
  /** The ports of each relay. Ports that were published together share one. */
  readonly #relayed = new Map<string, readonly string[]>()
  #relayNumber = 0

  constructor(
    private readonly ctx: OverlayContext,
    private readonly reservations: PortReservations,
    private readonly firewall: HostFirewall,
  ) {
    this.#relays = new RelaySupervisor(ctx)
  }

  /** The ports ("protocol/port") that are not served, with the reason. */
  get refused(): ReadonlyMap<string, string> {
    return this.#refused
  }

  /** Whether every port is bound in every address family. */
  get isComplete(): boolean {
    return [...this.#ports.values()].every((r) => !r.isIncomplete)
  }

  /** Whether the port is bound for IPv4. */
  has(p: MeshPort): boolean {
    return (this.#ports.get(keyOf(p))?.bound.length ?? 0) > 0
  }

  /** Whether one of these ports could not be bound. */
  needsAny(ports: readonly PortPublication[]): boolean {
    return ports.some((p) => this.#ports.get(`${p.protocol}/${p.hostPort}`)?.isIncomplete)
  }

  /** Releases the ports that are no longer wanted, and binds what is missing. Calls must not overlap. */
  async update(wanted: readonly MeshPort[]): Promise<void> {
    const keys = new Set(wanted.map(keyOf))
    const released: PortPublication[] = []
    for (const [key, { bound }] of this.#ports) {
      if (keys.has(key)) continue
      released.push(...bound)
      this.#ports.delete(key)
      this.#refused.delete(key)
    }
    for (const p of wanted) {
      const known = this.#ports.get(keyOf(p))
      if (known) known.service = p.service
      else this.#ports.set(keyOf(p), { service: p.service, bound: [], isIncomplete: false })
    }
    const added: string[] = []
    for (const p of wanted) {
      const r = this.#ports.get(keyOf(p))
      if (r && (r.bound.length === 0 || r.isIncomplete) && (await this.#bind(p, r))) added.push(keyOf(p))
    }
    this.#updateRelays(added)
    if (released.length > 0) {
      await this.#relays.exited()
      this.reservations.release(MESH_OWNER, released)
    }
    const before = JSON.stringify(this.firewall.relayed)
    this.firewall.setRelayed(MESH_OWNER, this.#bound())
    if (added.length > 0 || JSON.stringify(this.firewall.relayed) !== before) await this.firewall.apply()
  }

  /** Closes all sockets and stops the relays. */
  stop(): void {
    this.#relays.stop()
    this.#relayed.clear()
    this.reservations.release(MESH_OWNER, this.#bound())
    this.#ports.clear()
    this.#refused.clear()
  }

  #bound(): PortPublication[] {
    return [...this.#ports.values()].flatMap((r) => r.bound)
  }

  /** Binds the port's missing addresses, IPv4 first. Returns whether it needs a relay now. */
  async #bind(p: MeshPort, r: Reservation): Promise<boolean> {
    const { relay, packetRules6 } = this.ctx.options
    const hasIpv6 = relay !== null && packetRules6 && this.ctx.kernelIpv6 && p.protocol !== 'sctp'
    const isRetry = r.isIncomplete
    for (const hostIp of ['0.0.0.0', ...(hasIpv6 ? ['::'] : [])].slice(r.bound.length)) {
      const port = { containerPort: p.targetPort, protocol: p.protocol, hostIp, hostPort: p.publishedPort }
      const how = { ipv6: hasIpv6, isServed: () => hostIp === '::', holder: () => `service ${r.service}`, isRetry }
      try {
        r.bound = [...r.bound, ...(await this.reservations.reserve(MESH_OWNER, [port], how))]
      } catch (e) {
        if (!isRetry) this.#report(p, hostIp, e)
        r.isIncomplete = true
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
    r.isIncomplete = false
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

  /** Starts one relay for the added ports. Only relays that lose a port are restarted. */
  #updateRelays(added: readonly string[]): void {
    if (added.length > 0) this.#relayed.set(`${MESH_OWNER}-${++this.#relayNumber}`, added)
    for (const [relay, keys] of this.#relayed) {
      const left = keys.filter((key) => this.#ports.has(key))
      if (left.length === keys.length && keys !== added) continue
      if (left.length > 0) this.#relayed.set(relay, left)
      else this.#relayed.delete(relay)
      this.#relays.set(
        relay,
        left.flatMap((key) => this.#relayTargets(key)),
      )
    }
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

const keyOf = (p: MeshPort): string => `${p.protocol}/${p.publishedPort}`
