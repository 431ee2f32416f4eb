import { type Clock, type Rng, ShoalError } from '../../common/index.js'
import { statusOf } from './errors.js'

const INITIAL_BACKOFF_MS = 200
const MAX_BACKOFF_MS = 5000

/** Whether no connection was made in time. Another attempt would only take as long again. */
const isConnectTimeout = (e: unknown): boolean =>
  e instanceof ShoalError && (e.cause as { code?: unknown } | undefined)?.code === 'UND_ERR_CONNECT_TIMEOUT'

/**
 * The longest time that a pull or push waits when the registry names one, in milliseconds. For longer times it fails,
 * so that the user learns the reason.
 */
const MAX_RETRY_AFTER_MS = 60_000

/** How long the registry wants no further requests, in milliseconds; null if it does not say. */
export const retryAfterOf = (e: unknown): number | null =>
  e instanceof ShoalError && e.code === 'registryStatus' ? ((e.fields.retryAfterMs as number | null) ?? null) : null

/**
 * Whether another attempt may succeed: after network errors, errors inside the registry and too many requests. A
 * request for a manifest is not repeated after a 429 without a time, because the registry then counts pulls over hours.
 */
export function isTransient(e: unknown): boolean {
  if (!(e instanceof ShoalError)) return false
  if (e.code === 'registryUnreachable' || e.code === 'registryBroken') return true
  const status = statusOf(e)
  const wait = retryAfterOf(e)
  if (status === null || (wait !== null && wait > MAX_RETRY_AFTER_MS)) return false
  if (status === 429) return wait !== null || e.fields.method === 'PUT' || !String(e.fields.url).includes('/manifests/')
  // A missing function (501) will still be missing a moment later.
  return (status >= 500 && status !== 501) || status === 408
}

/** How often a request is repeated, and how long to wait in between. */
export interface RetryPolicy {
  readonly attemptsMax: number
  /**
   * Waits before the next attempt, after `attempt` failed ones, at least as long as the registry demands in its
   * `failure`.
   */
  readonly pause: (attempt: number, signal: AbortSignal | undefined, failure: unknown) => Promise<void>
}

/** Exponential backoff with jitter, so that hosts do not retry in lockstep. A longer Retry-After takes precedence. */
export const exponentialBackoff = (
  attemptsMax: number,
  m: { readonly clock: Clock; readonly rng: Rng },
): RetryPolicy => ({
  attemptsMax,
  pause: (attempt, signal, failure) => {
    const own = Math.min(MAX_BACKOFF_MS, INITIAL_BACKOFF_MS * 2 ** (attempt - 1)) * (0.5 + m.rng.random() / 2)
    return m.clock.sleep(Math.max(own, retryAfterOf(failure) ?? 0), signal)
  },
})

/** Repeats a request as long as another attempt may succeed. */
export async function withRetry<T>(retry: RetryPolicy, fn: () => Promise<T>, signal?: AbortSignal): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await fn()
    } catch (e) {
      // If a host cannot be reached at all, the user should learn that soon. Other errors are worth more attempts.
      const worth = isTransient(e) && !isConnectTimeout(e) && (statusOf(e) !== null || attempt < 2)
      if (signal?.aborted || !worth || attempt >= retry.attemptsMax) throw e
      await retry.pause(attempt, signal, e)
    }
  }
}
