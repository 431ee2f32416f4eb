import { CLOCK_REMEDY, type Clock, timeText } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { NodeIdentity } from '../contract.js'
import { EXPIRED_ROOT_REMEDY } from './root-expiry.js'

/** The tolerated clock skew, in ms: certificates are backdated by an hour. */
export const CLOCK_TOLERANCE_MS = 3_600_000

/** What a manager's clock showed at a moment of this host's clock. */
export interface ManagerTime {
  readonly address: string
  readonly nowMs: number
  /** The root certificate that came with the time, as PEM. Neither is authenticated. */
  readonly root?: string
}

/** Whether the clock skew exceeds the tolerance. */
export const clocksDiffer = (nowMs: number, manager: ManagerTime | null): boolean =>
  manager !== null && Math.abs(manager.nowMs - nowMs) > CLOCK_TOLERANCE_MS

/** The message for operators about clocks that differ, with both times. */
export const clockMessage = (nowMs: number, manager: ManagerTime): string =>
  `this host's clock says ${timeText(nowMs)}, that of the manager at ${manager.address} ${timeText(manager.nowMs)}: their certificates are not valid for each other; on the host whose clock is wrong, ${CLOCK_REMEDY}`

/** The minimum interval between two log lines about one address, in ms. The node retries every few seconds. */
const REJECTION_LOG_INTERVAL_MS = 600_000
const REFUSED_ADDRESSES_MAX = 1000

/** Logs rejected certificates on a manager. The node itself gets no reason for the rejection. */
export function rejectedCertificateLogger({ clock, logger }: { readonly clock: Clock; readonly logger: Logger }) {
  const lastMs = new Map<string, number>()
  return (address: string): void => {
    const nowMs = clock.monotonic()
    if (nowMs - (lastMs.get(address) ?? Number.NEGATIVE_INFINITY) < REJECTION_LOG_INTERVAL_MS) return
    if (lastMs.size >= REFUSED_ADDRESSES_MAX) lastMs.clear()
    lastMs.set(address, nowMs)
    logger.warn(
      "node rejected: its certificate is expired or not yet valid by this manager's clock; compare both clocks",
      {
        address,
        clock: timeText(clock.now()),
      },
    )
  }
}

const REJOIN_REMEDY =
  'to rejoin as the same node, join with the token of its role (docker swarm join --token TOKEN MANAGER); to leave instead, run docker swarm leave --force'

/**
 * Why no manager accepts this node, if time is the cause; otherwise "". Clock skew looks like an expired certificate,
 * but has another remedy. Only a manager's clock distinguishes them.
 */
export function diagnoseCertificateTime(input: {
  readonly nowMs: number
  readonly certificate: Pick<NodeIdentity, 'validFromMs' | 'expiresAtMs' | 'rootExpiresAtMs'>
  /** Null if no manager has answered. */
  readonly manager: ManagerTime | null
}): string {
  const { nowMs, manager } = input
  const { validFromMs, expiresAtMs, rootExpiresAtMs = Number.POSITIVE_INFINITY } = input.certificate
  if (manager && clocksDiffer(nowMs, manager)) return clockMessage(nowMs, manager)
  const clockSays = `this host's clock says ${timeText(nowMs)}`
  const unlessClock = manager ? '' : `${clockSays}; if that is wrong, ${CLOCK_REMEDY}; else, `
  if (rootExpiresAtMs <= nowMs)
    return `the root CA that this node trusts expired on ${timeText(rootExpiresAtMs)}: ${unlessClock}${EXPIRED_ROOT_REMEDY} (docker swarm join --token TOKEN MANAGER)`
  if (expiresAtMs <= nowMs)
    return `the certificate of this node expired on ${timeText(expiresAtMs)}: ${unlessClock}${REJOIN_REMEDY}`
  if (validFromMs <= nowMs) return ''
  return manager
    ? `the certificate of this node is valid from ${timeText(validFromMs)} only: it was issued when a clock was wrong; ${REJOIN_REMEDY}`
    : `${clockSays}, but the certificate of this node is valid from ${timeText(validFromMs)} only: ${CLOCK_REMEDY}`
}
