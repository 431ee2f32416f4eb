import type { ClusterBackend } from '../api/index.js'
import { type Clock, type Timer, unlessAborted } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { digestIn } from '../common/rules/backup-images.js'
import { retainedProjectFiles } from '../manager/index.js'

/** How often a manager compares its images with the stacks' revisions. That needs no request to another node. */
const CHECK_INTERVAL_MS = 15_000
/** The longest wait between attempts to fetch a version, each of which queries all nodes. */
const RETRY_MS_MAX = 600_000

export interface ReplicatorModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly cluster: Pick<ClusterBackend, 'state' | 'view' | 'fetchImage'>
}

/** Fetches the project files that this manager lacks, because it has joined or was down since their upload. */
export class ProjectFilesReplicator {
  readonly #stopping = new AbortController()
  readonly #retries = new Map<string, { readonly atMs: number; readonly delayMs: number }>()
  readonly #timer: Timer
  #running: Promise<void> | null = null

  constructor(private readonly modules: ReplicatorModules) {
    this.#timer = modules.clock.every(CHECK_INTERVAL_MS, () => {
      this.#running ??= this.#fetchMissing()
        .catch((error: unknown) => modules.logger.debug('failed to list project files', { error: String(error) }))
        .finally(() => {
          this.#running = null
        })
    })
  }

  async stop(): Promise<void> {
    this.#timer.cancel()
    this.#stopping.abort()
    await this.#running
  }

  async #fetchMissing(): Promise<void> {
    const { clock, cluster, logger } = this.modules
    const { signal } = this.#stopping
    const references = new Set(cluster.state().controlAvailable ? retainedProjectFiles(cluster.view()) : [])
    for (const reference of this.#retries.keys()) if (!references.has(reference)) this.#retries.delete(reference)
    for (const reference of references) {
      const retry = this.#retries.get(reference)
      if (retry && retry.atMs > clock.monotonic()) continue
      try {
        await unlessAborted(
          cluster.fetchImage(reference, { digest: digestIn(reference), onProgress: () => {}, signal }),
          signal,
        )
        this.#retries.delete(reference)
      } catch (error) {
        if (signal.aborted) return
        if (!retry) logger.warn('failed to fetch project files', { reference, error: String(error) })
        const delayMs = Math.min(retry ? retry.delayMs * 2 : CHECK_INTERVAL_MS, RETRY_MS_MAX)
        this.#retries.set(reference, { atMs: clock.monotonic() + delayMs, delayMs })
      }
    }
  }
}
