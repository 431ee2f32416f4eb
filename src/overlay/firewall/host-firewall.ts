import type { OverlayContext } from '../context.js'
import type { PortPublication } from '../contract.js'
import { isV6 } from '../ip.js'
import {
  type BridgeState,
  type HostState,
  hostTable,
  type LinkRule,
  type PortForward,
  type RelayedPort,
  type RoutedPort,
} from './host-table.js'
import { PortIsolation } from './port-isolation.js'
import { mergePortRanges } from './port-ranges.js'
import { TableWriter } from './table-writer.js'

/** The addresses of a sandbox that its published ports are forwarded to; "" if it has none of that family. */
export interface Target {
  readonly v4: string
  readonly v6: string
}

/** The target of a sandbox without addresses. */
export const NO_TARGET: Target = { v4: '', v6: '' }

const anyAddress = (ip: string): string => (ip === '0.0.0.0' || ip === '::' ? '' : ip)

/**
 * The state of the host's own table. Each part is kept by its owner, who can replace or remove it without knowing the
 * others.
 */
export class HostFirewall {
  readonly #bridges = new Map<string, BridgeState>()
  readonly #forwards = new Map<string, PortForward[]>()
  readonly #routedPorts = new Map<string, readonly RoutedPort[]>()
  readonly #relayed = new Map<string, RelayedPort[]>()
  readonly #linkRules = new Map<string, readonly LinkRule[]>()
  #foreignBridges: HostState['neighbours'] = []
  #closed: HostState['closed'] = []
  readonly writer: TableWriter
  readonly isolation: PortIsolation

  constructor(private readonly ctx: OverlayContext) {
    this.writer = new TableWriter(ctx.native, null, ctx.log)
    this.isolation = new PortIsolation(ctx)
  }

  get bridges(): BridgeState[] {
    return [...this.#bridges.values()]
  }

  get relayed(): RelayedPort[] {
    return [...this.#relayed.values()].flat()
  }

  setBridge(state: BridgeState): void {
    this.#bridges.set(state.bridge, state)
  }

  dropBridge(bridge: string): void {
    this.#bridges.delete(bridge)
  }

  /** Sets the bridges that belong to networks of other programs. Returns whether they have changed. */
  setForeignBridges(names: readonly string[]): boolean {
    if (names.join() === this.#foreignBridges.join()) return false
    this.#foreignBridges = names
    return true
  }

  /** Stops forwarding for these families, except for traffic of networks on this host. */
  close(families: HostState['closed']): void {
    this.#closed = families
  }

  /** Sets the published ports of an owner. Ports of a family without a target get no rule. */
  setForwards(owner: string, ports: readonly PortPublication[], target: Target): void {
    const forwards = ports.flatMap((p) => {
      const targetIp = isV6(p.hostIp) ? target.v6 : target.v4
      const { protocol, hostPort, containerPort } = p
      const hostIp = anyAddress(p.hostIp)
      return targetIp === '' ? [] : [{ protocol, hostIp, hostPort, targetIp, targetPort: containerPort }]
    })
    // Only ports that keep their number inside and are open on all addresses can be joined into ranges.
    const groupOf = (f: (typeof forwards)[number]): string =>
      f.hostPort === f.targetPort && f.hostIp === ''
        ? `${f.protocol} ${f.targetIp}`
        : `${f.protocol} ${f.hostIp} ${f.hostPort}`
    if (forwards.length === 0) this.#forwards.delete(owner)
    else this.#forwards.set(owner, mergePortRanges(forwards, groupOf))
  }

  /** Sets the IPv6 ports on which the relay accepts connections from other hosts. */
  setRelayed(owner: string, ports: readonly PortPublication[]): void {
    const relayed = ports.flatMap(({ protocol, hostIp, hostPort }) =>
      protocol === 'sctp' || !isV6(hostIp) || hostIp === '::1'
        ? []
        : [{ protocol, hostIp: anyAddress(hostIp), hostPort }],
    )
    if (relayed.length === 0) this.#relayed.delete(owner)
    else
      this.#relayed.set(
        owner,
        mergePortRanges(relayed, (r) => `${r.protocol} ${r.hostIp}`),
      )
  }

  setRoutedPorts(owner: string, ports: readonly RoutedPort[]): void {
    if (ports.length > 0) this.#routedPorts.set(owner, ports)
    else this.#routedPorts.delete(owner)
  }

  setLinkRules(owner: string, linkRules: readonly LinkRule[]): void {
    if (linkRules.length > 0) this.#linkRules.set(owner, linkRules)
    else this.#linkRules.delete(owner)
  }

  /** Writes the table. Resolves when the kernel has everything that was set so far. */
  apply(): Promise<void> {
    const { instance, packetRules, packetRules6 } = this.ctx.options
    if (!packetRules) return this.writer.write({ family: 'inet', name: instance, sets: {}, chains: {} })
    return this.writer.write(
      hostTable(instance, {
        bridges: this.bridges,
        forwards: [...this.#forwards.values()].flat(),
        routedPorts: [...this.#routedPorts.values()].flat(),
        relayed: this.relayed,
        ways: [...this.#linkRules.values()].flat(),
        neighbours: this.#foreignBridges,
        closed: this.#closed,
        withIpv6: packetRules6,
      }),
    )
  }
}
