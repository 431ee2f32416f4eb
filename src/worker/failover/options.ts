// All in ms. The duration of a lease and the wait before a claim are in common/rules/volume-failover.ts.

/** How often a home renews its lease. */
export const RENEW_MS = 2_000
/** After this long without a grant, the home asks to disarm. That has to be committed in the rest of the lease. */
export const DISARM_AFTER_MS = 5_000
/** The same for a volume with barriers, whose writes wait until then if the standby has failed. */
export const DISARM_WITH_BARRIERS_MS = 4_000
/** How long the lease has to work before the home asks to arm, so that a bad link does not arm and disarm all the time. */
export const ARM_AFTER_MS = 5_000
/** How long a home waits for the check of its disk before it follows the leader's wish to disarm. */
export const DISK_CHECK_MS = 2_000
/** How often the daemon reads the state of the leases. */
export const POLL_MS = 1_000
/** The same on the home of a volume with barriers, once its last grant is older than `LATE_GRANT_MS`. */
export const LATE_POLL_MS = 100
export const LATE_GRANT_MS = 2_500
/** A shoal-lease that does not answer two requests in this time each is replaced. */
export const PROGRAM_TIMEOUT_MS = 3_000
