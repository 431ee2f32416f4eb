// Decides whether a route's tasks have stopped answering. Pure.

/** How many requests of clients have to be without a response. One slow page or upload may occupy a small server. */
const REQUESTS_MIN = 3
/** How long no client has to get a response before the gateway probes the route, in ms. */
const SILENCE_MS = 60_000
/** How long the probe waits, in ms. It ends before a proxy inside the application answers 504, as nginx does after 60 s. */
export const PROBE_TIMEOUT_MS = 45_000

/**
 * The requests of one route since its last response. They may be long polls or uploads, so they only cause a probe: a
 * request of the gateway for the route's root. The route is unresponsive if that gets no response either.
 */
export class UnansweredRequests {
  isUnresponsive = false
  #count = 0
  /** The time at which the first unanswered request was seen, in ms of the monotonic clock. */
  #sinceMs = 0

  /** Adds the requests and responses of clients since the last poll. Call it with each poll. */
  add({ timeMs, requests, responses }: Readonly<Record<'timeMs' | 'requests' | 'responses', number>>): void {
    if (responses > 0) this.clear()
    if (this.#count === 0) this.#sinceMs = timeMs
    this.#count += Math.max(0, requests - responses)
  }

  needsProbe(nowMs: number): boolean {
    return this.#count >= REQUESTS_MIN && nowMs - this.#sinceMs >= SILENCE_MS
  }

  /** Records that a probe has timed out. That proves nothing if a client has got a response meanwhile. */
  confirm(nowMs: number): void {
    this.isUnresponsive = this.needsProbe(nowMs)
  }

  clear(): void {
    this.isUnresponsive = false
    this.#count = 0
  }
}
