import type { NetworkEndpoint } from '#proto'
import type { Clock, Timer } from '../../common/index.js'
import type { GatewayProxy } from './contract.js'
import { STREAM_POLL_MS } from './options.js'

/**
 * Closes the streams of stopping tasks whose service has no ready task. The node of such a task waits for the gateways'
 * connections before it stops the task (drain.ts), and a stream would make that outage last the whole stop grace period.
 */
export class StreamCloser {
  #addresses: ReadonlySet<string> = new Set()
  /** The server slots that had only streams at the last poll. */
  #servers: readonly string[] = []
  #timer: Timer | null = null
  #isPolling = false

  constructor(
    private readonly proxy: Pick<GatewayProxy, 'findStreamServers' | 'closeStreamServer'>,
    private readonly clock: Clock,
  ) {}

  /**
   * Notes which tasks are stopping, so that their streams are closed. Call it when the proxy has applied the endpoints,
   * and so sends those tasks no new request.
   */
  update(endpoints: readonly NetworkEndpoint[]): void {
    const served = new Set(endpoints.filter((e) => e.ready).map((e) => e.serviceId))
    this.#addresses = new Set(endpoints.filter((e) => e.isStopping && !served.has(e.serviceId)).map((e) => e.address))
    if (this.#addresses.size === 0) this.stop()
    else this.#timer ??= this.clock.every(STREAM_POLL_MS, () => void this.#poll())
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = null
    this.#servers = []
  }

  async #poll(): Promise<void> {
    if (this.#isPolling) return
    this.#isPolling = true
    try {
      const previous = this.#servers
      this.#servers = (await this.proxy.findStreamServers?.(this.#addresses)) ?? []
      // An ordinary gRPC call looks like a stream while its response is sent, so two polls have to agree.
      for (const server of this.#servers) if (previous.includes(server)) await this.proxy.closeStreamServer?.(server)
    } catch {
      // A proxy that does not answer is being reloaded. The next poll tries again.
    } finally {
      this.#isPolling = false
    }
  }
}
