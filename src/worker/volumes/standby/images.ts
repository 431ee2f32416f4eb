import { type Clock, ShoalError } from '../../../common/index.js'
import { IMAGE_CHECK_INTERVAL_MS } from '../options.js'

export interface StandbyImageModules {
  readonly clock: Clock
  /** Fetches the image unless this node has it. */
  readonly ensureImage: (reference: string, signal: AbortSignal) => Promise<void>
}

interface KeptImage {
  readonly abort: AbortController
  error: string
}

/** Keeps the images on this node that tasks need after a failover. The home may be the only other node that has them. */
export class StandbyImages {
  readonly #images = new Map<string, KeptImage>()

  constructor(private readonly modules: StandbyImageModules) {}

  errorOf(references: readonly string[]): string {
    return references.map((reference) => this.#images.get(reference)?.error).find(Boolean) ?? ''
  }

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
    const { clock, ensureImage } = this.modules
    const { signal } = image.abort
    while (!signal.aborted) {
      image.error = await ensureImage(reference, signal).then(
        () => '',
        (caught: unknown) => `it lacks the image ${reference}: ${ShoalError.from(caught).message}`,
      )
      await clock.sleep(IMAGE_CHECK_INTERVAL_MS, signal).catch(() => {})
    }
  }
}
