import type { Clock, Steps, Timer } from '../../common/index.js'
import { InvariantError, runInSlices, ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'

/** The longest wait after a pass that failed, in ms, for example because there was no quorum for its writes. */
const RETRY_MAX_MS = 2_000
const RETRY_MIN_MS = 50
/** How long to wait, in ms, before a pass that tries again what the last one could not do. */
const REQUEUE_DELAY_MS = 10

/**
 * Runs reconciliation passes one at a time. A kick during a pass queues another, so changes that arrive while writes
 * are in flight are batched.
 */
export class WorkLoop {
  #kicked = false
  #running: Promise<void> | null = null
  #stopped = false
  #retry: Timer | null = null
  #failures = 0
  #stopWatch: (() => void) | null = null
  #resync: () => void = () => {}
  /** Set while the store is being read in slices. */
  #reading: AbortController | null = null

  constructor(
    private readonly pass: () => Promise<void>,
    private readonly modules: { readonly clock: Clock; readonly logger: Logger },
  ) {}

  /** Starts a pass in a microtask, after all listeners of the present commit have run. */
  kick(): void {
    this.#kicked = true
    if (this.#stopped || this.#running !== null || this.#retry !== null || this.#reading !== null) return
    this.#running = Promise.resolve().then(() => this.#run())
  }

  /**
   * For a pass whose plan conflicted with a write in flight: queues the next pass after a short delay. Without it the
   * pass would spin on the same state for ever, since no timer or message is handled between microtasks.
   */
  requeue(): void {
    this.#kicked = true
    if (!this.#stopped) this.#later(REQUEUE_DELAY_MS)
  }

  /** For a pass that has left work and has no write to wait for: queues the next one behind timers and I/O. */
  continueLater(): void {
    this.#kicked = true
    if (!this.#stopped) this.#later(0)
  }

  /**
   * Reads the whole store, then watches commits until the loop stops. The store is read again after a snapshot restore,
   * and before a failed pass is retried, since that pass's writes may be missing. If `read` returns steps, they run in
   * slices, and commits and passes wait for the last of them.
   */
  follow<View, Commit extends { readonly reset: boolean; readonly events: readonly unknown[] }>(
    store: {
      view(): View
      viewAndWatch(listener: (commit: Commit) => void): { readonly view: View; readonly stop: () => void }
    },
    // biome-ignore lint/suspicious/noConfusingVoidType: most callers return nothing
    read: (view: View) => Steps | void,
    onCommit: (commit: Commit) => void,
  ): void {
    let backlog: Commit[] = []
    const resume = (): void => {
      backlog = []
      this.#reading = null
      if (this.#kicked) this.kick()
    }
    function* catchUp(steps: Steps): Steps {
      yield* steps
      for (const commit of backlog) {
        onCommit(commit)
        for (const _ of commit.events) yield
      }
      resume()
    }
    const readAll = (view: View): void => {
      this.#reading?.abort()
      backlog = []
      const steps = read(view)
      if (!steps) return
      this.#reading = new AbortController()
      const { signal } = this.#reading
      runInSlices(catchUp(steps), { clock: this.modules.clock, signal }).catch((caught: unknown) => {
        // Reading changes nothing but memory, so an error is a defect that another attempt would repeat.
        if (!signal.aborted) throw caught
      })
    }
    this.#resync = () => readAll(store.view())
    const { view, stop } = store.viewAndWatch((commit) => {
      if (commit.reset) this.#resync()
      else if (this.#reading !== null) backlog.push(commit)
      else onCommit(commit)
    })
    this.#stopWatch = stop
    readAll(view)
  }

  /** Starts no further pass, and resolves when the present one is over. */
  async stop(): Promise<void> {
    this.#stopWatch?.()
    this.#stopped = true
    this.#reading?.abort()
    this.#retry?.cancel()
    await this.#running
  }

  async #run(): Promise<void> {
    while (this.#kicked && !this.#stopped && this.#retry === null && this.#reading === null) {
      this.#kicked = false
      try {
        await this.pass()
        this.#failures = 0
      } catch (caught) {
        if (caught instanceof InvariantError) throw caught
        this.#failed(ShoalError.from(caught))
        break
      }
    }
    this.#running = null
    if (this.#kicked) this.kick()
  }

  #failed(error: ShoalError): void {
    this.#kicked = true
    if (this.#stopped) return
    const delay = Math.min(RETRY_MAX_MS, RETRY_MIN_MS * 2 ** Math.min(this.#failures++, 10))
    // A cluster without leader or quorum is nothing unusual, and the pass is repeated. Any other error is a defect.
    const log = error.kind === 'unavailable' ? this.modules.logger.debug : this.modules.logger.error
    log('reconciliation failed, retrying', {
      code: error.code,
      error: error.message,
      stack: error.stack,
      delayMs: delay,
    })
    this.#resync()
    this.#later(delay)
  }

  #later(ms: number): void {
    this.#retry?.cancel()
    this.#retry = this.modules.clock.after(ms, () => {
      this.#retry = null
      if (this.#kicked) this.kick()
    })
  }
}

/**
 * Throws if a write of the batch failed because there was no leader or quorum. The whole pass then has to be repeated
 * later.
 */
export function throwUnavailable(results: readonly (Error | null)[]): void {
  for (const error of results) if (error instanceof ShoalError && error.kind === 'unavailable') throw error
}
