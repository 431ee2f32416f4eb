/** The user and group that HAProxy runs as. Debian reserves this range, so no account of the host has the id. */
export const PROXY_ID = 65_443
/** How many unused backends a configuration has at least. New routes take these, and need no reload. */
export const SPARE_BACKENDS = 256
/** The size of HAProxy's buffers, in bytes. The headers of a request or response must fit into one, without the reserve. */
export const BUFFER_BYTES = 64 * 1024
/**
 * The part of a buffer that is reserved for the headers that the gateway adds, in bytes. It has to hold those of
 * `shoal.domain.headers`, and to be at least 1/32 of the buffer, since the compressor can exceed the size that it promises.
 */
export const BUFFER_RESERVE_BYTES = 4 * 1024
/**
 * How much a client may upload on one HTTP/2 stream before HAProxy confirms it, in bytes. That allows 40 MB/s at a round
 * trip of 50 ms. The connection's other requests can wait behind as much.
 */
export const H2_WINDOW_BYTES = 2 * 1024 * 1024
/** How many headers a request or response may have. */
export const HEADERS_MAX = 1_000
/** How many X-Forwarded-For lines of a trusted proxy are kept, and how many of their addresses are examined. */
export const FORWARDED_HOPS_MAX = 10
/** How much CPU time the wrong passwords of one client may take in 10 s, in ms. */
export const FAILED_LOGINS_MS = 1_000
/** The size limit of the tmpfs with configuration and certificates, in bytes. */
export const FILES_BYTES_MAX = 512 * 1024 * 1024
/** The timeout of one command on HAProxy's socket, in ms. */
export const COMMAND_TIMEOUT_MS = 10_000
/** How long HAProxy may take to check or load its configuration, in ms. It reads every certificate. */
export const LOAD_TIMEOUT_MS = 120_000
/** How often to poll for the end of a start or reload, in ms. */
export const LOAD_POLL_MS = 25
/** The backoff after a failure, in ms. */
export const RETRY = { minMs: 250, maxMs: 10_000 } as const
/** How often to check whether HAProxy's package was upgraded, in ms. */
export const UPGRADE_CHECK_MS = 60_000
/** The minimum interval between status reports, in ms. Each is a Raft write. */
export const STATUS_INTERVAL_MS = 250
/** How long open requests may take when a node stops being a gateway, in seconds. */
export const STOP_TIMEOUT_SECONDS = 5
/** How long a task without a health check may take to listen, before it counts as running anyway, in ms. */
export const LISTEN_TIMEOUT_MS = 30_000
/** How often its sockets are checked meanwhile, in ms. */
export const LISTEN_POLL_MS = 100
/** How often a stopping task's connections are counted, in ms. */
export const DRAIN_POLL_MS = 100
/** How long a task is drained if its service has no stop grace period, in ms. */
export const DRAIN_DEFAULT_MS = 10_000
/** How often a gateway looks for the streams of tasks that stop without a replacement, in ms. */
export const STREAM_POLL_MS = 500
/** How many requests may wait in the hold of one route. */
export const HELD_REQUESTS_MAX = 1_000
/** How much memory the waiting requests of all holds may take on any node, in bytes. */
export const HELD_BYTES_MAX = 512 * 1024 * 1024
/** The share of a smaller node's memory that they may take. The gateway runs outside the limits of containers. */
export const HELD_MEMORY_SHARE = 1 / 16
/** What a waiting request counts against that limit without its body, in bytes. It covers its connections and headers. */
export const HELD_REQUEST_BYTES = 4 * BUFFER_BYTES
/** How much of a waiting body can be in the buffers of its streams and sockets, in bytes. HTTP/2 adds its windows. */
export const HELD_BODY_BYTES = 8 * BUFFER_BYTES
/** How often a waiting request checks its hold, and the daemon counts the running requests of a held route, in ms. */
export const HOLD_POLL_MS = 100
/** How long a response waits for the end of its body before it counts as a stream, in ms. */
export const BODY_END_WAIT_MS = 20
/** How often the daemon tells HAProxy that a batch still has to wait, in ms. After twice as long, it counts as silent. */
export const BARRIER_PROGRESS_MS = 500
/** How often HAProxy tries a daemon that does not answer, and checks whether it may do without it, in ms. */
export const DAEMON_RETRY_MS = 100
/** While more than `burst` batches wait, the next one stays open `stepMs` longer for each. */
export const BATCH_SPACING = { burst: 8, stepMs: 10, maxMs: 250 } as const
/**
 * A response polls its batch every `intervalMs`, but those of one thread and the same volumes at most `perMs` times in a ms.
 * A stream checks every `blockedMs` whether its client reads again.
 */
export const BARRIER_POLL = { intervalMs: 10, perMs: 10, blockedMs: 50 } as const
/** While this many responses wait for the same volumes, new writes are queued. Each thread of HAProxy has an equal share. */
export const WAITING_RESPONSES_MAX = 4_000
/** How many such writes are queued, and for how long. */
export const QUEUED_WRITES = { max: 4_000, waitMs: 30_000, pollMs: 250 } as const
/** How long a stream stays open after its barrier has failed, if closing it would look like its end, in ms. */
export const UNFINISHED_STREAM_MS = 60 * 60_000
/** The interval between two requests that a route's hold releases, in ms. */
export const RELEASE_INTERVAL_MS = 5
