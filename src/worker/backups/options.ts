/** How long restic may take to open a repository and list its snapshots, in ms. After that the target is unreachable. */
export const OPEN_TIMEOUT_MS = 120_000
/** How many retries of restic show that a target is unreachable, while nothing has been transferred yet. */
export const OPEN_RETRIES_MAX = 3
/** How long a backup may go without reading any data, in ms. */
export const STALL_TIMEOUT_MS = 600_000
/** The limit for commands that report no progress (prune, restore), in ms. */
export const COMMAND_TIMEOUT_MS = 24 * 3_600_000
/** How long restic has to remove its lock after SIGINT, in ms. */
export const INTERRUPT_GRACE_MS = 10_000
/** How much of a program's standard error is kept for messages. */
export const STDERR_CHARS_MAX = 16 * 1024
/** The largest output of restic that is held in memory, in bytes: a list of snapshots, or the swarm's state. */
export const OUTPUT_BYTES_MAX = 2 * 1024 * 1024 * 1024
/** How often the leader gets the progress of an operation, in ms. It also shows that the node is alive. */
export const PROGRESS_INTERVAL_MS = 500
/** How long the result of an operation is kept for a leader that reconnects, in ms. */
export const RESULT_RETENTION_MS = 600_000
/** How long a backup waits for a stopped task's container to start again, in ms. */
export const RESTART_TIMEOUT_MS = 60_000
/** How many snapshots one call of restic removes. Their ids are arguments. */
export const FORGET_BATCH = 1000
/** How many memory-mapped files of a volume are held open during a backup. Beyond that, all files are read again. */
export const MAPPED_FILES_MAX = 512
/** How long a registry may take to confirm that it has an image, in ms. */
export const REGISTRY_TIMEOUT_MS = 15_000
/** How long a registry that has timed out is not asked again, in ms. */
export const REGISTRY_RETRY_MS = 60_000
/** How much of the data root's file system a backup or verification leaves free: the smaller of these two. */
export const RESERVED_BYTES = 1024 * 1024 * 1024
export const RESERVED_FRACTION = 0.05
/** How often the free space is checked while an image is fetched or a snapshot is read, in ms. */
export const FREE_SPACE_POLL_MS = 250
/** How long a verify command may run, in ms. */
export const VERIFY_COMMAND_TIMEOUT_MS = 6 * 3_600_000
/** A command that writes less than this many bytes in this many ms no longer delays the node's other backups. */
export const SLOW_COMMAND_BYTES = 1024 * 1024
export const SLOW_COMMAND_MS = 10_000
/** How often a repair replaces files and checks again. A damaged index hides damaged trees, and those hide damaged data. */
export const REPAIR_ROUNDS_MAX = 4
/** How often restic may repeat the request for a data file that is missing or too short. It would go on for minutes. */
export const DAMAGED_FILE_RETRIES_MAX = 3
/** The largest data file that a repair holds in memory, in bytes. restic aims at 16 MiB, and at most at 128 MiB. */
export const PACK_BYTES_MAX = 256 * 1024 * 1024
/**
 * The size in bytes up to which all of a new backup is read before others expire. Of a larger one, only the changes are
 * read.
 */
export const READ_WHOLE_BYTES_MAX = 64 * 1024 * 1024
/** How many files or directories are read for those changes. */
export const READ_PATHS_MAX = 16
/**
 * The number of snapshots up to which each backup checks the whole repository. That takes fewer calls of restic than an
 * incremental check.
 */
export const FULL_CHECK_SNAPSHOTS_MAX = 30
/**
 * The time in ms, and the fraction of the repository's growth, after either of which a full check and a deferred prune
 * are due.
 */
export const FULL_CHECK_INTERVAL_MS = 24 * 3_600_000
export const FULL_CHECK_GROWTH = 0.05
/** How many new index files an incremental check reads. Each costs a call of restic. */
export const NEW_INDEX_FILES_MAX = 4
/** How many backups may expire at once without a prune. More do when the retention is lowered to free space. */
export const UNPRUNED_BACKUPS_MAX = 2
/** How many bytes `backup rm` repacks in one round, on a target that does not tell its free space. */
export const REPACK_BYTES_MAX = 512 * 1024 * 1024
/** How long the command of a dump may run, in ms. The group's next backup waits for it. */
export const DUMP_TIMEOUT_MS = 6 * 3_600_000

/** How long a backup waits for Redis to save its data, in ms. */
export const REDIS_SAVE_TIMEOUT_MS = 10 * 60_000
