import type { Clock } from '../../common/index.js'

/** How long a task has for the headers of its response, in ms. */
const TIMEOUT_MS = 9000
/** After this many failures in a row the check fails. */
const FAILURES_MIN = 3

/** The gateway's own requests to one route, and the result of its `shoal.domain.check`. */
export class RouteCheck {
  /** Why it fails; "" if it does not. It stays as it began, since each change is a Raft write. */
  error = ''
  #failures = 0
  #running: AbortController | null = null
  #responses = { errors: 0, others: 0 }

  constructor(private readonly clock: Clock) {}

  /**
   * Sends a request, and returns whether its status is below 500. `request` resolves with the status, or with null if there
   * is no response. Only with `isCheck` does the result count for `error`.
   */
  async run(request: (signal: AbortSignal) => Promise<number | null>, isCheck: boolean): Promise<boolean> {
    if (this.#running) return false
    const abort = new AbortController()
    this.#running = abort
    const timer = this.clock.after(TIMEOUT_MS, () => abort.abort())
    const status = await request(abort.signal)
    timer.cancel()
    this.#running = null
    if (status !== null) this.#responses[status >= 500 ? 'errors' : 'others']++
    if (isCheck && (status !== null || abort.signal.aborted)) this.#count(status)
    return status !== null && status < 500
  }

  #count(status: number | null): void {
    this.#failures = status !== null && status < 400 ? 0 : this.#failures + 1
    if (this.#failures < FAILURES_MIN) this.error = ''
    else this.error ||= status === null ? `no response within ${TIMEOUT_MS / 1000} s` : `status ${status}`
  }

  cancel(): void {
    this.#running?.abort()
  }

  /** The responses since the last call. The proxy counts them with those of clients. */
  takeResponses(): { readonly errors: number; readonly others: number } {
    const responses = this.#responses
    this.#responses = { errors: 0, others: 0 }
    return responses
  }
}
