/** How many volumes a node lists in its description, which every manager stores. Those with a home come first. */
export const REPORTED_VOLUMES_MAX = 2_000
/** The least time between two reports of volumes that have no home, in ms. Each report is a Raft write. */
export const REPORT_INTERVAL_MS = 500
/** How long to wait before a failed change on disk is tried again, in ms. */
export const RETRY_MS = 5_000
/** The tasks are stopped after a pass that took no longer, in ms. */
export const SHORT_PASS_MS = 1_000
/** They are also stopped after this many passes, since a busy volume never has a short one. */
export const LIVE_PASSES_MAX = 4
/** The pause between passes while other volumes of the move are still being copied, in ms. */
export const PASS_INTERVAL_MS = 10_000
/** What has to stay free on the target after a move, in bytes. */
export const FREE_BYTES_MIN = 64 * 1024 * 1024
/** How often the volumes that have a size are measured, in ms. */
export const MEASURE_INTERVAL_MS = 10_000
/** At this usage of a volume, in percent, its home deletes the snapshot that it keeps for the standby. */
export const SNAPSHOT_DROP_PERCENT = 90
/** A full copy begins only below this, so that it is not dropped again at once. */
export const FULL_COPY_PERCENT_MAX = 85
/** The delay after a failed request for a snapshot, in ms. It doubles, up to RETRY_MS if the home is unreachable. */
export const SNAPSHOT_RETRY_MS = { min: 500, max: 60_000 }
/** After this many incremental snapshots in a row that it could not store, a standby asks for a full copy. */
export const RECEIVE_FAILURES_MAX = 3
/** How often a standby checks that it has the tasks' images, also after a failure, in ms. */
export const IMAGE_CHECKS = { intervalMs: 60_000, retryMsMax: 60_000 }
/** How long a task waits for a user of its volume that is not being stopped, before a new version is installed, in ms. */
export const SOURCE_WAIT_MS = 60_000
