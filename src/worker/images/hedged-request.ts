import type { Clock, Timer } from '../../common/index.js'

/**
 * Resolves with the first call that succeeds, and aborts the others. The next call starts when one fails, or after
 * `hedgeDelayMs` without a success. Rejects with the last error if all fail.
 */
export function hedgedRequest<T>(
  clock: Clock,
  calls: readonly ((signal: AbortSignal) => Promise<T>)[],
  hedgeDelayMs: number,
  signal?: AbortSignal,
): Promise<T> {
  const settled = new AbortController()
  const both = signal ? AbortSignal.any([signal, settled.signal]) : settled.signal
  let next = 0
  let inFlight = 0
  let hedgeTimer: Timer | null = null
  return new Promise<T>((resolve, reject) => {
    const begin = (): void => {
      hedgeTimer?.cancel()
      const call = calls[next++]
      if (!call) return
      inFlight++
      if (next < calls.length) hedgeTimer = clock.after(hedgeDelayMs, begin)
      call(both).then(resolve, (failure: unknown) => {
        if (--inFlight === 0 && (next >= calls.length || both.aborted)) reject(failure)
        else if (!both.aborted) begin()
      })
    }
    begin()
  }).finally(() => {
    hedgeTimer?.cancel()
    settled.abort()
  })
}
