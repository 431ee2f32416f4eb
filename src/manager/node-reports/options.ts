import type { Rate } from '../../common/token-bucket.js'

const KIB = 1024

/** The limit for a node's encoded description. 2,000 volumes, the most that a node reports, take about 200 KiB. */
export const DESCRIPTION_BYTES_MAX = 1024 * KIB
/** The longest host name in DNS. */
export const HOSTNAME_LENGTH_MAX = 253
/** The limit for a task's encoded status. That is enough for 3,000 ports in host mode. */
export const STATUS_BYTES_MAX = 64 * KIB
/** Longer texts in a task's status are truncated. */
export const STATUS_TEXT_LENGTH_MAX = 8 * KIB
/** How far a status's time may be ahead of the leader's clock, in ms. */
export const STATUS_AHEAD_MS_MAX = 24 * 3_600_000

/** In bytes, for each node: once for its descriptions, and once for statuses that leave a task in its state. */
export const WRITE_RATE: Rate = { burst: 4096 * KIB, perSecond: 128 * KIB }
/** The least that a description counts, since many components react to it: 64 at once, then 2 a second. */
export const DESCRIPTION_COST_MIN = 64 * KIB
/** The same for such a status: 1,024 at once, then 32 a second. */
export const STATUS_COST_MIN = 4 * KIB
