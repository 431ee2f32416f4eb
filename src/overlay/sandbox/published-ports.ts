import { BRIDGE_OPTION, gatewayMode, isInterConnected } from '../bridge-options.js'
import type { OverlayContext } from '../context.js'
import type { NetworkRecord, PortPublication } from '../contract.js'
import type { Attachment } from '../drivers/driver.js'
import type { HostFirewall, Target } from '../firewall/host-firewall.js'
import { NO_TARGET } from '../firewall/host-firewall.js'
import type { PortReservations, ReserveOptions } from '../firewall/port-reservations.js'
import { RelaySupervisor, type RelayTarget } from '../firewall/relay-supervisor.js'
import { isV6 } from '../ip.js'
import { chooseGateway, chooseIpv6Gateway } from './default-gateway.js'
import { linkRulesOf } from './link-rules.js'
import { type SplitPorts, splitRoutedPorts } from './routed-ports.js'
import type { SandboxState } from './sandbox-state.js'

/** What published ports need of networking. */
export interface PublishedPortsModules {
  readonly firewall: HostFirewall
  readonly reservations: PortReservations
  networkOf(id: string): NetworkRecord | null
}

const ANY = ['', '0.0.0.0', '::']

/**
 * How long a container waits for a port of the routing mesh, in milliseconds. When a port changes from ingress to host
 * mode, the new task can reach this node before the update that removes the port from the mesh.
 */
const MESH_RELEASE_TIMEOUT_MS = 3000

/**
 * Publishes container ports on the host. Sockets reserve them, DNAT rules redirect their packets, and relays proxy what
 * DNAT cannot. It also opens the ports of links.
 */
export class PublishedPorts {
  readonly #relays: RelaySupervisor

  constructor(
    private readonly ctx: OverlayContext,
    private readonly deps: PublishedPortsModules,
  ) {
    this.#relays = new RelaySupervisor(ctx)
  }

  stop(sandboxes: Iterable<SandboxState>): void {
    this.#relays.stop()
    for (const s of sandboxes) this.deps.reservations.release(s.spec.id, s.ports)
  }

  /** The attachment by which the container's ports are reached. If it is a plugin's, the plugin publishes them. */
  publishingEndpoint(s: SandboxState): Attachment | null {
    const choice = chooseGateway(s.attachments, this.deps.networkOf)
    return choice.by === 'attachment' ? choice.attachment : (s.attachments.find((a) => a.hidden) ?? null)
  }

  /** False without a network, or with only internal ones. The ports then stay reserved. */
  areForwarded(s: SandboxState): boolean {
    return this.publishingEndpoint(s) !== null || this.#target(s).v6 !== ''
  }

  /** Replaces the ports, all of them or none. `save`: makes the container's new state durable. */
  async replace(s: SandboxState, wanted: readonly PortPublication[], save: () => Promise<void>): Promise<void> {
    const id = s.spec.id
    const { ports: before, published } = s
    const requested = this.#split(s, wanted).mapped
    const unchanged = before.filter((p) => requested.some((a) => matchesRequest(p, a)))
    const dropped = before.filter((p) => !unchanged.includes(p))
    await this.#waitForMesh(requested)
    const added = await this.deps.reservations.reserve(
      id,
      requested.filter((a) => !unchanged.some((p) => matchesRequest(p, a))),
      this.#reserveOptions(s),
    )
    s.ports = [...unchanged, ...added]
    s.published = { wanted, by: this.publishingEndpoint(s)?.record.endpointId ?? null }
    try {
      await this.forward(s)
      await save()
    } catch (e) {
      s.ports = before
      s.published = published
      this.stageRules(s)
      await this.#relays.exited()
      this.deps.reservations.release(id, added)
      throw e
    }
    if (dropped.length > 0) await this.#relays.exited()
    this.deps.reservations.release(id, dropped)
    await this.#flushConntrack([...added, ...dropped])
  }

  #split(s: SandboxState, wanted: readonly PortPublication[]): SplitPorts {
    const standard = this.#defaultHostIp(s)
    const ports = wanted.map((p) => (p.hostIp === '' ? { ...p, hostIp: standard } : p))
    return splitRoutedPorts(ports, this.#target(s), this.#target(s, true))
  }

  /** Resolves when the routing mesh has none of these ports, or after the timeout. */
  async #waitForMesh(ports: readonly PortPublication[]): Promise<void> {
    const { reservations } = this.deps
    const isFree = (): boolean => !ports.some((p) => p.hostPortEnd === undefined && reservations.isMeshPort(p))
    if (isFree()) return
    await new Promise<void>((resolve) => {
      const done = (): void => {
        timer.cancel()
        unsubscribe()
        resolve()
      }
      const timer = this.ctx.clock.after(MESH_RELEASE_TIMEOUT_MS, done)
      const unsubscribe = reservations.onRelease(() => {
        if (isFree()) done()
      })
    })
  }

  /**
   * To be called when the container's endpoints have changed. As with dockerd, a dynamic port is reallocated when it
   * moves to another endpoint.
   */
  async updateEndpoint(s: SandboxState, save: () => Promise<void>): Promise<void> {
    const by = this.publishingEndpoint(s)?.record.endpointId ?? null
    const isIpv6Only = by === null && this.#target(s).v6 !== ''
    if ((by === null && !isIpv6Only) || !s.published || s.published.by === by) return this.forward(s)
    const { wanted } = s.published
    // The sockets of IPv4 did not listen so far. The relay needs ones that do.
    if (isIpv6Only) await this.replace(s, [], save)
    await this.replace(s, wanted, save)
  }

  /** Resolves when the kernel forwards the ports to their current endpoint. */
  async forward(s: SandboxState): Promise<void> {
    const hadLink = this.deps.firewall.isolation.has(s.spec.id)
    this.stageRules(s)
    await this.deps.firewall.apply()
    if (hadLink || this.deps.firewall.isolation.has(s.spec.id)) await this.deps.firewall.isolation.apply()
  }

  /** The same, but the kernel is only changed by the next `apply`. */
  stageRules(s: SandboxState): void {
    const target = this.#target(s)
    this.deps.firewall.setForwards(s.spec.id, s.ports, target)
    this.deps.firewall.setRoutedPorts(s.spec.id, s.published ? this.#split(s, s.published.wanted).routed : [])
    this.deps.firewall.setLinkRules(s.spec.id, linkRulesOf(s, this.deps.networkOf))
    this.deps.firewall.isolation.set(s.spec.id, this.#publishingLink(s))
    const isRelayed = this.ctx.options.relay !== null && (target.v4 !== '' || target.v6 !== '')
    this.deps.firewall.setRelayed(s.spec.id, isRelayed ? s.ports : [])
    this.#relays.set(s.spec.id, this.#relayTargets(s.ports, target))
  }

  async release(s: SandboxState): Promise<void> {
    const { id } = s.spec
    if (!hasPortRules(s)) return
    this.deps.firewall.setRoutedPorts(id, [])
    this.deps.firewall.setForwards(id, [], NO_TARGET)
    this.deps.firewall.setLinkRules(id, [])
    this.deps.firewall.setRelayed(id, [])
    this.#relays.set(id, [])
    this.deps.firewall.isolation.set(id, null)
    await this.deps.firewall.apply()
    if (this.#isolatedLinks(s).length > 0) await this.deps.firewall.isolation.apply()
    await this.#relays.exited()
    this.deps.reservations.release(id, s.ports)
    await this.#flushConntrack(s.ports)
    s.ports = []
  }

  /** Reserves the ports again, after a restart. */
  async resume(s: SandboxState): Promise<void> {
    // The previous daemon may have cleared the flag of a link that this one does not list in its table.
    if (s.ports.length > 0)
      await this.deps.firewall.isolation.isolate(this.#isolatedLinks(s).filter((l) => l !== this.#publishingLink(s)))
    for (const p of s.ports) {
      try {
        await this.deps.reservations.reserve(s.spec.id, [p], this.#reserveOptions(s))
      } catch (e) {
        this.ctx.log.warn('a published port was taken while the daemon was down', {
          sandbox: s.spec.id,
          port: p,
          error: String(e),
        })
      }
    }
  }

  /** How the container's ports are reserved. Without a relay, only a container with IPv6 can be reached by IPv6. */
  #reserveOptions(s: SandboxState): ReserveOptions {
    const hasRelay = this.ctx.options.relay !== null
    return {
      ipv6: this.ctx.kernelIpv6 && (hasRelay || this.#target(s).v6 !== ''),
      isServed: (hostIp) => hasRelay && this.#needsRelay(hostIp, this.#target(s)),
      holder: () => `container ${s.spec.name}`,
    }
  }

  /** The container's links on bridges with `icc=false`. */
  #isolatedLinks(s: SandboxState): string[] {
    return s.attachments.flatMap((a) => {
      const network = a.driver === 'bridge' ? this.deps.networkOf(a.record.networkId) : null
      return network && !isInterConnected(network) ? [a.hostLink] : []
    })
  }

  /** The one of these that published ports are forwarded to by DNAT; null if there is none. */
  #publishingLink(s: SandboxState): string | null {
    const link = s.ports.length > 0 && this.ctx.options.packetRules ? this.publishingEndpoint(s)?.hostLink : undefined
    return link !== undefined && this.#isolatedLinks(s).includes(link) ? link : null
  }

  /** DNAT cannot translate between the families, so IPv4 clients reach a container without IPv4 through the relay. */
  #needsRelay(hostIp: string, target: Target): boolean {
    return isV6(hostIp) || !this.ctx.options.packetRules || (target.v4 === '' && target.v6 !== '')
  }

  #relayTargets(ports: readonly PortPublication[], target: Target): RelayTarget[] {
    if (this.ctx.options.relay === null) return []
    return ports.flatMap((p): RelayTarget[] => {
      const targetIp = isV6(p.hostIp) ? target.v6 || target.v4 : target.v4 || target.v6
      const fd = this.deps.reservations.descriptor(p)
      if (!this.#needsRelay(p.hostIp, target) || p.protocol === 'sctp' || targetIp === '' || fd === null) return []
      return [{ protocol: p.protocol, fd, targetIp, targetPort: p.containerPort }]
    })
  }

  /** Where ports without an address are published: the network's own setting, or else the daemon's. */
  #defaultHostIp(s: SandboxState): string {
    const choice = chooseGateway(s.attachments, this.deps.networkOf)
    const gateway =
      choice.by === 'none'
        ? chooseIpv6Gateway(s.attachments, this.deps.networkOf)
        : choice.by === 'attachment'
          ? choice.attachment
          : null
    const network = gateway && this.deps.networkOf(gateway.record.networkId)
    const own = network?.options[BRIDGE_OPTION.hostBinding] ?? ''
    return own === '' || own === '0.0.0.0' ? this.ctx.options.publishAddress : own
  }

  /**
   * The targets of published ports: the bridge endpoints that have the default routes. `onlyRouted`: as far as they are
   * in the gateway mode "routed".
   */
  #target(s: SandboxState, onlyRouted = false): Target {
    const addressOf = (a: Attachment | null, family: 4 | 6): string => {
      if (a?.driver !== 'bridge') return ''
      const network = onlyRouted ? this.deps.networkOf(a.record.networkId) : null
      if (onlyRouted && (!network || gatewayMode(network, family) !== 'routed')) return ''
      return family === 4 ? a.record.ipv4Address : a.record.ipv6Address
    }
    return {
      v4: addressOf(this.publishingEndpoint(s), 4),
      v6: addressOf(chooseIpv6Gateway(s.attachments, this.deps.networkOf), 6),
    }
  }

  /** Deletes the tracked flows of these ports. Otherwise a UDP sender from before would still reach the old place. */
  async #flushConntrack(ports: readonly PortPublication[]): Promise<void> {
    const numbers = new Set(ports.flatMap((p) => (p.protocol === 'udp' ? [String(p.hostPort)] : [])))
    if (numbers.size > 0)
      await this.ctx.native.netConntrackDelete(null, { protocol: 'udp', originalDestinationPorts: [...numbers] })
  }
}

/** Whether the container has published ports or links. */
export const hasPortRules = (s: SandboxState): boolean =>
  s.ports.length > 0 || Boolean(s.published?.wanted.length) || Boolean(s.spec.links?.length)

/** Whether the port that was reserved is the one that was asked for. */
const matchesRequest = (bound: PortPublication, requested: PortPublication): boolean =>
  bound.protocol === requested.protocol &&
  bound.containerPort === requested.containerPort &&
  bound.hostPort === requested.hostPort &&
  (bound.hostIp === requested.hostIp || (requested.hostIp === '' && ANY.includes(bound.hostIp)))
