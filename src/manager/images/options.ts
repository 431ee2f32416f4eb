/** How long a node may take to say whether it has an image before others are asked in its place, in ms. */
export const QUERY_TIMEOUT_MS = 2_000
/**
 * The same if there is no other node to ask. Such a node is busy, and perhaps the only one that has the image. If it is
 * gone, its session ends within this time.
 */
export const BUSY_NODE_TIMEOUT_MS = 6_000
/** How long the resolution of a tag waits for the other nodes if the tag is known to be a registry's, in ms. */
export const RESOLVE_TIMEOUT_MS = 1_000
/** How long an image's records are retained after the last lookup, in ms. After that, all nodes are queried again. */
export const PEER_RECORD_TTL_MS = 5 * 60_000
/** How long a permission to fetch an image lasts, in ms. */
export const PERMIT_MS = 60 * 60_000
/** How many images nodes may fetch that none of their tasks needs. */
export const PERMITS_MAX = 1_000
/** How many names are stored. Beyond that, the oldest that no service uses are removed. */
export const STORED_TAGS_MAX = 1_000
/** How many platforms of one image are accepted from a node. */
export const PLATFORMS_MAX = 32
/** How long after an election or a change of services their images' names are looked up, in ms. Nodes connect meanwhile. */
export const RECORD_DELAY_MS = 5_000
/** How often a node asks which spare copies it has to keep, in ms. */
export const SPARE_POLL_MS = 15_000
/** The length of that interval for each node of a large cluster, in ms, which bounds the rate of requests. */
export const SPARE_POLL_MS_PER_NODE = 300
/** How long the leader answers those requests from one plan, in ms. */
export const SPARE_PLAN_TTL_MS = 5_000
/** How many references are read from each list in such a request. */
export const SPARE_REFERENCES_MAX = 1_000
