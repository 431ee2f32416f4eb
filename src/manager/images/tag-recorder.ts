import type { Timer } from '../../common/index.js'
import type { ApiModules, Loop, LoopModules } from '../feature/index.js'
import { RECORD_DELAY_MS } from './options.js'
import { fullTag } from './stored-tags.js'

/**
 * Looks up the names of services' images once in each term, which stores those that were built in the cluster. A client may
 * have pinned a digest without asking the leader, and older versions have stored no names.
 */
export class TagRecorder implements Loop {
  #recorded = new Set<string>()
  #timer: Timer | null = null
  #isStopped = false
  readonly #unsubscribe: () => void

  constructor(
    private readonly modules: Pick<LoopModules, 'store' | 'clock' | 'logger'> & Pick<ApiModules, 'lookUpImage'>,
  ) {
    this.#unsubscribe = modules.store.onCommit(({ events }) => {
      if (events.some(({ kind }) => kind === 'service' || kind === 'node' || kind === 'cluster')) this.#schedule()
    })
    this.#schedule()
  }

  stop(): void {
    this.#isStopped = true
    this.#unsubscribe()
    this.#timer?.cancel()
  }

  #schedule(): void {
    this.#timer ??= this.modules.clock.after(RECORD_DELAY_MS, () => {
      this.#timer = null
      void this.#record()
    })
  }

  async #record(): Promise<void> {
    const { store, logger, lookUpImage } = this.modules
    const view = store.view()
    const before = this.#recorded
    this.#recorded = new Set(view.list('service').flatMap(({ spec }) => spec?.task?.container?.image || []))
    for (const reference of this.#recorded) {
      const name = fullTag(reference)
      const stored = view.get('imageTag', name)
      if (before.has(reference) || (stored && reference.endsWith(stored.digest))) continue
      if (this.#isStopped) return
      await lookUpImage(name).catch((e: unknown) =>
        logger.debug('failed to look up image on nodes', { name, error: String(e) }),
      )
    }
  }
}
