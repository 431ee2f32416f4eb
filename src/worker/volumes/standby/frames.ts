import type { Duplex } from 'node:stream'
import { type Clock, type ShoalError, type Timer, unlessAborted } from '../../../common/index.js'
import { PING_INTERVAL_MS, PING_TIMEOUT_MS } from '../options.js'

/** A frame begins with the index of its type in one byte, and the length of its payload in four. */
const TYPES = ['ping', 'header', 'data', 'end', 'error', 'ack'] as const
const PREFIX_BYTES = 5
const PAYLOAD_BYTES_MAX = 4 * 1024 * 1024

export interface Frame {
  readonly type: (typeof TYPES)[number] | undefined
  readonly payload: Buffer
}

/** Frames on a connection, which is closed if the other side sends nothing. Both sides send pings. */
export class FrameConnection {
  readonly #closed = new AbortController()
  readonly #chunks: AsyncIterator<Buffer>
  readonly #pings: Timer
  #buffered: Buffer = Buffer.alloc(0)
  /** Counted only during a read, so that a slow disk on this side is not taken for the other's failure. */
  #silentIntervals: number | null = null

  /** `lost` is what reads and writes throw once the connection has ended. */
  constructor(
    private readonly connection: Duplex & { setNoDelay?(): void },
    clock: Clock,
    private readonly lost: ShoalError,
  ) {
    connection.setNoDelay?.()
    this.#chunks = connection[Symbol.asyncIterator]()
    this.#pings = clock.every(PING_INTERVAL_MS, () => {
      if (this.#silentIntervals !== null && ++this.#silentIntervals * PING_INTERVAL_MS > PING_TIMEOUT_MS) this.close()
      else connection.write(Buffer.alloc(PREFIX_BYTES))
    })
  }

  get signal(): AbortSignal {
    return this.#closed.signal
  }

  close(): void {
    this.#pings.cancel()
    this.#closed.abort(this.lost)
    this.connection.destroy()
  }

  async write(type: (typeof TYPES)[number], payload: Uint8Array = Buffer.alloc(0)): Promise<void> {
    const prefix = Buffer.from([TYPES.indexOf(type), 0, 0, 0, 0])
    prefix.writeUInt32BE(payload.length, 1)
    const error = new Promise((written) => this.connection.write(Buffer.concat([prefix, payload]), written))
    if (await unlessAborted(error, this.signal)) throw this.lost
  }

  /** The next frame that is no ping. */
  async read(): Promise<Frame> {
    for (;;) {
      const prefix = await this.#take(PREFIX_BYTES)
      const [type, length] = [TYPES[prefix[0]!], prefix.readUInt32BE(1)]
      if (length > PAYLOAD_BYTES_MAX) throw this.lost
      const payload = await this.#take(length)
      if (type !== 'ping') return { type, payload }
    }
  }

  async #take(bytes: number): Promise<Buffer> {
    const parts = [this.#buffered]
    for (let length = this.#buffered.length; length < bytes; length += parts.at(-1)!.length) {
      this.#silentIntervals = 0
      const next = await this.#chunks.next().catch(() => null)
      this.#silentIntervals = null
      if (next === null || next.done) throw this.lost
      parts.push(next.value)
    }
    const all = parts.length === 1 ? this.#buffered : Buffer.concat(parts)
    this.#buffered = all.subarray(bytes)
    return all.subarray(0, bytes)
  }
}
