import { systemClock } from '../common/index.js'
import { native } from '../runtime/index.js'

/**
 * The service manager's socket. The variable is removed from the environment, since programs that the daemon starts
 * would otherwise speak in its name.
 */
const { NOTIFY_SOCKET } = process.env
delete process.env.NOTIFY_SOCKET

/** Whether a service manager has started this daemon. */
export const isSystemdService = Boolean(NOTIFY_SOCKET)

/** How often the daemon asks systemd for more time, and how much time it asks for. */
const EXTEND_EVERY_MS = 10_000
const EXTEND_BY_US = 60_000_000

/** Sends the daemon's state to the service manager (sd_notify(3)). Does nothing without NOTIFY_SOCKET. */
export function notifySystemd(state: string): void {
  if (!NOTIFY_SOCKET) return
  // RELOADING=1 counts only together with the time at which the reload began.
  const began = state.startsWith('RELOADING=1') ? `\nMONOTONIC_USEC=${process.hrtime.bigint() / 1000n}` : ''
  native().notify(NOTIFY_SOCKET, state + began)
}

/** Keeps extending the unit's timeout while `work` runs, so that systemd does not kill the daemon. */
export async function withExtendedTimeout<T>(work: Promise<T>): Promise<T> {
  const extend = (): void => notifySystemd(`EXTEND_TIMEOUT_USEC=${EXTEND_BY_US}`)
  extend()
  using _timer = systemClock.every(EXTEND_EVERY_MS, extend)
  return await work
}
