// The limits of docs/reference/timeline.md. Those of the files are in ../history/tables.ts.

/** How long entries are collected for one write, in ms. */
export const FLUSH_MS = 1000
/** How many occurrences wait for that write, or on a follower for an election. */
export const PENDING_MAX = 5000
/** How long a follower keeps them, in ms of the commits' times. */
export const FOLLOWER_BUFFER_MS = 120_000

/** An occurrence repeats an entry if it follows within this time, in ms. */
export const REPEAT_MS = 5 * 60_000
/** In each hour, so many equal occurrences get their own entries before the rest is folded. Failed tasks get one. */
export const UNFOLDED_REPEATS = 3
/** In each hour, a subject gets so many entries of one kind. The rest is folded whatever it says. */
export const SUBJECT_ENTRIES_MAX = 60
export const SUBJECT_TASK_ENTRIES_MAX = 12

/** In characters. */
export const MESSAGE_LENGTH_MAX = 400
export const SUMMARY_LENGTH_MAX = 2000
export const NAME_LENGTH_MAX = 255
export const ENTRY_NODES_MAX = 10

/** How long a problem has to last to be recorded, in ms. */
export const PROBLEM_DELAY_MS = 5000
/** How long a problem that is not critical is left out after the cluster has made progress on it, in ms. */
export const PROGRESS_DELAY_MS = 30_000

export const LOG_LINES_MAX = 50
export const LOG_BYTES_MAX = 4096
/** The limit in place of those two for a task of a rehearsal's copy, whose own log is removed with the copy. */
export const COPY_LOG_BYTES_MAX = 24 * 1024
export const LOG_LINE_BYTES_MAX = 1024
/** Of how many tasks before its last one an entry shows the lines. */
export const EARLIER_LOGS_MAX = 5
/** Of how many failed tasks of one service the lines are kept. */
export const LOG_RATE = { burst: 10, perSecond: 1 / 60 }
/**
 * How fast the reads of all services begin; the others wait. Each takes new TLS connections, and after a power failure
 * all tasks have failed while the managers are busiest.
 */
export const CLUSTER_LOG_RATE = { burst: 100, perSecond: 2 }
/** How many tasks of one node wait for their lines to be read. */
export const LOG_READS_MAX = 100
export const LOG_TIMEOUT_MS = 10_000
/** After an election, a node may have no session yet. */
export const LOG_ATTEMPTS = 4
export const LOG_RETRY_MS = 5000
/** Of how many deleted tasks `service logs` shows the lines. */
export const DELETED_TASKS_MAX = 20
