import type { Clock } from '../../common/index.js'
import { PROBE_TIMEOUT_MS } from './unanswered-requests.js'

/** How long a task has for the headers of its response, in ms. */
const TIMEOUT_MS = 9000
/** The number of failures in a row after which the check fails. */
const FAILURES_MIN = 3

/** Sends a request. Resolves with the status, or with null if there is no response. */
type Request = (signal: AbortSignal) => Promise<number | null>
/** The status of the response. Null if no request was sent, or the proxy has failed. */
type Result = number | 'timeout' | null

/** The gateway's own requests to one route, and the result of its `shoal.domain.check`. */
export class RouteCheck {
  /** Why it fails; "" if it does not. It stays as it began, since each change is a Raft write. */
  error = ''
  #failures = 0
  readonly #running = new Map<'check' | 'probe', AbortController>()
  #counts = { requests: 0, errors: 0, others: 0 }

  constructor(private readonly clock: Clock) {}

  /** Sends a request, and returns whether its status is below 500. Only with `isCheck` does the result count for `error`. */
  async run(request: Request, isCheck: boolean): Promise<boolean> {
    const result = await this.#send('check', request, TIMEOUT_MS)
    if (isCheck && result !== null) this.#count(result)
    return typeof result === 'number' && result < 500
  }

  /** Sends a request that finds out whether the route answers at all. It runs beside the checks. */
  probe(request: Request): Promise<Result> {
    return this.#send('probe', request, PROBE_TIMEOUT_MS)
  }

  cancel(): void {
    for (const abort of this.#running.values()) abort.abort()
  }

  /** The requests and responses since the last call. The proxy counts them with those of clients. */
  takeCounts(): Readonly<Record<'requests' | 'errors' | 'others', number>> {
    const counts = this.#counts
    this.#counts = { requests: 0, errors: 0, others: 0 }
    return counts
  }

  /** Sends a check or a probe, unless one of that kind is running. */
  async #send(kind: 'check' | 'probe', request: Request, timeoutMs: number): Promise<Result> {
    if (this.#running.has(kind)) return null
    const abort = new AbortController()
    this.#running.set(kind, abort)
    const timer = this.clock.after(timeoutMs, () => abort.abort())
    this.#counts.requests++
    const status = await request(abort.signal)
    timer.cancel()
    this.#running.delete(kind)
    if (status !== null) this.#counts[status >= 500 ? 'errors' : 'others']++
    return status ?? (abort.signal.aborted ? 'timeout' : null)
  }

  #count(result: number | 'timeout'): void {
    this.#failures = result !== 'timeout' && result < 400 ? 0 : this.#failures + 1
    if (this.#failures < FAILURES_MIN) this.error = ''
    else this.error ||= result === 'timeout' ? `no response within ${TIMEOUT_MS / 1000} s` : `status ${result}`
  }
}
