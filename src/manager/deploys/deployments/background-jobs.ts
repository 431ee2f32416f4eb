import { type Clock, ShoalError } from '../../../common/index.js'
import type { Logger } from '../../../common/log.js'

/** How long a job that has failed keeps its key, so that the next attempt does not follow at once, in ms. */
const RETRY_MS = 1000

export type Job = (signal: AbortSignal) => Promise<void>

/** The work of a leader's loop that takes longer than a pass, such as requests to nodes. Each key has one job at a time. */
export class BackgroundJobs {
  readonly #jobs = new Map<string, { readonly abort: AbortController; readonly ended: Promise<void> }>()

  constructor(
    private readonly modules: { readonly clock: Clock; readonly logger: Logger },
    private readonly onEnd: (key: string) => void,
  ) {}

  /** Starts a job, unless one with this key is in progress. Returns whether it has started. */
  start(key: string, job: Job): boolean {
    if (this.#jobs.has(key)) return false
    const { clock, logger } = this.modules
    const abort = new AbortController()
    const ended = job(abort.signal)
      .catch(async (caught: unknown) => {
        if (abort.signal.aborted) return
        logger.debug('a step of a project is repeated', { step: key, error: ShoalError.from(caught).message })
        await clock.sleep(RETRY_MS, abort.signal).catch(() => {})
      })
      .finally(() => {
        this.#jobs.delete(key)
        this.onEnd(key)
      })
    this.#jobs.set(key, { abort, ended })
    return true
  }

  abort(key: string): void {
    this.#jobs.get(key)?.abort.abort()
  }

  async stop(): Promise<void> {
    for (const { abort } of this.#jobs.values()) abort.abort()
    await Promise.all([...this.#jobs.values()].map(({ ended }) => ended))
  }
}
