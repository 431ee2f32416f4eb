// The heartbeat period that managers grant, and the timeouts that follow from it. All are in ms.
import type { Cluster } from '#proto'
import {
  extraPeriodMs,
  HEARTBEAT_PERIOD_MAX_MS,
  HEARTBEAT_PERIOD_MIN_MS,
  heartbeatPeriodMs,
  PING_TIMEOUT_MS,
} from '../../common/rules/heartbeat.js'
import type { ReadView } from '../store/index.js'

/**
 * A node is down after this long without a heartbeat. A network outage of 5 s must stay below it, together with the age
 * of the last heartbeat before it (1.5 s) and the agent's reconnect after it (2 s).
 */
export const NODE_DOWN_MS = 10_000
const NODE_DOWN_MIN_MS = 3_000
/** A node is unresponsive after this long without a heartbeat. Load balancers then avoid its tasks. */
const UNRESPONSIVE_MS = 3_000
/** The value of `--dispatcher-heartbeat` that these times belong to. Another one scales them. */
const DEFAULT_SETTING_NANOS = 5e9

const scaleOf = (cluster: Cluster | null): number =>
  Number(cluster?.spec?.dispatcherHeartbeatPeriod || DEFAULT_SETTING_NANOS) / DEFAULT_SETTING_NANOS

/** When a node with this period is down. A long period leaves it three heartbeats, and the time to reconnect. */
export function nodeDownMs(cluster: Cluster | null, periodMs = HEARTBEAT_PERIOD_MIN_MS): number {
  const extraMs = extraPeriodMs(periodMs)
  return Math.max(NODE_DOWN_MS * scaleOf(cluster), extraMs > 0 ? NODE_DOWN_MS + 3 * extraMs : NODE_DOWN_MIN_MS)
}

/** When it is unresponsive: at the earliest after two heartbeats are missing. */
export const unresponsiveMs = (cluster: Cluster | null, periodMs = HEARTBEAT_PERIOD_MIN_MS): number =>
  Math.max(UNRESPONSIVE_MS * scaleOf(cluster), UNRESPONSIVE_MS + 2 * extraPeriodMs(periodMs))

/**
 * How much longer than by default a manager may take to answer a gRPC ping. `--dispatcher-heartbeat` scales the timeout,
 * up to that of the longest period: a call to a host that has lost power waits so long.
 */
export function extraPingTimeoutMs(cluster: Cluster | null, periodMs: number): number {
  const scaledMs = Math.round(PING_TIMEOUT_MS * (scaleOf(cluster) - 1))
  return Math.max(extraPeriodMs(periodMs), Math.min(scaledMs, extraPeriodMs(HEARTBEAT_PERIOD_MAX_MS)))
}

/** When it has missed a heartbeat: the period, and the delay of its manager's report. */
export const missedHeartbeatMs = (periodMs: number): number => periodMs + 1_000

/** Returns the period that managers grant, which follows the number of nodes. */
export function grantedPeriodMs(view: Pick<ReadView, 'list'>): number {
  const periodMs = heartbeatPeriodMs(view.list('node').length)
  return extraPeriodMs(periodMs) > 0 ? periodMs : HEARTBEAT_PERIOD_MIN_MS
}

/**
 * How long a new leader waits before it marks the nodes that have not reported to it as Unknown. Most still have their
 * sessions and report in a moment, so in a large cluster this saves two writes for each of them.
 */
export const unknownDelayMs = (periodMs: number): number => Math.min(2_000, extraPeriodMs(periodMs))

/**
 * How long a registration waits until this manager has caught up with the leader. At first it is less than what an agent
 * waits for (`REGISTER_TIMEOUT_MS` in worker/options.ts); a longer wait is announced to it. A refusal costs another TLS
 * handshake, and a thousand of those would keep the managers too busy to catch up in time.
 */
export const catchUpMs = (periodMs: number): number => 2_000 + 4 * extraPeriodMs(periodMs)
