import type { Clock } from '../common/clock.js'
import { unavailable } from '../common/errors.js'

/** Long enough for a busy machine. */
const TIMEOUT_S = 60
const POLL_INTERVAL_MS = 50

/**
 * Polls until `attempt` returns a value. Its errors are retried, and the last one is reported at the timeout.
 * `check` runs after each failed attempt, and ends the wait by throwing.
 */
export async function until<T>(
  what: string,
  clock: Clock,
  attempt: () => Promise<T | null | undefined | false>,
  { timeoutS = TIMEOUT_S, check }: { readonly timeoutS?: number; readonly check?: () => void } = {},
): Promise<T> {
  const deadline = clock.monotonic() + timeoutS * 1000
  let last = ''
  for (;;) {
    try {
      const value = await attempt()
      if (value) return value
    } catch (e) {
      last = `: ${(e as Error).message}`
    }
    check?.()
    if (clock.monotonic() > deadline)
      throw unavailable('timeout', `timed out after ${timeoutS} s waiting until ${what}${last}`)
    await clock.sleep(POLL_INTERVAL_MS)
  }
}

/** Like Promise.all, but waits for all of them before it throws, so that no work continues during a clean-up. */
export async function settleAll<T>(promises: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(promises)
  return Promise.all(promises)
}
