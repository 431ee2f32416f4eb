import type { Clock } from '../../common/index.js'

/** The delay of the timer that measures the event loop's lag, in ms. */
const PROBE_MS = 20
/** Transfers pause once that timer is late by half a tick of Raft, in ms. */
const LAG_MAX_MS = 50
/** A pause is this multiple of the lag, so that the daemon can catch up while several transfers run. */
const PAUSE_FACTOR = 4
/** It stays below the time after which a peer tries another source. In ms. */
const PAUSE_MAX_MS = 2000

/**
 * Yields the chunks of a transfer, and pauses while the event loop lags. The transfer's TLS shares that thread with Raft
 * and the agent's heartbeats. On a host with enough CPU time it never waits.
 */
export async function* throttled<T>(chunks: AsyncIterable<T>, clock: Clock): AsyncGenerator<T> {
  /** When the probe should fire next, in ms of the monotonic clock. */
  let dueMs = clock.monotonic() + PROBE_MS
  /** The longest lag since the last pause. */
  let lagMs = 0
  const measure = (): void => {
    lagMs = Math.max(lagMs, clock.monotonic() - dueMs)
  }
  using _probe = clock.every(PROBE_MS, () => {
    measure()
    dueMs = clock.monotonic() + PROBE_MS
  })
  for await (const chunk of chunks) {
    yield chunk
    measure()
    if (lagMs < LAG_MAX_MS) continue
    await clock.sleep(Math.min(PAUSE_FACTOR * lagMs, PAUSE_MAX_MS))
    lagMs = 0
    dueMs = clock.monotonic() + PROBE_MS
  }
}
