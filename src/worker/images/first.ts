import type { Clock, Timer } from '../../common/index.js'

/**
 * Resolves with the first call that succeeds, and aborts the others. The next call starts when one fails, or after
 * `hedgeDelayMs` without a success. Rejects with the last error if all fail.
 */
export function firstOf<T>(
  clock: Clock,
  calls: readonly ((signal: AbortSignal) => Promise<T>)[],
  patienceMs: number,
  signal?: AbortSignal,
): Promise<T> {
  const over = new AbortController()
  const both = signal ? AbortSignal.any([signal, over.signal]) : over.signal
  let next = 0
  let underWay = 0
  let late: Timer | null = null
  return new Promise<T>((resolve, reject) => {
    const begin = (): void => {
      late?.cancel()
      const call = calls[next++]
      if (!call) return
      underWay++
      if (next < calls.length) late = clock.after(patienceMs, begin)
      call(both).then(resolve, (failure: unknown) => {
        if (--underWay === 0 && (next >= calls.length || both.aborted)) reject(failure)
        else if (!both.aborted) begin()
      })
    }
    begin()
  }).finally(() => {
    late?.cancel()
    over.abort()
  })
}
