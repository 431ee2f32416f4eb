import type { NodeNetworkStatus } from '#proto'
import { type Clock, Emitter, type Timer } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { PROBE_INTERVAL_MS } from '../common/rules/data-path-probes.js'
import type { NetworkService, PeerProbe } from '../overlay/index.js'
import type { SwarmMembership } from './membership.js'

/** A peer is reported when this many rounds in a row have failed. */
const FAILURES_MIN = 3

/** The part of a node's network status that the probes give. */
type ProbeStatus = Pick<NodeNetworkStatus, 'answersProbes' | 'unreachablePeers' | 'reachesNoPeer'>
export type DataPathStatus = ProbeStatus &
  Pick<NodeNetworkStatus, 'unservedPorts' | 'divertingInterface' | 'dataPathError'>

const HEALTHY: ProbeStatus = { answersProbes: true, unreachablePeers: [], reachesNoPeer: false }

export interface DataPathMonitorModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly networks: Pick<NetworkService, 'probePeers' | 'unservedPorts' | 'divertingInterface' | 'dataPathError'>
  readonly node: Pick<SwarmMembership, 'agent' | 'state'>
}

const keyOf = ({ nodeId, isTunnel }: PeerProbe): string => `${nodeId} ${isTunnel}`

/** Tracks for the managers which nodes do not answer probes of the data path, and which published ports this node cannot serve. */
export class DataPathMonitor {
  /** The number of consecutive failures, by peer and transport. */
  #failures = new Map<string, number>()
  /** As of the last round. */
  #unservedPorts: ReadonlySet<string> = new Set()
  #divertingInterface = ''
  #hadError = false
  #status: DataPathStatus = { ...HEALTHY, unservedPorts: [], divertingInterface: '', dataPathError: '' }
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
      const status = probes ? this.#evaluate(probes) : { ...HEALTHY, answersProbes: false }
      const divertingInterface = node.state ? await this.#checkRoutes() : ''
      this.#update({
        ...status,
        unservedPorts: this.#checkPorts(),
        divertingInterface,
        dataPathError: this.#checkSetup(),
      })
    } catch (error) {
      logger.debug('failed to probe the data path', { error: String(error) })
    } finally {
      this.#isProbing = false
    }
  }

  /** The ports that are unserved for the second round in a row. A task that is stopping may keep a port for a moment. */
  #checkPorts(): string[] {
    const before = this.#unservedPorts
    this.#unservedPorts = new Set(this.modules.networks.unservedPorts())
    return [...this.#unservedPorts].filter((port) => before.has(port)).sort()
  }

  /** The interface that takes the containers' packets for the second round in a row. A route may just be restored. */
  async #checkRoutes(): Promise<string> {
    const before = this.#divertingInterface
    this.#divertingInterface = await this.modules.networks.divertingInterface()
    return before === this.#divertingInterface ? before : ''
  }

  /** Why the data path cannot be set up, from the second round on. The first retry may succeed. */
  #checkSetup(): string {
    const hadError = this.#hadError
    const error = this.modules.node.state ? this.modules.networks.dataPathError() : ''
    this.#hadError = error !== ''
    return hadError ? error : ''
  }

  #evaluate(probes: readonly PeerProbe[]): ProbeStatus {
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
