/** How long after a container's write its lines are collected, in ms. Longer compresses better. */
export const COLLECT_DELAY_MS = 2_000
/** How long after that they are fsynced, in ms. */
export const SYNC_DELAY_MS = 4_000
/** How often expired segments are removed, in ms. */
export const EXPIRE_INTERVAL_MS = 60_000
/** How long `shoal-logs append` stays without requests, in ms. */
export const APPENDER_IDLE_MS = 60_000

/** A segment ends at this size, or at this share of the budget. It is the unit of eviction. */
export const SEGMENT_BYTES_MAX = 8 * 2 ** 20
export const SEGMENT_BUDGET_SHARE = 1 / 32
/** A segment also ends after this share of the retention. It is the unit of expiry. */
export const SEGMENT_RETENTION_SHARE = 1 / 14
/** The most segments on a node. Each has an entry in memory, here and on the leader. */
export const SEGMENTS_MAX = 50_000
/** Kept logs stop growing when less is free: this share of the file system, but at most these bytes. */
export const FREE_SHARE_MIN = 0.2
export const FREE_BYTES_ENOUGH = 5 * 2 ** 30
/** How many gaps a node remembers. */
export const GAPS_MAX = 1_000
/** How many files of one log stay open after rotation has deleted them. They still take disk space. */
export const DELETED_FILES_MAX = 4

/** The most bytes of a segment, and the most changed segments, in one reply. */
export const READ_BYTES_MAX = 512 * 1024
export const WATCH_SEGMENTS_MAX = 2_000
/** How many scans run at once on a node. More are refused. */
export const SCANS_MAX = 16
/** After how long a scan without a match sends an empty reply, in ms. */
export const SCAN_PROGRESS_MS = 2_000
