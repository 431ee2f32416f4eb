import type { Socket } from 'node:net'
import type { Clock, Timer } from '../clock.js'

/** How many handshakes begin in one iteration of the event loop. Each costs some milliseconds of CPU time. */
export const HANDSHAKES_MAX = 2
/**
 * How many handshakes may be unfinished. The client's second message costs as much as its first, and those of hundreds
 * of slow clients would arrive in one iteration. So the rate of handshakes is the one at which they are finished.
 */
export const UNFINISHED_MAX = 32
/** A handshake counts as unfinished for at most this time, in ms, so that silent clients hold up no others. */
export const UNFINISHED_MS = 500
/** While the server is busy, the pause after each handshake that it begins, in ms. */
export const BUSY_PAUSE_MS = 100
/** A connection that has waited this long, in ms, shows a backlog. */
export const BACKLOG_MS = 1_000
/** How much a waiting client may send. A TLS client sends one hello of a few kilobytes, and waits for the answer. */
export const HELLO_BYTES_MAX = 64 * 1024

export interface HandshakeQueueOptions {
  readonly clock: Clock
  /** After this time in the queue, in ms, a connection is closed. */
  readonly waitMaxMs: number
  /** Begins the handshake. The socket is paused, and nothing is missing from its input. */
  readonly start: (socket: Socket) => void
  /** Whether the server is behind with work that new clients would have to wait for. */
  readonly isBusy?: (() => boolean) | undefined
}

const clientOf = (socket: Socket): string => `${socket.remoteAddress} ${socket.remotePort}`

/**
 * Holds accepted connections until their TLS handshake begins. When more nodes connect than the server can serve before
 * their timeouts, a first-in, first-out queue would serve only clients that have given up. So clients that leave are
 * dropped without a handshake, and the newest goes first, since it has the most time left.
 */
export class HandshakeQueue {
  /** The oldest first. `begin` takes its connection out of the queue and starts the handshake. */
  readonly #waiting: { readonly begin: () => void; readonly sinceMs: number }[] = []
  /** By the client's address and port. */
  readonly #unfinished = new Map<string, Timer>()
  #isScheduled = false
  #isPaused = false

  constructor(private readonly options: HandshakeQueueOptions) {}

  add(socket: Socket): void {
    const { clock, waitMaxMs, start, isBusy } = this.options
    const received: Buffer[] = []
    const close = (): void => {
      remove()
      socket.destroy()
    }
    // Only reading shows that the client has left.
    const onData = (chunk: Buffer): void => {
      received.push(chunk)
      if (socket.bytesRead > HELLO_BYTES_MAX) close()
    }
    const timeout = clock.after(waitMaxMs, close)
    const remove = (): void => {
      timeout.cancel()
      socket.pause().off('data', onData).off('end', close).off('close', close)
      this.#waiting.splice(this.#waiting.indexOf(entry), 1)
    }
    const begin = (): void => {
      remove()
      if (socket.destroyed) return
      if (received.length > 0) socket.unshift(Buffer.concat(received))
      const client = clientOf(socket)
      this.#finish(client)
      this.#unfinished.set(
        client,
        clock.after(UNFINISHED_MS, () => this.#finish(client)),
      )
      if (isBusy?.()) this.#pause()
      start(socket)
    }
    socket.on('error', () => {}) // 'close' follows
    socket.on('data', onData).on('end', close).on('close', close)
    const entry = { begin, sinceMs: clock.monotonic() }
    this.#waiting.push(entry)
    this.#schedule()
  }

  /** Whether more clients connect than the server admits. */
  get hasBacklog(): boolean {
    const oldest = this.#waiting[0]
    return oldest !== undefined && this.options.clock.monotonic() - oldest.sinceMs >= BACKLOG_MS
  }

  /** To be called with the TLS socket when its handshake has succeeded. */
  finished(socket: Socket): void {
    this.#finish(clientOf(socket))
  }

  #finish(client: string): void {
    this.#unfinished.get(client)?.cancel()
    this.#unfinished.delete(client)
    this.#schedule()
  }

  #pause(): void {
    this.#isPaused = true
    this.options.clock.after(BUSY_PAUSE_MS, () => {
      this.#isPaused = false
      this.#schedule()
    })
  }

  get #mayBegin(): boolean {
    return this.#waiting.length > 0 && !this.#isPaused && this.#unfinished.size < UNFINISHED_MAX
  }

  #schedule(): void {
    if (this.#isScheduled || !this.#mayBegin) return
    this.#isScheduled = true
    setImmediate(() => {
      this.#isScheduled = false
      for (let i = 0; i < HANDSHAKES_MAX && this.#mayBegin; i++) this.#waiting.at(-1)!.begin()
      this.#schedule()
    })
  }
}
