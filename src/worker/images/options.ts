/**
 * The port for fetching images from each other. Every swarm has it open between its nodes, and nothing else here uses
 * it.
 */
export const PEER_PORT = 7946
/** How long a node may take to accept a connection, in ms. After that, it is reached through the managers. */
export const DIRECT_CONNECT_TIMEOUT_MS = 2_000
/** For how long such a node is then reached through the managers, in ms. */
export const TUNNEL_FALLBACK_MS = 5 * 60_000
/** Layers are fetched in chunks of this many bytes, each from any free node. */
export const CHUNK_BYTES = 2 * 1024 * 1024
/** How many chunks a node sends at a time. */
export const FETCHERS_PER_SOURCE = 2
/** How many chunks may wait in memory for an earlier one. */
export const READ_AHEAD_CHUNKS = 16
/**
 * After how long without data a node is skipped, in ms. A node that waits for its own source has time to find another.
 */
export const PEER_IDLE_TIMEOUT_MS = 15_000
/** After how long without data a manifest or configuration is also requested from the next node, in ms. */
export const HEDGE_DELAY_MS = 1_000
/** How often managers are asked for further free nodes while a layer is transferred, in ms. */
export const SOURCE_POLL_INTERVAL_MS = 5_000
/** After how long without data any other node is used for a layer, in ms. */
export const STALL_TIMEOUT_MS = 3_000
/**
 * How long a node's permission to fetch an image lasts after its last request, in ms. When the last permission ends,
 * the port is closed.
 */
export const GRANT_TTL_MS = 10 * 60_000
/** The longest time that a manager may take to say who has an image, in ms. */
export const FIND_TIMEOUT_MS = 20_000
/** How long a task waits to learn whether its local image is outdated, in ms. The leader waits 6 s for a busy node. */
export const CHECK_TIMEOUT_MS = 8_000
