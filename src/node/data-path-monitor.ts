import type { NodeNetworkStatus } from '#proto'
import { PROBE_INTERVAL_MS } from '../common/data-path-probes.js'
import { type Clock, Emitter, type Timer } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { NetworkService, PeerProbe } from '../overlay/index.js'
import type { Membership } from './membership.js'

/** A peer is reported when this many rounds in a row have failed. */
const FAILURES_MIN = 3

/** The part of a node's network status that the probes give. */
export type DataPathStatus = Pick<NodeNetworkStatus, 'answersProbes' | 'unreachablePeers' | 'reachesNoPeer'>

const HEALTHY: DataPathStatus = { answersProbes: true, unreachablePeers: [], reachesNoPeer: false }

export interface DataPathMonitorModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly networks: Pick<NetworkService, 'probePeers'>
  readonly node: Pick<Membership, 'agent' | 'state'>
}

const keyOf = ({ nodeId, isTunnel }: PeerProbe): string => `${nodeId} ${isTunnel}`

/** Probes other nodes through the data path, and keeps the list of those that do not answer for the managers. */
export class DataPathMonitor {
  /** The number of consecutive failures, by peer and transport. */
  #failures = new Map<string, number>()
  #status = HEALTHY
  #timer: Timer | null = null
  #isProbing = false
  readonly #changed = new Emitter<void>()

  constructor(private readonly modules: DataPathMonitorModules) {}

  start(): void {
    this.#timer = this.modules.clock.every(PROBE_INTERVAL_MS, () => void this.#probe())
  }

  stop(): void {
    this.#timer?.cancel()
  }

  get status(): DataPathStatus {
    return this.#status
  }

  onChange(listener: () => void): () => void {
    return this.#changed.on(listener)
  }

  /** Never rejects. */
  async #probe(): Promise<void> {
    if (this.#isProbing) return
    const { networks, node, logger } = this.modules
    this.#isProbing = true
    try {
      const probes = node.state ? await networks.probePeers() : []
      this.#update(probes ? this.#evaluate(probes) : { ...HEALTHY, answersProbes: false })
    } catch (error) {
      logger.debug('failed to probe the data path', { error: String(error) })
    } finally {
      this.#isProbing = false
    }
  }

  #evaluate(probes: readonly PeerProbe[]): DataPathStatus {
    // Without a session the whole network may be down. A report about that time would be out of date when it arrives.
    const increment = this.modules.node.agent?.connected ? 1 : 0
    const failed = probes.filter((probe) => !probe.isReachable)
    this.#failures = new Map(failed.map(keyOf).map((key) => [key, (this.#failures.get(key) ?? 0) + increment]))
    const unreachablePeers = failed
      .filter((probe) => this.#failures.get(keyOf(probe))! >= FAILURES_MIN)
      .map(({ nodeId, isTunnel }) => ({ nodeId, isTunnel }))
    const reachesNoPeer = unreachablePeers.length > 0 && failed.length === probes.length
    return { answersProbes: true, unreachablePeers, reachesNoPeer }
  }

  #update(status: DataPathStatus): void {
    if (JSON.stringify(status) === JSON.stringify(this.#status)) return
    const nodeIds = [...new Set(status.unreachablePeers.map((peer) => peer.nodeId))]
    if (nodeIds.length > 0) this.modules.logger.info('nodes do not answer data path probes', { nodeIds })
    this.#status = status
    this.#changed.emit()
  }
}
