import type { Cluster } from '#proto'

/**
 * A node is down after this long without a heartbeat, in ms. A network outage of 5 s must stay below it, together with
 * the age of the last heartbeat before it (1.5 s) and the agent's reconnect after it (2 s).
 */
export const NODE_DOWN_MS = 10_000
/** The stored period that NODE_DOWN_MS belongs to. Another period, for slow links, stretches it in proportion. */
const DEFAULT_PERIOD_NANOS = 5e9
const NODE_DOWN_MIN_MS = 3_000

/** The heartbeat timeout, in ms, for the cluster's heartbeat period. */
export const nodeDownMs = (cluster: Cluster | null): number =>
  Math.max(
    NODE_DOWN_MIN_MS,
    (NODE_DOWN_MS * Number(cluster?.spec?.dispatcherHeartbeatPeriod || DEFAULT_PERIOD_NANOS)) / DEFAULT_PERIOD_NANOS,
  )
/** A node is unresponsive after this long without a heartbeat, in ms. Load balancers then avoid its tasks. */
const UNRESPONSIVE_MS = 3_000
/** The same for the cluster's heartbeat period. A short period does not lower it, since agents do not send more often. */
export const unresponsiveMs = (cluster: Cluster | null): number =>
  Math.max(UNRESPONSIVE_MS, (UNRESPONSIVE_MS * nodeDownMs(cluster)) / NODE_DOWN_MS)
/** The extra time that a node gets before it is unresponsive if its manager has failed, in ms, to reach another one. */
export const FAILOVER_MS = 3_000
/** The leader assumes such a failure after this long without a report from the manager, in ms. */
export const MANAGER_SILENT_MS = 1_250
/** A node has missed a heartbeat after this long without one, in ms: the interval, and the delay of the report. */
export const MISSED_HEARTBEAT_MS = 2_000
/** How much longer a node that is being upgraded or rebooted may be silent before it is down, in ms. */
export const MAINTENANCE_GRACE_MS = 10 * 60_000
/** The same for a node whose daemon has announced its restart. */
export const RESTART_GRACE_MS = 2 * 60_000
/**
 * The extra time before nodes are down if `silentNodes` miss heartbeats at once, in ms. The cause is then more likely a
 * manager or the network, and each of the nodes needs a new connection and session.
 */
export const reconnectGraceMs = (silentNodes: number): number => Math.min(60_000, Math.max(0, silentNodes - 20) * 30)
/**
 * How long a new leader waits, in ms, before it marks the nodes that have not reported to it as Unknown. Most still have
 * their sessions and report in a moment, so in a large cluster this saves two writes for each of them.
 */
export const unknownDelayMs = (nodes: number): number => Math.min(2_000, Math.max(0, nodes - 100) * 4)
/** If a check for missed heartbeats is later than this, in ms, the delay does not count against the nodes. */
export const STALL_MS = 100
/** The share of the heartbeat timeout that a new leader counts as used up for the previous leader: one election. */
export const ELECTION_SHARE = 0.2
/** After this many unacknowledged heartbeat reports (4 s, longer than an election), a manager closes its sessions. */
export const STALLED_REPORTS = 8
/**
 * How much longer it waits if it has many sessions, in ms, since all of them need a new connection then. The leader's
 * grace period for these nodes has to cover both.
 */
export const handoverDelayMs = (sessions: number): number => reconnectGraceMs(sessions) / 3
/** With fewer managers, no other one has a leader while this one has none, so sessions are not closed. */
export const HANDOVER_MANAGERS_MIN = 3
/** How many sessions get their full state at once after a Raft snapshot. The others register again, a few at a time. */
export const RESET_SESSIONS_MAX = 50
/** How many nodes of one manager are asked to renew their certificates at a time. */
export const RENEW_BATCH = 30
/** How long the next ones wait, in ms. */
export const RENEW_PAUSE_MS = 1_000
/** The maximum interval between checks for missed heartbeats, in ms. One also runs at the next node's deadline. */
export const SWEEP_MS = 500
/** How often agents are asked to send a heartbeat, in ms; `BEAT_MS` in worker/options.ts is the longest time. */
export const BEAT_MS = 1_000
/**
 * How often a manager passes heartbeats to the leader, in ms: those of all its nodes in one batch, which says how old
 * each one is.
 */
export const HEARTBEAT_REPORT_MS = 500
/** The minimum interval between status batches to the leader, in ms. After an idle period the first goes at once. */
export const REPORT_MS = 20
/** How many statuses one batch to the leader may have. */
export const REPORT_MAX = 2_000
/** How many bytes of statuses and node descriptions one batch may have. A single larger one goes alone. */
export const REPORT_BYTES_MAX = 1024 * 1024
/** How many statuses of one session may wait for the leader. A session with more is ended. */
export const SESSION_STATUS_MAX = 20_000
/** The minimum interval between updates to agents, in ms. After an idle period the first goes at once. */
export const FLUSH_MS = 10
/**
 * The least time between two updates of the members, in ms. Each goes to every node, so the time grows with the cluster.
 * The first change after a quiet period goes at once.
 */
export const membersIntervalMs = (nodes: number): number => Math.min(2_000, Math.max(250, 2 * nodes))
/** How many closed sessions are queued while there is no leader to report them to. */
export const CLOSED_SESSIONS_MAX = 1_000
/**
 * How many messages may wait in one session's stream; twice the parts of the largest message. A slower agent has to
 * start a new session.
 */
export const SESSION_BACKLOG = 8_192
/** How many sessions start before the event loop continues, so that Raft's heartbeats are not delayed. */
export const STARTS_MAX = 16
/** No further session of such a batch starts after this time, in ms. */
export const STARTS_MS = 10
/** The pause between two batches of session starts, in ms. */
export const STARTS_PAUSE_MS = 5
/** How often the agents that wait for their start, and the leader, are notified of that, in ms. */
export const QUEUED_NOTICE_MS = 500
/**
 * How long a registration waits until this manager has caught up with the leader, in ms. It is less than what an agent
 * waits for (`REGISTER_TIMEOUT_MS` in worker/options.ts).
 */
export const CATCH_UP_MS = 2_000
/**
 * The same in a cluster of this size, where the agent is notified that it is queued. A refusal costs another TLS
 * handshake, and a thousand of those would keep the managers too busy to catch up in time.
 */
export const catchUpMs = (nodes: number): number => CATCH_UP_MS + reconnectGraceMs(nodes) / 2
/** How long a node that joined through another manager may take to appear here, in ms. */
export const NODE_WAIT_MS = 5_000
/** After this time, in ms, the tasks of a node that is down are orphaned. */
export const ORPHAN_MS = 24 * 3_600_000
/** How often to check for such nodes, in ms. */
export const ORPHAN_SWEEP_MS = 60_000
/** How many log lines of one subscription may wait for the reader. */
export const LOG_BACKLOG = 1_024
/** How many times a node may register within REGISTRATIONS_WINDOW_MS. Further attempts are refused for a while. */
export const REGISTRATIONS_MAX = 10
export const REGISTRATIONS_WINDOW_MS = 8_000
