import { type Clock, Limiter, ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'

/** How many images are fetched at once. Each fetch may query all nodes. */
const FETCHES_MAX = 4

export interface ImagePrefetcherOptions {
  /** How often each image is checked, in ms. */
  readonly intervalMs: number
  /** The interval doubles with each failure in a row, up to this, in ms. */
  readonly retryMsMax: number
}

export interface ImagePrefetcherModules {
  readonly clock: Clock
  readonly logger: Logger
  /** Fetches the image unless this node has it. */
  readonly ensureImage: (reference: string, signal: AbortSignal) => Promise<void>
}

interface KeptImage {
  readonly abort: AbortController
  error: string
}

/** Keeps images on this node that none of its tasks needs yet. It fetches each one, and again if it is removed. */
export class ImagePrefetcher {
  readonly #images = new Map<string, KeptImage>()
  readonly #fetches = new Limiter(FETCHES_MAX)

  constructor(
    private readonly options: ImagePrefetcherOptions,
    private readonly modules: ImagePrefetcherModules,
  ) {}

  /** Returns why one of these images could not be fetched, or "". */
  errorOf(references: readonly string[]): string {
    return references.map((reference) => this.#images.get(reference)?.error).find(Boolean) ?? ''
  }

  /** Sets the images to keep, and cancels the fetches of all others. It removes no image. */
  keep(references: readonly string[]): void {
    for (const [reference, { abort }] of this.#images)
      if (!references.includes(reference) && this.#images.delete(reference)) abort.abort()
    for (const reference of references) {
      if (this.#images.has(reference)) continue
      const image = { abort: new AbortController(), error: '' }
      this.#images.set(reference, image)
      void this.#poll(reference, image)
    }
  }

  async #poll(reference: string, image: KeptImage): Promise<void> {
    const { clock, logger, ensureImage } = this.modules
    const { intervalMs, retryMsMax } = this.options
    const { signal } = image.abort
    let delayMs = intervalMs
    while (!signal.aborted) {
      try {
        await this.#fetches.run(() => ensureImage(reference, signal), signal)
        image.error = ''
        delayMs = intervalMs
      } catch (caught) {
        if (signal.aborted) return
        const error = ShoalError.from(caught).message
        if (image.error === '') logger.warn('failed to fetch image, retrying', { reference, error })
        delayMs = image.error === '' ? intervalMs : Math.min(delayMs * 2, retryMsMax)
        image.error = `it lacks the image ${reference}: ${error}`
      }
      await clock.sleep(delayMs, signal).catch(() => {})
    }
  }
}
