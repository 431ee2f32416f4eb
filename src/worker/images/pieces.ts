import { ShoalError } from '../../common/index.js'

/** One source for chunks of a blob. */
export interface Lane {
  /** Gets the bytes from `from` to before `to`. Rejects if the source can no longer be used. */
  fetch(from: number, to: number, signal: AbortSignal): Promise<readonly Uint8Array[]>
}

/** Which part of a blob is wanted, and how it is divided. */
export interface PieceOptions {
  readonly from: number
  readonly size: number
  readonly pieceBytes: number
  /** How many chunks may be in flight or buffered. */
  readonly ahead: number
  /** Called when a fetcher has failed. Another one may be added before this returns. */
  readonly onFailure: (lane: Lane, error: unknown) => void | Promise<void>
}

/**
 * Streams a blob in order. Fetchers download chunks in parallel, and take over those of a fetcher that fails.
 * @throws unavailable `registryBroken` if no fetcher is left
 */
export class PieceStream implements AsyncIterable<Uint8Array> {
  readonly #here = new Map<number, readonly Uint8Array[]>()
  readonly #underWay = new Set<number>()
  #again: number[] = []
  readonly #stop = new AbortController()
  #next: number
  #out: number
  #lanes = 0
  #waiting: (() => void)[] = []

  constructor(private readonly o: PieceOptions) {
    this.#next = o.from
    this.#out = o.from
  }

  add(lane: Lane): void {
    if (this.#stop.signal.aborted) return
    this.#lanes++
    void this.#run(lane).finally(() => {
      this.#lanes--
      this.#ring()
    })
  }

  /** Lets idle fetchers duplicate the requests in flight, when the download has stalled. */
  repeat(): void {
    this.#again = [...new Set([...this.#again, ...this.#underWay])]
    this.#ring()
  }

  #isHere(from: number): boolean {
    return from < this.#out || this.#here.has(from)
  }

  async #run(lane: Lane): Promise<void> {
    const { signal } = this.#stop
    while (!signal.aborted) {
      const from = this.#take()
      if (from === null) {
        await this.#change()
        continue
      }
      this.#underWay.add(from)
      try {
        const piece = await lane.fetch(from, Math.min(from + this.o.pieceBytes, this.o.size), signal)
        this.#underWay.delete(from)
        if (!this.#isHere(from)) this.#here.set(from, piece)
      } catch (error) {
        this.#underWay.delete(from)
        this.#again.push(from)
        this.#ring()
        if (!signal.aborted) await this.o.onFailure(lane, error)
        return
      }
      this.#ring()
    }
  }

  /** The first chunk that is not in flight; null if there is nothing to do now. */
  #take(): number | null {
    this.#again = this.#again.filter((from) => !this.#isHere(from)).sort((a, b) => a - b)
    const again = this.#again.shift()
    if (again !== undefined) return again
    const { size, pieceBytes, ahead } = this.o
    if (this.#next >= size || this.#next >= this.#out + ahead * pieceBytes) return null
    const from = this.#next
    this.#next += pieceBytes
    return from
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    try {
      while (this.#out < this.o.size) {
        const piece = this.#here.get(this.#out)
        if (piece) {
          for (const chunk of piece) yield chunk
          this.#here.delete(this.#out)
          this.#out = Math.min(this.#out + this.o.pieceBytes, this.o.size)
          this.#ring()
        } else if (this.#lanes === 0)
          throw new ShoalError('unavailable', 'registryBroken', 'failed to fetch the rest of a layer from any node')
        else await this.#change()
      }
    } finally {
      this.#stop.abort()
      this.#ring()
    }
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve))
  }

  #ring(): void {
    const all = this.#waiting
    this.#waiting = []
    for (const wake of all) wake()
  }
}
