/** How long a node may take to answer a call, in ms. */
export const CALL_TIMEOUT_MS = 15_000
/** How many nodes are connected to at once, and how many segments are copied at once. */
export const CONNECTS_MAX = 32
export const COPIES_MAX = 16
/** The pause before the next attempt to connect, in ms. */
export const RECONNECT_MS = 500
/** For how long a search tries to connect to a healthy node, in ms. It may be moving to another manager. */
export const CONNECT_TIMEOUT_MS = 5_000

/** How many segments of one node the leader tracks. Nodes keep fewer. */
export const NODE_SEGMENTS_MAX = 60_000
/** A segment with a line of this age is copied at once, in ms. Older ones are copied at the rate below. */
export const RECENT_MS = 120_000
export const REPAIR_BYTES_PER_SECOND = 4 * 2 ** 20
/** How long older segments wait after a node has come or gone, in ms. A restart or an election then copies nothing. */
export const REPAIR_DELAY_MS = 30_000
/** The pause after each copy, in ms. It bounds the leader's load: with many busy tasks, copies get larger and later. */
export const COPY_PAUSE_MS = 50
/** For how long a node gets no copies after a failed write, in ms. */
export const WRITE_BACKOFF_MS = 20_000

/** How often a search with `follow` asks for new lines, in ms. */
export const FOLLOW_INTERVAL_MS = 1_000
/** How many services' deletions the cluster remembers. */
export const DELETIONS_MAX = 1_000
