// All times are in ms. docs/internals/barriers.md says how they depend on each other.
import { LEASE_MS } from '../../common/rules/volume-failover.js'

/** How often gateways and standbys check the barriers that wait. */
export const TICK_MS = 250
/** How often a gateway sends a heartbeat to the standby. */
export const HEARTBEAT_MS = 500
/** A barrier is waived only if the lease was renewed after it had waited this long. */
export const WAIVE_AFTER_MS = 2_000
/** No barrier is waived before it has waited this long. It may need the end of one snapshot, and the whole of the next. */
export const WAIT_MIN_MS = 2 * WAIVE_AFTER_MS
/** A gateway releases responses without the standby only after a renewal that is this much later than the standby's last reply. */
export const SILENCE_MS = 2_000
/** The standby subtracts this from `SILENCE_MS`, for the drift and the resolution of clocks. */
export const CLOCK_MARGIN_MS = 100
/** After this long without a reply of the standby, a gateway stops waiting. A home that is cut off with it is fenced by then. */
export const GIVE_UP_MS = LEASE_MS + 5_000
/** A response that has waited this long gets status 504. */
export const WAIT_MAX_MS = 25_000
/** HAProxy releases a response without its daemon only until it has waited this long. */
export const UNATTENDED_WAIT_MAX_MS = 5_000
/** A standby answers no heartbeat while its knowledge of the lease is older, since it could waive nothing. */
export const LEASE_STATUS_AGE_MAX_MS = 2_500
/** How long a waiver lasts at least. That doubles with each further one. */
export const WAIVER_MS = { min: 5_000, max: 60_000 } as const
/** After a snapshot that was too slow to end a waiver, the next attempt waits this many times as long as it took. */
export const RETRY_PAUSE_FACTOR = 4
/** Waivers count as one problem until there has been none for this long. */
export const WAIVER_RESET_MS = 10 * 60_000
/** Waivers are a problem once they add up to this. One large upload causes less. */
export const LASTING_WAIVER_MS = 5 * 60_000
/** A gateway that is silent for this long is a problem. */
export const LASTING_MS = 60_000
/** A standby reports a gateway that it has not heard for this long. */
export const SILENT_GATEWAY_MS = 5_000
