import { Readable } from 'node:stream'

/** More than the buffers of sockets and ssh take before a refusal arrives. */
const KEPT_BYTES_MAX = 16 * 1024 * 1024

/** A request body whose beginning is kept, so that it can be sent once more with another API version. */
export class RepeatableUpload {
  readonly first: Readable
  readonly #source: AsyncIterator<Buffer>
  /** Promises, because a read may be pending when the refusal arrives. Null past the limit. */
  #kept: Promise<IteratorResult<Buffer>>[] | null = []

  constructor(source: Readable) {
    // The iterator reports the error, but listens only from its first read on.
    this.#source = source.on('error', () => {})[Symbol.asyncIterator]()
    this.first = Readable.from(this.#record(), { objectMode: false })
  }

  /** Ends `first` and returns the whole body; null if too much has been sent. */
  repeat(): Readable | null {
    this.first.destroy()
    return this.#kept && Readable.from(this.#replay(this.#kept), { objectMode: false })
  }

  async *#record(): AsyncGenerator<Buffer> {
    for (let bytes = 0; !this.first.destroyed;) {
      const read = this.#source.next()
      this.#kept?.push(read)
      const { done, value } = await read
      if (done) return
      bytes += value.length
      if (bytes > KEPT_BYTES_MAX) this.#kept = null
      yield value
    }
  }

  async *#replay(kept: Promise<IteratorResult<Buffer>>[]): AsyncGenerator<Buffer> {
    for (;;) {
      const { done, value } = await (kept.shift() ?? this.#source.next())
      if (done) return
      yield value
    }
  }
}
