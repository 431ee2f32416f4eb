// Whether a route fails, from the share of errors among its responses. Pure.

/** A route fails from this share of 5xx on, and has recovered below the second. */
const FAILING_SHARE = 0.25
const RECOVERED_SHARE = 0.1
/** Shares are taken of at least this many responses, if the route has had them. */
const RESPONSES_MIN = 50
/** The share that makes a route fail is that of at least this time, in ms. */
const WINDOW_MS = 60_000
/** How many errors that takes among other responses, and how many without any other. */
const ERRORS_MIN = 10
const ERRORS_IN_ROW_MIN = 3
/** Unless connects fail, the errors have to go on for this long, in ms. A few requests for one broken page do not count. */
const ERROR_SPAN_MIN_MS = 15_000
/** A route with few visitors has also recovered after so many other responses and so long without an error. */
const RECOVERIES = [
  { responses: 5, ms: 15_000 },
  { responses: 1, ms: 120_000 },
]
/** Responses are forgotten after this long without a request, in ms. */
const EXPIRY_MS = 15 * 60_000

/** The responses between two polls. */
export interface Sample {
  /** In ms of the monotonic clock. */
  readonly timeMs: number
  readonly errors: number
  readonly others: number
  readonly hasConnectErrors: boolean
  readonly hasResponseErrors: boolean
  /** The tasks that caused the errors. */
  readonly taskIds: readonly string[]
}

export interface Failure extends Pick<Sample, 'hasConnectErrors' | 'hasResponseErrors'> {
  /** Rounded; 0 if there were only errors. */
  readonly errorPercent: number
}

const errorsOf = (samples: readonly Sample[]): number => samples.reduce((sum, s) => sum + s.errors, 0)
const totalOf = (samples: readonly Sample[]): number => samples.reduce((sum, s) => sum + s.errors + s.others, 0)
const shareOf = (samples: readonly Sample[]): number => errorsOf(samples) / Math.max(1, totalOf(samples))
const isByStatus = (errors: Sample | Failure): boolean => !errors.hasConnectErrors && !errors.hasResponseErrors
const lasts = (samples: readonly Sample[]): boolean =>
  (samples.at(-1)?.timeMs ?? 0) - (samples[0]?.timeMs ?? 0) >= ERROR_SPAN_MIN_MS

/** The recent responses of one route. A failure ends only with a response that is no error. */
export class ErrorWindow {
  /** Null unless the route fails. It stays as it began, since each change is a Raft write. */
  failure: Failure | null = null
  /** Whether the errors of the failure have been forgotten, so that the next response decides. */
  awaitsResponse = false
  /** Those with responses, the oldest first. */
  #samples: Sample[] = []
  /** The last response of a failure by a status 5xx that was forgotten, and that no visitor has disproved yet. */
  #unconfirmedSinceMs: number | null = null

  /** To be called with each poll. */
  add(sample: Sample): void {
    const { timeMs } = sample
    if (timeMs - (this.#samples.at(-1)?.timeMs ?? timeMs) >= EXPIRY_MS) {
      this.#samples = []
      this.awaitsResponse = this.failure !== null
    }
    if (totalOf([sample]) > 0) {
      if (shareOf([sample]) < FAILING_SHARE) this.confirmRecovery()
      this.awaitsResponse = false
      this.#samples.push(sample)
    }
    if (this.awaitsResponse) return
    this.#samples = this.#latest(timeMs - WINDOW_MS)
    if (this.failure && this.#hasRecovered(timeMs)) this.#clear()
    else if (shareOf([sample]) >= FAILING_SHARE) this.failure ??= this.#findFailure()
    if (totalOf([sample]) === 0 || this.#unconfirmedSinceMs === null) return
    // The replacement fails like its predecessor, which must not read as a recovery.
    if (timeMs - this.#unconfirmedSinceMs < EXPIRY_MS && shareOf([sample]) >= FAILING_SHARE && isByStatus(sample))
      this.failure ??= failureOf([sample])
    this.#unconfirmedSinceMs = null
  }

  /** Forgets the errors that only other tasks have caused. */
  retainTasks(taskIds: ReadonlySet<string>): void {
    const kept = this.#samples.filter((s) => s.errors === 0 || s.taskIds.some((id) => taskIds.has(id)))
    if (kept.length === this.#samples.length) return
    const lastMs = this.#samples.at(-1)!.timeMs
    this.#samples = kept
    if (!this.failure || this.#findFailure()) return
    if (isByStatus(this.failure)) this.#unconfirmedSinceMs = lastMs
    this.awaitsResponse = true
  }

  /** Ends a failure that awaits a response. To be called for one that is no error. */
  confirmRecovery(): void {
    if (this.awaitsResponse) this.#clear()
  }

  #clear(): void {
    this.awaitsResponse = false
    this.#samples = []
    this.failure = null
  }

  #findFailure(): Failure | null {
    const inRow = this.#after((s) => s.others > 0)
    if (errorsOf(inRow) >= ERRORS_IN_ROW_MIN && (lasts(inRow) || inRow.some((s) => s.hasConnectErrors)))
      return failureOf(inRow)
    const all = this.#samples
    const failing = all.filter((s) => shareOf([s]) >= FAILING_SHARE)
    if (errorsOf(all) < ERRORS_MIN || shareOf(all) < FAILING_SHARE || !lasts(failing)) return null
    return failureOf(all.slice(all.indexOf(failing[0]!)))
  }

  #hasRecovered(nowMs: number): boolean {
    const others = totalOf(this.#after((s) => s.errors > 0))
    const withoutErrorMs = nowMs - (this.#samples.findLast((s) => s.errors > 0)?.timeMs ?? 0)
    return (
      (others > 0 && this.failure?.errorPercent === 0 && errorsOf(this.#samples) < ERRORS_MIN) ||
      (this.#samples.at(-1)!.others > 0 && shareOf(this.#latest(nowMs)) < RECOVERED_SHARE) ||
      RECOVERIES.some(({ responses, ms }) => others >= responses && withoutErrorMs >= ms)
    )
  }

  /** The samples after the last one that matches. */
  #after(matches: (sample: Sample) => boolean): Sample[] {
    return this.#samples.slice(this.#samples.findLastIndex(matches) + 1)
  }

  /** The samples after that time, and as many earlier ones as a share needs. */
  #latest(sinceMs: number): Sample[] {
    let responses = 0
    return this.#after((sample) => {
      const isEnough = responses >= RESPONSES_MIN && sample.timeMs <= sinceMs
      responses += sample.errors + sample.others
      return isEnough
    })
  }
}

const failureOf = (samples: readonly Sample[]): Failure => ({
  errorPercent: shareOf(samples) === 1 ? 0 : Math.min(95, 5 * Math.round(20 * shareOf(samples))),
  hasConnectErrors: samples.some((s) => s.hasConnectErrors),
  hasResponseErrors: samples.some((s) => s.hasResponseErrors),
})
