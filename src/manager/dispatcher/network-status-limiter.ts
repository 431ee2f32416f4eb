import type { NodeDescription, NodeNetworkStatus } from '#proto'
import { printable } from '../../common/printable.js'
import { PROBE_INTERVAL_MS, PROBED_PEERS_MAX } from '../../common/rules/data-path-probes.js'
import { equal } from '../objects/index.js'

/** Longer than a node id, an interface name and an IPv6 address. */
const TEXT_MAX = 48
const ERROR_MAX = 300
const ADDRESSES_MAX = 4
const PORTS_MAX = 32
const PORT_PATTERN = /^[a-z]{3,4}\/\d{1,5}$/
const WINDOW_MS = 60_000
/** Twice as many as an agent's probes can cause. */
const CHANGES_MAX = (2 * WINDOW_MS) / PROBE_INTERVAL_MS

interface Accepted {
  readonly status: NodeNetworkStatus | null
  /** When it has changed within the window, in ms of the monotonic clock. */
  readonly changedMs: readonly number[]
}

/** Bounds the size of the network status that a node reports, and how often it changes within a session. */
export class NetworkStatusLimiter {
  readonly #accepted = new WeakMap<object, Accepted>()

  /** The description to store. Past the rate limit, it has the session's previous status. */
  limit(session: object, description: NodeDescription, nowMs: number): NodeDescription {
    const status = description.networkStatus && truncate(description.networkStatus)
    const last = this.#accepted.get(session)
    const recent = last?.changedMs.filter((ms) => nowMs - ms < WINDOW_MS) ?? []
    if (last && (equal(last.status, status) || recent.length >= CHANGES_MAX))
      return { ...description, networkStatus: last.status }
    this.#accepted.set(session, { status, changedMs: [...recent, nowMs] })
    return { ...description, networkStatus: status }
  }
}

const text = (value: string): string => printable(value.slice(0, TEXT_MAX), TEXT_MAX)

function truncate(status: NodeNetworkStatus): NodeNetworkStatus {
  const missing = status.missingAddress
  return {
    ...status,
    unreachablePeers: status.unreachablePeers
      .slice(0, 2 * PROBED_PEERS_MAX)
      .map(({ nodeId, isTunnel }) => ({ nodeId: text(nodeId), isTunnel })),
    unservedPorts: status.unservedPorts.slice(0, PORTS_MAX).filter((port) => PORT_PATTERN.test(port)),
    divertingInterface: text(status.divertingInterface),
    dataPathError: printable(status.dataPathError.slice(0, ERROR_MAX), ERROR_MAX),
    missingAddress: missing && {
      use: missing.use,
      address: text(missing.address),
      interfaceName: text(missing.interfaceName),
      currentAddresses: missing.currentAddresses.slice(0, ADDRESSES_MAX).map(text),
    },
  }
}
