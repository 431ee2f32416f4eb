const MINUTE_MS = 60_000
const DAY_MS = 24 * 60 * MINUTE_MS

/** How long a node may take for one phase of its step, in ms: to download, to be drained, to return. */
export const PHASE_TIMEOUT_MS = 15 * MINUTE_MS
/** How long the operation waits before a step for the other nodes to be ready, in ms. */
export const READY_TIMEOUT_MS = 5 * MINUTE_MS
/** How long a node and its services have to be ready before the next node begins, in ms. */
export const STABLE_MS = 30_000
/** How many nodes download at a time. */
export const DOWNLOADS_MAX = 10
/** How long a completed upgrade can be rolled back, in ms. */
export const FINALIZE_DELAY_MS = 7 * DAY_MS
/** How late a scheduled reboot may begin if no manager led at its time, in ms. */
export const SCHEDULE_CATCH_UP_MS = 60 * MINUTE_MS
/** How long a node may require a reboot before that is a problem, in ms. */
export const REBOOT_OVERDUE_MS = 7 * DAY_MS
/** How often the leader evaluates a running operation, and otherwise the schedule and the finalization, in ms. */
export const POLL_MS = { running: 1000, idle: 30_000 } as const
/** For texts that nodes report, in characters. */
export const NODE_TEXT_MAX = 600
/** How many nodes or services a message names. */
export const NAMES_MAX = 5
/** For the boot id that a node reports, in characters. The kernel's has 36. */
export const BOOT_ID_LENGTH_MAX = 64
