import type { OverlayContext } from '../context.js'
import type { PluginCalls } from './plugin-client.js'

const NODE_DISCOVERY = 1

/**
 * Notifies multi-host network drivers (ConnectivityScope "global") of the cluster's nodes: in the background, in order,
 * and again after a daemon restart. A failure is logged, and retried with the next change.
 */
export class NodeDiscovery {
  /** From a data path address to whether it is this node's. */
  #nodes: ReadonlyMap<string, boolean> = new Map()
  readonly #announced = new Map<string, Set<string>>()
  #queue: Promise<void> = Promise.resolve()

  /** `drivers`: the plugins that there are networks of. */
  constructor(
    private readonly ctx: OverlayContext,
    private readonly calls: PluginCalls,
    private readonly drivers: () => ReadonlySet<string>,
  ) {}

  set(nodes: ReadonlyMap<string, boolean>): void {
    this.#nodes = nodes
    this.notify()
  }

  /** To be called when there may be other nodes, or drivers that do not know the nodes yet. */
  notify(): void {
    this.#queue = this.#queue.then(async () => {
      await Promise.all(
        [...this.drivers()].map((driver) =>
          this.#notifyDriver(driver).catch((error: unknown) =>
            this.ctx.log.warn('failed to send node discovery to plugin', { plugin: driver, error: String(error) }),
          ),
        ),
      )
    })
  }

  async #notifyDriver(driver: string): Promise<void> {
    const announced = this.#announced.get(driver) ?? new Set<string>()
    const joined = [...this.#nodes].filter(([address]) => !announced.has(address))
    const gone = [...announced].filter((address) => !this.#nodes.has(address))
    if (joined.length + gone.length === 0) return
    const { Scope, ConnectivityScope } = await this.calls.requestOnce(driverCall(driver, 'GetCapabilities', {}))
    if ((ConnectivityScope || Scope) !== 'global') return
    this.#announced.set(driver, announced)
    for (const [address, isSelf] of joined) {
      await this.calls.requestOnce(driverCall(driver, 'DiscoverNew', discoveryBody(address, isSelf)))
      announced.add(address)
    }
    for (const address of gone) {
      await this.calls.requestOnce(driverCall(driver, 'DiscoverDelete', discoveryBody(address, false)))
      announced.delete(address)
    }
  }
}

const driverCall = (plugin: string, method: string, body: object) => ({
  plugin,
  method: `NetworkDriver.${method}`,
  body,
})

const discoveryBody = (address: string, isSelf: boolean) => ({
  DiscoveryType: NODE_DISCOVERY,
  DiscoveryData: { Address: address, BindAddress: isSelf ? address : '', Self: isSelf },
})
