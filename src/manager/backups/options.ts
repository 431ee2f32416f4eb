/** How many targets a cluster can have. */
export const TARGETS_MAX = 16
/** How many runs of each volume are kept in the store. */
export const RUNS_KEPT = 10
/** For how many failed restores of a volume the copies that they have left are recorded. */
export const INCOMPLETE_COPIES_MAX = 100
/** How many damaged backups of a repository are recorded. With more, the others count as unchecked. */
export const DAMAGED_BACKUPS_MAX = 2_000
/** How much of restic's message about damage is stored. */
export const DAMAGE_CAUSE_CHARS_MAX = 400
/** How many volumes without a schedule keep their list of runs. Those that ran longest ago lose it. */
export const UNSCHEDULED_JOBS_MAX = 1_000
/** How long containers stay paused or stopped by default, in ms. */
export const SUSPEND_DEFAULT_MS = 60_000
/** The largest value of shoal.backup.max-pause, in ms. */
export const SUSPEND_MAX_MS = 3_600_000
/** A pause is a problem when it exceeds this multiple of the last one, or its limit, by the margin in ms. */
export const DOWNTIME_FACTOR = 3
export const DOWNTIME_MARGIN_MS = 60_000
/** After how long a scheduled backup that failed is repeated, in ms. */
export const RETRY_DELAY_MS = 600_000
/** How many scheduled runs may fail in a row before the next one waits for the schedule. */
export const ATTEMPTS_MAX = 3
/** How long the swarm's state waits for other backups to its target, in ms, so that it is saved once for all. */
export const STATE_DELAY_MAX_MS = 300_000
/** How often the swarm's state is saved to each target at least, in ms. */
export const STATE_INTERVAL_MS = 24 * 3_600_000
/** The same while that fails, in ms. */
export const STATE_RETRY_MS = 3_600_000
/** How long after a target is added the state is first saved, in ms. The commands that follow at once are included. */
export const STATE_FIRST_DELAY_MS = 60_000
/** How many backups of the swarm's state are kept at least. */
export const STATE_KEEP: Readonly<Record<string, number>> = { daily: 7, weekly: 4, monthly: 12 }
/** How long a request waits for a backup of the swarm's state that is in its way, in ms. Below a forwarded call's deadline. */
export const STATE_WAIT_MS = 15_000
/** By how many percent a backup may be smaller than the one before it, without the label shoal.backup.max-shrink. */
export const SHRINK_DEFAULT_PERCENT = 50
/** How late a backup is before that is a problem, in ms. */
export const OVERDUE_MS = 900_000
/** How long a failed run is a problem if no schedule will repeat it, in ms. */
export const FAILURE_SHOWN_MS = 24 * 3_600_000
/** The longest sleep between two checks of the schedules, in ms. The wall clock may be set meanwhile. */
export const SCHEDULE_POLL_MS = 60_000
/** A leader whose clock is behind the last one's by less than this repeats no backup or verification, in ms. */
export const CLOCK_SKEW_MS = 30_000
/** How long a node may be out of reach before its operation fails, in ms: enough for a restart of its daemon. */
export const NODE_LOST_MS = 60_000
/** How long a restore command waits for a task to run in, in ms. The node may have to pull the image first. */
export const TASK_START_TIMEOUT_MS = 1_800_000
/** How long the switch to restored data may take beyond the tasks' stop grace period, in ms. */
export const SWITCH_TIMEOUT_MS = 600_000
export const RECONNECT_DELAY_MS = 500
/** The deadline of calls to the leader that wait for restic, in ms. */
export const RESTIC_CALL_MS = 600_000
/** How many repositories are listed at the same time. restic needs about 100 MB to open one. */
export const LISTINGS_MAX = 3
/** How many images are looked up on the nodes at the same time. */
export const IMAGE_LOOKUPS_MAX = 8
/** How often a verification is tried if backups run at the same time. */
export const VERIFY_ATTEMPTS_MAX = 3
/** The shortest time between scheduled verifications of the swarm's state and its images, in ms. */
export const STATE_VERIFY_INTERVAL_MS = 23 * 3_600_000

/** The limit for what is stored of a node's result. */
export const RESULT_BYTES_MAX = 64 * 1024
/** Longer texts in it are truncated. */
export const RESULT_TEXT_LENGTH_MAX = 2_000
/** After this long, in ms, restic itself takes a lock for stale. */
export const LOCK_EXPIRY_MS = 30 * 60_000
/** A restore whose command has not finished after this long is a problem, since its service gets no traffic. In ms. */
export const SLOW_LOAD_MS = 2 * 60_000
/** A backup that has waited this long for shoal.min-available is a problem. In ms. */
export const BLOCKED_MS = 5 * 60_000
/** How long a dump waits for a running task of its service, in ms. */
export const DUMP_TASK_TIMEOUT_MS = 2 * 60_000
/** How often the command of a dump is tried in a task that has just started, and the time between the attempts in ms. */
export const DUMP_ATTEMPTS_MAX = 4
export const DUMP_RETRY_MS = 15_000
