// The framing of moves, standbys, barriers, backups, logs and `service run` (docs/internals/frames.md).
import { addAbortListener, once } from 'node:events'
import type { Duplex } from 'node:stream'
import type { Clock, Timer } from './clock.js'
import { invalid, type ShoalError, unavailable } from './errors.js'
import { FRAME_FORMAT, FrameType } from './frame-formats.js'

export { FrameType }

/** The settings of one side of a stream. */
interface Side {
  /** How long the stream may be silent, in ms. Nodes of the previous release rely on these values. */
  readonly timeoutMs: number
  /** The limit for a received payload. */
  readonly bytesMax: number
  /** Set if heartbeats go in one direction: this side only sends them, only expects them, or reads them to pass them on. */
  readonly heartbeats?: 'send' | 'expect' | 'relay'
}

const MIB = 2 ** 20
const SIDES = {
  source: { timeoutMs: 15_000, bytesMax: 4 * MIB },
  target: { timeoutMs: 15_000, bytesMax: 4 * MIB },
  home: { timeoutMs: 15_000, bytesMax: 4 * MIB },
  standby: { timeoutMs: 15_000, bytesMax: 4 * MIB },
  barriers: { timeoutMs: 6_000, bytesMax: 4096 },
  backupManager: { timeoutMs: 30_000, bytesMax: 64 * MIB, heartbeats: 'expect' },
  backupNode: { timeoutMs: 30_000, bytesMax: 2048 * MIB, heartbeats: 'send' },
  logManager: { timeoutMs: 180_000, bytesMax: 32 * MIB },
  logNode: { timeoutMs: 180_000, bytesMax: 16 * MIB },
  runClient: { timeoutMs: 60_000, bytesMax: MIB, heartbeats: 'send' },
  runManager: { timeoutMs: 60_000, bytesMax: MIB, heartbeats: 'relay' },
  runNode: { timeoutMs: 60_000, bytesMax: MIB, heartbeats: 'expect' },
} satisfies Record<string, Side>

const HEARTBEATS_PER_TIMEOUT = 6
/** The largest write, since gRPC limits the size of a tunnel's messages. */
const WRITE_BYTES_MAX = 256 * 1024

export interface Frame {
  readonly type: number
  readonly payload: Buffer
}

export interface FrameStreamOptions {
  readonly clock: Clock
  /** This process's part in the stream. */
  readonly side: keyof typeof SIDES
  /** The other side, for messages: "the target". */
  readonly peer?: string
  /** Closes the connection. */
  readonly signal?: AbortSignal
}

export const connectionLost = (peer: string): ShoalError =>
  unavailable('connectionLost', `lost the connection to ${peer}`)

/**
 * Sends and receives frames on a connection. Only an end frame ends a stream: a read fails if the connection closes, or
 * is silent for the timeout. A side sends a heartbeat every sixth of the timeout, until it has sent its end frame.
 */
export class FrameStream {
  readonly #closed = new AbortController()
  readonly #side: Side
  readonly #chunks: AsyncIterator<Buffer>
  readonly #heartbeats: Timer | null
  readonly #abortListener: Disposable | undefined
  #buffered: Buffer = Buffer.alloc(0)

  constructor(
    private readonly connection: Duplex & { setNoDelay?(): void },
    readonly options: FrameStreamOptions,
  ) {
    const { clock, side, signal } = options
    this.#side = SIDES[side]
    const { timeoutMs, heartbeats = 'send' } = this.#side
    const close = (): void => this.close()
    const sendHeartbeat = (): void => this.send(FrameType.heartbeat)
    this.#chunks = connection[Symbol.asyncIterator]()
    this.#heartbeats = heartbeats === 'send' ? clock.every(timeoutMs / HEARTBEATS_PER_TIMEOUT, sendHeartbeat) : null
    this.#abortListener = signal && addAbortListener(signal, close)
    connection.on('error', close).on('close', close).setNoDelay?.()
    if (connection.destroyed || signal?.aborted) close()
  }

  /** Aborts when the connection has closed, with the error `connectionLost`. */
  get signal(): AbortSignal {
    return this.#closed.signal
  }

  close(): void {
    this.#heartbeats?.cancel()
    this.#abortListener?.[Symbol.dispose]()
    this.#closed.abort(connectionLost(this.options.peer ?? 'the peer'))
    this.connection.destroy()
  }

  /** Queues a frame. On a closed connection it does nothing. */
  send(type: number, content: Uint8Array | string = ''): void {
    if (type === FrameType.end) this.#heartbeats?.cancel()
    if (!this.connection.writable) return
    const bytes = FRAME_FORMAT.encode(type, typeof content === 'string' ? Buffer.from(content) : content)
    for (let at = 0; at < bytes.length; at += WRITE_BYTES_MAX)
      this.connection.write(bytes.subarray(at, at + WRITE_BYTES_MAX))
  }

  /** Sends a frame, and resolves when there is room for more. @throws unavailable `connectionLost` */
  async write(type: number, content?: Uint8Array | string): Promise<void> {
    const { connection, signal } = this
    this.send(type, content)
    // Any failure aborts the signal.
    if (connection.writableNeedDrain) await once(connection, 'drain', { signal }).catch(() => {})
    signal.throwIfAborted()
  }

  /** Sends the last end frame of a connection, and waits until the other side closes it. Closing first could discard the frame. */
  async finish(content?: Uint8Array): Promise<void> {
    this.send(FrameType.end, content)
    await this.read().catch(() => {})
    this.close()
  }

  /** Returns the next frame. Only a relay gets heartbeats. @throws unavailable `connectionLost`; invalid `frameTooLarge` */
  async read(): Promise<Frame> {
    const { heartbeats, bytesMax } = this.#side
    for (;;) {
      let header = FRAME_FORMAT.decodeHeader(this.#buffered)
      while (header === null) header = FRAME_FORMAT.decodeHeader(await this.#fill(this.#buffered.length + 1))
      const { type, headerBytes, payloadBytes } = header
      if (payloadBytes > bytesMax) {
        this.close()
        throw invalid('frameTooLarge', `a frame has ${payloadBytes} bytes, and the limit is ${bytesMax}`)
      }
      const end = headerBytes + payloadBytes
      const bytes = await this.#fill(end)
      this.#buffered = bytes.subarray(end)
      if (type !== FrameType.heartbeat || heartbeats === 'relay')
        return { type, payload: bytes.subarray(headerBytes, end) }
    }
  }

  /** Yields the frames before the other side's end frame. @throws as `read` */
  async *untilEnd(): AsyncGenerator<Frame> {
    for (let frame = await this.read(); frame.type !== FrameType.end; frame = await this.read()) yield frame
  }

  /** Receives until the buffer has at least `bytes`, and returns it. */
  async #fill(bytes: number): Promise<Buffer> {
    const parts = [this.#buffered]
    for (let length = this.#buffered.length; length < bytes; length += parts.at(-1)!.length)
      parts.push(await this.#nextChunk())
    if (parts.length > 1) this.#buffered = Buffer.concat(parts)
    return this.#buffered
  }

  /** Silence counts only here, and in intervals, so that a slow reader or a pause of this process is not blamed on the peer. */
  async #nextChunk(): Promise<Buffer> {
    const { timeoutMs, heartbeats = 'expect' } = this.#side
    let missed = 0
    const onInterval = (): void => {
      if (++missed >= HEARTBEATS_PER_TIMEOUT) this.close()
    }
    const isTimed = heartbeats === 'expect'
    const timer = isTimed ? this.options.clock.every(timeoutMs / HEARTBEATS_PER_TIMEOUT, onInterval) : null
    const next = await this.#chunks.next().catch(() => null)
    timer?.cancel()
    if (next && !next.done) return next.value
    this.close()
    throw this.signal.reason
  }
}
