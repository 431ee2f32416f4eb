import { ShoalError } from '../../common/index.js'

/** One source for chunks of a blob. */
export interface ChunkFetcher {
  /** Gets the bytes from `from` to before `to`. Rejects if the source can no longer be used. */
  fetch(from: number, to: number, signal: AbortSignal): Promise<readonly Uint8Array[]>
}

/** Which part of a blob is wanted, and how it is divided. */
export interface ChunkedDownloadOptions {
  readonly from: number
  readonly size: number
  readonly chunkBytes: number
  /** How many chunks may be in flight or buffered. */
  readonly ahead: number
  /** Called when a fetcher has failed. Another one may be added before this returns. */
  readonly onFailure: (fetcher: ChunkFetcher, error: unknown) => void | Promise<void>
}

/**
 * Streams a blob in order. Fetchers download chunks in parallel, and take over those of a fetcher that fails.
 * @throws unavailable `registryBroken` if no fetcher is left
 */
export class ChunkedDownload implements AsyncIterable<Uint8Array> {
  readonly #received = new Map<number, readonly Uint8Array[]>()
  readonly #inFlight = new Set<number>()
  #retryQueue: number[] = []
  readonly #stop = new AbortController()
  #nextOffset: number
  #readOffset: number
  #fetcherCount = 0
  #waiting: (() => void)[] = []

  constructor(private readonly o: ChunkedDownloadOptions) {
    this.#nextOffset = o.from
    this.#readOffset = o.from
  }

  add(fetcher: ChunkFetcher): void {
    if (this.#stop.signal.aborted) return
    this.#fetcherCount++
    void this.#run(fetcher).finally(() => {
      this.#fetcherCount--
      this.#notify()
    })
  }

  /** Lets idle fetchers duplicate the requests in flight, when the download has stalled. */
  retryInFlight(): void {
    this.#retryQueue = [...new Set([...this.#retryQueue, ...this.#inFlight])]
    this.#notify()
  }

  #isReceived(from: number): boolean {
    return from < this.#readOffset || this.#received.has(from)
  }

  async #run(fetcher: ChunkFetcher): Promise<void> {
    const { signal } = this.#stop
    while (!signal.aborted) {
      const from = this.#take()
      if (from === null) {
        await this.#waitForChange()
        continue
      }
      this.#inFlight.add(from)
      try {
        const piece = await fetcher.fetch(from, Math.min(from + this.o.chunkBytes, this.o.size), signal)
        this.#inFlight.delete(from)
        if (!this.#isReceived(from)) this.#received.set(from, piece)
      } catch (error) {
        this.#inFlight.delete(from)
        this.#retryQueue.push(from)
        this.#notify()
        if (!signal.aborted) await this.o.onFailure(fetcher, error)
        return
      }
      this.#notify()
    }
  }

  /** The first chunk that is not in flight; null if there is nothing to do now. */
  #take(): number | null {
    this.#retryQueue = this.#retryQueue.filter((from) => !this.#isReceived(from)).sort((a, b) => a - b)
    const retry = this.#retryQueue.shift()
    if (retry !== undefined) return retry
    const { size, chunkBytes, ahead } = this.o
    if (this.#nextOffset >= size || this.#nextOffset >= this.#readOffset + ahead * chunkBytes) return null
    const from = this.#nextOffset
    this.#nextOffset += chunkBytes
    return from
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    try {
      while (this.#readOffset < this.o.size) {
        const piece = this.#received.get(this.#readOffset)
        if (piece) {
          for (const chunk of piece) yield chunk
          this.#received.delete(this.#readOffset)
          this.#readOffset = Math.min(this.#readOffset + this.o.chunkBytes, this.o.size)
          this.#notify()
        } else if (this.#fetcherCount === 0)
          throw new ShoalError('unavailable', 'registryBroken', 'failed to fetch the rest of a layer from any node')
        else await this.#waitForChange()
      }
    } finally {
      this.#stop.abort()
      this.#notify()
    }
  }

  #waitForChange(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve))
  }

  #notify(): void {
    const all = this.#waiting
    this.#waiting = []
    for (const wake of all) wake()
  }
}
