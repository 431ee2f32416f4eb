import type { Socket } from 'node:net'
import type { Clock } from '../clock.js'

/** How many handshakes begin in one iteration of the event loop. Each costs some milliseconds of CPU time. */
export const HANDSHAKES_MAX = 2
/** How much a waiting client may send. A TLS client sends one hello of a few kilobytes, and waits for the answer. */
export const HELLO_BYTES_MAX = 64 * 1024

export interface HandshakeQueueOptions {
  readonly clock: Clock
  /** After this time in the queue, in ms, a connection is closed. */
  readonly waitMaxMs: number
  /** Begins the handshake. The socket is paused, and nothing is missing from its input. */
  readonly start: (socket: Socket) => void
}

/**
 * Holds accepted connections until their TLS handshake begins. When more nodes connect than the server can serve before
 * their timeouts, a first-in, first-out queue would serve only clients that have given up. So clients that leave are
 * dropped without a handshake, and the newest goes first, since it has the most time left.
 */
export class HandshakeQueue {
  /** The oldest first. Each function takes its connection out of the queue and starts the handshake. */
  readonly #waiting: (() => void)[] = []
  #isScheduled = false

  constructor(private readonly options: HandshakeQueueOptions) {}

  add(socket: Socket): void {
    const { clock, waitMaxMs, start } = this.options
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
      this.#waiting.splice(this.#waiting.indexOf(begin), 1)
    }
    const begin = (): void => {
      remove()
      if (socket.destroyed) return
      if (received.length > 0) socket.unshift(Buffer.concat(received))
      start(socket)
    }
    socket.on('error', () => {}) // 'close' follows
    socket.on('data', onData).on('end', close).on('close', close)
    this.#waiting.push(begin)
    this.#schedule()
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.length === 0) return
    this.#isScheduled = true
    setImmediate(() => {
      this.#isScheduled = false
      for (let i = 0; i < HANDSHAKES_MAX; i++) this.#waiting.at(-1)?.()
      this.#schedule()
    })
  }
}
