import type { ClusterNetworkProvider } from '../cluster-network-provider.js'
import type { OverlayContext } from '../context.js'
import { TableWriter } from '../firewall/table-writer.js'
import { inboundTable } from '../policy/inbound-table.js'
import type { SandboxState } from './sandbox-state.js'

interface Filter {
  readonly writer: TableWriter
  targetPorts: readonly string[]
}

/** Maintains the table that filters what a container receives from the ingress and gateway networks, and that closes its published ports. */
export class InboundFilters {
  readonly #filters = new WeakMap<SandboxState, Filter>()

  constructor(
    private readonly ctx: OverlayContext,
    private readonly cluster: Pick<ClusterNetworkProvider, 'get' | 'targetPorts'>,
  ) {}

  /** Updates the container's table until it matches its endpoints and its service's ports. */
  async reconcile(s: SandboxState): Promise<void> {
    const endpoints = s.attachments.map(({ record }) => record)
    const ingress = endpoints.find((e) => this.cluster.get(e.networkId)?.ingress && e.ipv4Address !== '') ?? null
    const gateway = endpoints.find((e) => this.cluster.get(e.networkId)?.isGateway) ?? null
    // Ports in host mode arrive on the hidden bridge, also those that a relay forwards.
    const published = s.attachments.filter(({ hidden, record }) => hidden || record === ingress)
    const closedInterfaces = s.owner?.arePortsClosed ? published.map(({ record }) => record.interfaceName) : []
    if (!ingress && !gateway && closedInterfaces.length === 0) return this.#filters.get(s)?.writer.remove()
    const { native, log, options } = this.ctx
    const filter = this.#filters.get(s) ?? { writer: new TableWriter(native, s.netns, log), targetPorts: [] }
    this.#filters.set(s, filter)
    // A task that is stopping keeps its ports after the managers have removed its endpoint or service.
    if (ingress)
      filter.targetPorts = this.cluster.targetPorts(ingress.networkId, ingress.ipv4Address) ?? filter.targetPorts
    await filter.writer.write(
      inboundTable(options.instance, { ingress, gateway, targetPorts: filter.targetPorts, closedInterfaces }),
    )
  }

  /** Whether the routing mesh forwards to other ports of the container than its table admits. */
  hasOtherTargetPorts(s: SandboxState, networkId: string): boolean {
    const address = s.attachments.find((a) => a.record.networkId === networkId)?.record.ipv4Address ?? ''
    const wanted = this.cluster.targetPorts(networkId, address)
    return wanted !== null && wanted.join() !== this.#filters.get(s)?.targetPorts.join()
  }

  /** Rewrites the container's table, which somebody may have changed. */
  async repair(s: SandboxState): Promise<void> {
    await this.#filters.get(s)?.writer.restore()
  }
}
