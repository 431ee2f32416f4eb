/**
 * The limits of this package, with units in their names and reasons beside them. Ticks and intervals that users may set
 * are in RaftNodeOptions.
 */

const KIB = 1024
const MIB = 1024 * KIB

/** The largest encoded proposal. It has room for the store's largest one with its framing, and is well below a gRPC message. */
export const PROPOSAL_BYTES_MAX = 2 * MIB + 64 * 1024
/** How many proposals may wait for an entry. Further ones are refused as overloaded, so that memory stays limited. */
export const WAITING_PROPOSALS_MAX = 16_384
/** How many bytes they may have together. */
export const WAITING_BYTES_MAX = 64 * MIB
/**
 * How many bytes of proposals share one entry: enough to make good use of a sync, and few enough not to delay
 * heartbeats behind it.
 */
export const ENTRY_BYTES_TARGET = 256 * KIB
/** After this time, a proposal without a deadline of its own ends as unknown. */
export const PROPOSAL_DEADLINE_MS = 30_000

/**
 * The election timeout has at least one tick for so many objects. A full garbage collection blocks the leader for a time
 * that grows with its state: with 20,000 tasks for up to 0.8 s of CPU time, which is several seconds on a busy host.
 */
export const OBJECTS_PER_ELECTION_TICK = 500
/** Neither the state's size nor a lack of CPU time raises it above this, so that a failover ends within the 10 s for which calls are retried. */
export const SIZED_ELECTION_TICKS_MAX = 40

/** How many entries are written together. */
export const APPEND_ENTRIES_MAX = 1024
/** How many bytes are written together. */
export const APPEND_BYTES_MAX = 4 * MIB

/** How many bytes of entries one append carries. A follower begins to write the first ones while more arrive. */
export const APPEND_MESSAGE_BYTES = 512 * KIB
/** How many bytes of entries are applied at once. With entries of some hundred bytes, that takes about 5 ms. */
export const APPLY_BYTES = 64 * KIB
/** After this time, the loop returns to the event loop. */
export const LOOP_BUDGET_MS = 5
/**
 * If it had to leave work, its next turn may take as long as everything else took in between, up to this time. Otherwise a
 * busy manager would give a tenth of its time to the log that everything else waits for.
 */
export const LOOP_BUDGET_MAX_MS = 100
/** How many bytes of proposals may be uncommitted. Further ones are refused. */
export const UNCOMMITTED_BYTES_MAX = 64 * MIB
/** How many appends to one member may be unacknowledged. */
export const INFLIGHT_MESSAGES = 256
/** How many bytes they may have. All of them fit into the member's queue (PEER_QUEUE_BYTES). */
export const INFLIGHT_BYTES = 8 * MIB
/** How many received bytes may wait to be handled. Above that, appends are dropped, and Raft sends them again. */
export const INBOX_BYTES_MAX = 64 * MIB

/**
 * A snapshot is made after this many bytes of log, or after the interval in entries, whichever comes first. The log is in
 * memory and each start applies it again, which takes far longer than reading a snapshot. A large state is written less
 * often, by the size of the last snapshot.
 */
export const snapshotLogBytes = (snapshotBytes: number): number =>
  Math.min(64 * MIB, Math.max(16 * MIB, 2 * snapshotBytes))
/**
 * How many bytes of entries are kept behind a snapshot for slow followers. They are in memory, and are read at each
 * start.
 */
export const RETAINED_LOG_BYTES = 16 * MIB
/** How many are kept while a snapshot is being sent. With fewer, its receiver would need a newer one at once. */
export const RETAINED_LOG_BYTES_WHILE_SENDING = 192 * MIB
/** The chunk size of a snapshot transfer. */
export const SNAPSHOT_CHUNK_BYTES = 1 * MIB
/**
 * The rate limit of a snapshot transfer. It costs CPU at both ends and the receiver's disk, and must not delay appends.
 */
export const SNAPSHOT_BYTES_PER_S = 20 * MIB
/** How much of a delay a transfer may make up for by sending faster. */
export const SNAPSHOT_PACE_SLACK_MS = 50
/** How many snapshots are sent at a time. */
export const SNAPSHOT_TRANSFERS_MAX = 2

/** With less free space than this, a leader refuses proposals that may not use the reserve. */
export const FREE_BYTES_FLOOR = 64 * MIB
/** The space that is preallocated for the log to continue on a full disk. It holds some thousand small proposals. */
export const RESERVE_BYTES = 8 * MIB
/** From this usage of the reserve, in percent, the disk pressure is critical. */
export const RESERVE_CRITICAL_PERCENT = 50
/** How often free space is checked. */
export const FREE_CHECK_MS = 2000

/** Reads fail at once if there has been no leader for this long. */
export const NO_LEADER_GRACE_MS = 10_000
/** A round of reads without an answer is repeated after this many election timeouts. */
export const READ_RETRY_FACTOR = 1

/**
 * After this share of an election timeout, leadership is transferred to the next suitable member. That is far more than
 * the round trip and the two fsyncs that a transfer takes.
 */
export const TRANSFER_RETRY_ELECTIONS = 0.3
/** A member that missed this many heartbeats becomes the transferee only if there is no other one. */
export const QUIET_HEARTBEATS = 3

/** After this many election timeouts, the wait for a change of the members ends. The change may still happen. */
export const CHANGE_DEADLINE_ELECTIONS = 10

/** How many entries a learner may be behind the commit index to get a vote. */
export const PROMOTE_LAG_MAX = 1000
/** A learner that has made no progress for this long is dropped. */
export const LEARNER_STALL_MS = 60_000

/** How many messages may wait for one member. */
export const PEER_QUEUE_MESSAGES = 4096
/** How many bytes they may have. */
export const PEER_QUEUE_BYTES = 16 * MIB
/** How many bytes of messages share one frame. */
export const FRAME_BYTES_TARGET = 1 * MIB
/** How many messages share one frame. */
export const FRAME_MESSAGES_MAX = 1024
/**
 * How long an append that only carries a commit index waits to be piggybacked on one with entries. Under load that
 * halves the number of messages. It is also how much later a follower applies the last entry of a burst.
 */
export const COMMIT_HOLD_MS = 4
/** The first wait before a member is dialled again. It doubles with each failure. */
export const RECONNECT_MIN_MS = 50
/** The longest such wait. */
export const RECONNECT_MAX_MS = 2000
/** How often a member is asked for its health while its stream is quiet. */
export const HEALTH_INTERVAL_MS = 1000
/**
 * After this many of those intervals without a TCP connection, a member is dialled again. The kernel's own attempts come
 * up to a minute apart, so it would notice the end of a partition late.
 */
export const CONNECT_INTERVALS_MAX = 5
/** How long a member may take to answer a health check. */
export const HEALTH_DEADLINE_MS = 2000
/** How long a member that is joining may take to answer. */
export const JOIN_HEALTH_DEADLINE_MS = 5000
/** How long the connection to a removed member is kept, so that it learns of its removal. */
export const REMOVED_LINGER_MS = 5000
/** A transfer of a snapshot without any progress for this long is given up. */
export const TRANSFER_STALL_MS = 10_000
/** If a write to a member takes this long, its stream counts as stuck. */
export const STREAM_STALL_MS = 10_000
