import { extraPeriodMs, HEARTBEAT_PERIOD_MIN_MS } from '../common/rules/heartbeat.js'

/** How often to check whether the node's description (CPUs, labels, plugins) has changed, in ms. */
export const DESCRIBE_INTERVAL_MS = 20_000
/** How long a manager may take to answer a registration, in ms. In a large cluster, how long its host may take. */
export const REGISTER_TIMEOUT_MS = 2_500
/**
 * How long a manager may take to answer a heartbeat, in ms. So in a small cluster an agent looks for another one within
 * 3 s. It has to learn from that one within 4 s that the tasks on the first one's host are to be avoided.
 */
export const answerTimeoutMs = (periodMs: number): number => periodMs + 1_000
/**
 * The longest time between two checks whether the agent can move to its preferred manager, in ms. Each wait is between
 * half and all of it, so that agents do not move at the same time.
 */
export const REBALANCE_MS = 20_000
/** The same for a heartbeat period. A check costs a TLS handshake, like the return of another node. */
export const rebalanceMs = (periodMs: number): number => (REBALANCE_MS * periodMs) / HEARTBEAT_PERIOD_MIN_MS
/** The shortest wait before the next manager is tried, in ms. It doubles with each failure, with jitter. */
export const BACKOFF_MIN_MS = 100
/**
 * The longest such wait, in ms. A new leader counts nodes as down that have not come back after `NODE_DOWN_MIN_MS`
 * (manager/dispatcher/heartbeat-times.ts) or more, however long there was none.
 */
export const BACKOFF_MAX_MS = 2_000
/**
 * After the loss of a session, the longest wait before the first attempt, in ms for each node of the cluster. It
 * spreads the agents of a failed manager over up to BACKOFF_MAX_MS.
 */
export const RECONNECT_SPREAD_MS = 2
/**
 * How far a long heartbeat period extends the registration timeout and the backoff, in ms. Otherwise the agents
 * of a large cluster would start more TLS handshakes than the managers can finish in time, and none would get a session.
 */
export const overloadAllowanceMs = (periodMs: number): number => 2 * extraPeriodMs(periodMs)
/** After a session of this length, in ms, the next attempt begins with the shortest wait again. */
export const STABLE_SESSION_MS = 10_000
/** How many managers are remembered from sessions, beside those that the owner names. */
export const MANAGERS_MAX = 64
/** How many task statuses one message has. */
export const STATUSES_MAX = 1_000
/** How many bytes of statuses one message has. This keeps it well below gRPC's limit. */
export const STATUS_BYTES_MAX = 1024 * 1024
/** How many characters of a status's message and error are reported. */
export const STATUS_TEXT_MAX = 64 * 1024
/**
 * How long a status may wait for those of other tasks that are about to start, in ms. Each batch is one write for the
 * managers.
 */
export const STATUS_BATCH_DELAY_MS = 100
/**
 * How many log subscriptions a session serves at once. A further one is refused with an error. Each task that starts
 * while its service is followed has its own.
 */
export const LOG_SUBSCRIPTIONS_MAX = 1_024
/** How many lines one log message can have. */
export const LOG_LINES_MAX = 256
/** How many bytes one log message can have. */
export const LOG_BYTES_MAX = 256 * 1024
/** The shortest wait before a failed stop or removal is tried again, in ms. It doubles with each failure. */
export const CLEANUP_MIN_MS = 1_000
/** The longest such wait, in ms. */
export const CLEANUP_MAX_MS = 60_000
/**
 * How long a task's container keeps running after its successor has begun to serve, in ms, so that other nodes and the
 * mesh learn of the successor first.
 */
export const HANDOVER_MS = 500
/** The least time between two requests for the complete network state, in ms. Each needs a new session. */
export const RESYNC_MS = 30_000

/** How often a task tries to start while another container has its volume, in ms. */
export const VOLUME_RETRY_MS = 1_000

/** How long a task stays in a state before RUNNING until that state is reported to the managers, in ms. */
export const TRANSIENT_STATUS_DELAY_MS = 1_000

/** Monitor periods end at multiples of this, in ms, so that tasks which started together are reported together. */
export const STABLE_BATCH_MS = 250
/** How long a stopping daemon waits until the managers have stored its restart, in ms. It covers an election. */
export const ANNOUNCE_TIMEOUT_MS = 5_000
