/** Rejects with the signal's reason if that fires first. `running` then continues, and its result is ignored. */
export async function unlessAborted<T>(running: Promise<T>, signal: AbortSignal): Promise<T> {
  let stop = (): void => {}
  const aborted = new Promise<never>((_, reject) => {
    stop = () => reject(signal.reason)
    if (signal.aborted) stop()
    else signal.addEventListener('abort', stop, { once: true })
  })
  try {
    return await Promise.race([running, aborted])
  } finally {
    signal.removeEventListener('abort', stop)
  }
}

/**
 * Runs `work` with a signal that aborts with any of these. Unlike `AbortSignal.any`, which on Node.js 20 leaves an entry
 * in each of its sources for ever, it suits signals that live as long as the daemon.
 */
export async function withAnySignal<T>(
  signals: readonly AbortSignal[],
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const any = new AbortController()
  const abort = (): void => any.abort(signals.find((s) => s.aborted)?.reason)
  if (signals.some((s) => s.aborted)) abort()
  for (const signal of signals) signal.addEventListener('abort', abort)
  try {
    return await work(any.signal)
  } finally {
    for (const signal of signals) signal.removeEventListener('abort', abort)
  }
}
