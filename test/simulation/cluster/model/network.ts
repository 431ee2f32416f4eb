import { Emitter, intBetween, type Rng } from '../../../../src/common/index.js'
import type { Process } from './process.js'

/** Whether a fault applies to the packets from one host to another. Servers outside the cluster are on `OUTSIDE`. */
export type Links = (from: string, to: string) => boolean
export const OUTSIDE = 'outside'

/** Which hosts reach each other, and how fast. */
export class Network {
  /** Also fires when a process freezes, continues or exits. */
  readonly changed = new Emitter<void>()
  readonly #cut = new Set<Links>()
  readonly #lossy = new Set<Links>()

  constructor(private readonly rng: Rng) {}

  /** Drops all packets on the links, until the returned function is called. */
  cut(links: Links): () => void {
    return this.#add(this.#cut, links)
  }

  /** The same for some of the packets, which TCP sends again. */
  dropSome(links: Links): () => void {
    return this.#add(this.#lossy, links)
  }

  delivers(from: string, to: string): boolean {
    if (from !== to) for (const links of this.#cut) if (links(from, to)) return false
    return true
  }

  connects(a: string, b: string): boolean {
    return this.delivers(a, b) && this.delivers(b, a)
  }

  /** Whether a request of one process would get the other's response. */
  answers(client: Process, server: Process): boolean {
    return server.isAlive && !server.isFrozen && this.connects(client.host.name, server.host.name)
  }

  delayMs(from: string, to: string): number {
    let ms = intBetween(this.rng, 1, 4)
    for (const links of this.#lossy)
      if (from !== to && links(from, to))
        for (let retryMs = 200; retryMs < 2000 && this.rng.random() < 0.3; retryMs *= 2) ms += retryMs
    return ms
  }

  #add(all: Set<Links>, links: Links): () => void {
    all.add(links)
    this.changed.emit()
    return () => {
      all.delete(links)
      this.changed.emit()
    }
  }
}

/** One direction of a TCP connection. Messages arrive in order, and wait while the link is cut. */
export class Pipe {
  readonly #queue: (() => void)[] = []
  #isSending = false

  constructor(
    private readonly network: Network,
    private readonly from: Process,
    private readonly to: Process,
  ) {}

  send(deliver: () => void): void {
    this.#queue.push(deliver)
    if (this.#isSending) return
    this.#isSending = true
    this.#transmit()
  }

  /** Drops what has not arrived yet. */
  clear(): void {
    this.#queue.length = 0
  }

  #transmit(): void {
    const { network, from, to } = this
    to.after(network.delayMs(from.host.name, to.host.name), () => {
      if (network.delivers(from.host.name, to.host.name)) {
        this.#isSending = false
        for (const deliver of this.#queue.splice(0)) deliver()
        return
      }
      const stop = network.changed.on(() => {
        stop()
        this.#transmit()
      })
    })
  }
}
