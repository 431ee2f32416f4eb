/** The extra time that a node gets before it is unresponsive if its manager has failed, in ms, to reach another one. */
export const FAILOVER_MS = 3_000
/** The leader assumes such a failure after this long without a report from the manager, in ms. */
export const MANAGER_SILENT_MS = 1_250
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
 * That time grows while connections wait for a manager, since they may be those of the silent nodes. Anybody can open
 * connections, so it has this limit, in ms.
 */
export const RECONNECT_GRACE_MAX_MS = 10 * 60_000
/** For how long a manager's report of waiting connections counts, in ms. The next one may be late on a busy host. */
export const WAITING_CONNECTIONS_MS = 5_000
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
/** For how long a manager keeps the heartbeat period that it has determined, in ms. */
export const PERIOD_CACHE_MS = 1_000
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
 * The same while an update would only remove services. Each costs every node a transaction in the kernel, and no task
 * waits for it. A service with tasks is sent sooner, with their endpoints.
 */
export const REMOVALS_FLUSH_MS = 100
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
