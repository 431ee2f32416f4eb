/** Docker's swarm keeps 2377 and 4789. Encrypted networks use the two ports after the data path port. */
export const DEFAULT_PORTS = { manager: 2378, dataPath: 4792 } as const
export const DOCKER_SOCKET = '/run/docker.sock'
export const SHOAL_SOCKET = '/run/shoal/shoal.sock'
/** Has the progress file. It is outside of Shoal's data root, so that a purge of the package leaves it. */
export const STATE_DIRECTORY = '/var/lib/shoal-migrate'
/** How the names of staged copies in Shoal's volume root begin. The daemon removes `.tmp-*` when it starts. */
export const STAGING_PREFIX = '.tmp-import-'
/** The label of Shoal's cluster that has the ID of Docker's. */
export const SOURCE_LABEL = 'com.docker.swarm.imported-from'
/** Increased when the operations of `HostOperations` change so that other versions cannot use them. */
export const AGENT_PROTOCOL = '1'
/** The label of the containers that keep anonymous volumes. It has the name of the task. */
export const KEPT_VOLUMES_LABEL = 'com.docker.swarm.volumes-of'
/** The data root of a Shoal that `prepare` installs. */
export const SHOAL_ROOT = '/var/lib/shoal'

/** What has to stay free on a host after the copies, in bytes. */
export const FREE_BYTES_MIN = 256 * 1024 * 1024
/** From this size on, the plan shows a task's writable layer, in bytes. */
export const LARGE_LAYER_BYTES = 10_000_000
/** How often a condition is polled, in ms. */
export const POLL_MS = 200
/** How long daemons may take to start, to stop, or to report a change to their managers, in ms. */
export const DAEMON_TIMEOUT_MS = 180_000
/** For how long Docker's node certificates have to stay valid when a revert begins, in ms. */
export const CERTIFICATE_MARGIN_MS = 600_000
/** How long services may take to run and to answer, unless `--wait-timeout` is given, in ms. */
export const SERVICE_TIMEOUT_MS = 300_000
/** For how long Docker's tasks have to keep running before that counts as success, in ms. Swarm's update monitor. */
export const MONITOR_MS = 5_000
/** For how long Swarm's scheduler gathers changes at most, in ms. */
export const SCHEDULER_LATENCY_MS = 1_000
/** Swarm's default stop grace period, in ms. */
export const STOP_GRACE_MS = 10_000
/** What tasks get beyond their grace period to be reported as stopped, in ms. */
export const STOP_MARGIN_MS = 30_000
/** How long a port may take to answer, in ms. */
export const PROBE_TIMEOUT_MS = 2_000
/** The copy of a volume in use ends after a pass that took no longer, in ms, or after this many passes. */
export const SHORT_PASS_MS = 1_000
export const LIVE_PASSES_MAX = 4
