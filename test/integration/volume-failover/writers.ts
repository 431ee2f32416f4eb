import { ProbeClient } from '../../../src/lab/probe-client.js'
import { clock, type Lab } from '../support.js'
import type { Acknowledgement } from './checks.js'

export const PORT = 8080
/** For each store, between two requests, which the hosts send in turn. This is the resolution of all measured times. */
const INTERVAL_MS = 333

/** A client on each host that writes rows through that host's published port, so each side of any partition has one. */
export class Writers {
  /** In the order of their arrival. */
  readonly acknowledged: Acknowledgement[] = []
  lastId = 0
  readonly #clients: readonly ProbeClient[]
  readonly #timer: NodeJS.Timeout

  constructor(
    private readonly lab: Lab,
    storeCount: number,
  ) {
    const { hosts } = lab.plan
    this.#clients = hosts.map((host) => new ProbeClient(host.netns))
    this.#timer = setInterval(() => {
      const [id, sentMs] = [++this.lastId, clock.monotonic()]
      const { name: client, address } = hosts[id % hosts.length]!
      this.#clients[id % hosts.length]!.get(`http://${address}:${PORT}/cgi-bin/write?${id}`).then(
        // A response without a length can be cut off after its headers.
        (node) => node && this.acknowledged.push({ id, client, node, sentMs, receivedMs: clock.monotonic() }),
        () => {}, // not acknowledged
      )
    }, INTERVAL_MS * storeCount)
  }

  /** The host that has sent this row. */
  clientOf(id: number): string {
    return this.lab.plan.hosts[id % this.#clients.length]!.name
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer)
    await Promise.all(this.#clients.map((client) => client.stop()))
  }
}
