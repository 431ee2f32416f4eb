import type { NodeReport } from '#proto'

/** Two agents must both be heard for this long, in ms. Reports of an agent that has stopped can arrive a few seconds late. */
const OVERLAP_MS = 10_000
/** An agent that was not heard for this long, in ms, is forgotten. Clones replace each other's sessions, and back off. */
const FORGET_MS = 20_000
/** For each node. */
const AGENTS_MAX = 4

interface Agent {
  readonly instanceId: number
  readonly firstMs: number
  lastMs: number
  sessionId: string
  address: string
}

/**
 * Finds nodes whose certificate is used by several agents at once, as after a host was cloned. An agent that restarts
 * has a new instance id, but its predecessor is never heard again. Times are in ms of the monotonic clock.
 */
export class DuplicateDetector {
  readonly #agents = new Map<string, Agent[]>()
  /** The nodes with more than one recent agent, and their last result. */
  readonly #candidates = new Map<string, readonly string[]>()

  /** Notes a registration or a heartbeat that was sent at `heartbeatMs`. */
  observe({ nodeId, sessionId, instanceId, address }: NodeReport, heartbeatMs: number): void {
    const agents = this.#agents.get(nodeId) ?? []
    const known = agents.find((a) => (instanceId === 0 ? a.sessionId === sessionId : a.instanceId === instanceId))
    if (known) {
      known.lastMs = Math.max(known.lastMs, heartbeatMs)
      known.sessionId = sessionId
      known.address = address || known.address
    } else if (instanceId !== 0) {
      const agent = { instanceId, sessionId, address, firstMs: heartbeatMs, lastMs: heartbeatMs }
      this.#agents.set(nodeId, [...agents, agent].slice(-AGENTS_MAX))
      if (agents.length > 0) this.#candidates.set(nodeId, this.addressesOf(nodeId))
    }
  }

  /** The addresses of the node's hosts as of the last `sweep`; empty unless there are several. */
  addressesOf(nodeId: string): readonly string[] {
    return this.#candidates.get(nodeId) ?? []
  }

  /** Returns the nodes whose `addressesOf` has changed. */
  sweep(nowMs: number): string[] {
    const changed: string[] = []
    for (const [nodeId, before] of this.#candidates) {
      const agents = this.#agents.get(nodeId)!.filter((a) => nowMs - a.lastMs < FORGET_MS)
      const concurrent = agents.filter((a) => agents.some((b) => a !== b && overlapMs(a, b) >= OVERLAP_MS))
      const addresses = concurrent.map((a) => a.address).sort()
      this.#agents.set(nodeId, agents)
      if (agents.length > 1) this.#candidates.set(nodeId, addresses)
      else this.#candidates.delete(nodeId)
      if (addresses.join() !== before.join()) changed.push(nodeId)
    }
    return changed
  }

  forget(nodeId: string): void {
    this.#agents.delete(nodeId)
    this.#candidates.delete(nodeId)
  }
}

const overlapMs = (a: Agent, b: Agent): number => Math.min(a.lastMs, b.lastMs) - Math.max(a.firstMs, b.firstMs)
