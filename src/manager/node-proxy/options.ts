/** How long a node may take to open the stream that it was asked for, in ms. */
export const TUNNEL_OPEN_TIMEOUT_MS = 10_000
/** How often that request checks that its session still exists, in ms. A stream that is being opened has that long. */
export const SESSION_CHECK_MS = 1_000
/** The retry interval for a node without a session, in ms. */
export const RECONNECT_POLL_MS = 200
/** For how long, in ms. After that, the managers count the node as down if it is. */
export const RECONNECT_TIMEOUT_MS = 10_000
/** The maximum number of open tunnels on this manager: far above normal use, far below what exhausts the process. */
export const TUNNELS_MAX = 4_096
/** How long an open tunnel waits for a node that is marked down, in ms. A host that was only overloaded continues it. */
export const NODE_DOWN_GRACE_MS = 5 * 60_000
