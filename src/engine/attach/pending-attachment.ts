import { isKind } from '../../common/index.js'
import type { AttachedStreams, AttachRequest, LiveContainer } from '../../runtime/index.js'

/** A client that attached before the process runs. The start connects it, so that it misses no byte. */
export class PendingAttachment {
  readonly #streams = Promise.withResolvers<AttachedStreams | null>()
  /** Null if the process never came. */
  readonly streams = this.#streams.promise
  #isCancelled = false

  constructor(private readonly request: AttachRequest) {}

  async connect(live: LiveContainer): Promise<void> {
    if (this.#isCancelled) return
    const streams = await attachUnlessExited(live, this.request)
    if (this.#isCancelled) streams?.close()
    else this.#streams.resolve(streams)
  }

  /** To be called when the client went away, or when there will be no process. */
  cancel(): void {
    this.#isCancelled = true
    this.#streams.resolve(null)
  }
}

/** Null if the process has just ended, and its end is about to be handled. */
export const attachUnlessExited = (live: LiveContainer, request: AttachRequest): Promise<AttachedStreams | null> =>
  live.attach(request).catch((caught: unknown) => {
    if (isKind(caught, 'unavailable')) return null
    throw caught
  })
