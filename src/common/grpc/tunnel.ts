import { Duplex } from 'node:stream'
import type * as grpc from '@grpc/grpc-js'
import { type Method, Reach, ReachFrame } from '#proto'
import { ShoalError } from '../errors.js'
import { openBidi, withConnectDeadline } from './rpc.js'
import { fromServiceError, toServiceError } from './service-error.js'

/** One end of a stream of frames (proto/reach.proto). */
export type TunnelCall = (
  | grpc.ServerDuplexStream<ReachFrame, ReachFrame>
  | grpc.ClientDuplexStream<ReachFrame, ReachFrame>
) & { cancel?(): void }

/** The limit for a frame that combines several writes. */
const COMBINED_BYTES_MAX = 1024 * 1024

const broken = (): ShoalError =>
  new ShoalError('unavailable', 'tunnelBroken', 'the tunnel to the other node was closed unexpectedly')

/**
 * A connection inside a gRPC stream. As with a socket, each direction ends separately, and a broken connection differs
 * from one that has ended. Node's HTTP client and server can use it as a socket.
 */
export class Tunnel extends Duplex {
  /** Whether the other side has sent everything. */
  #receivedEof = false
  /** Whether nothing more is read here. */
  #isClosed = false
  /** Whether the other side reads nothing more. */
  #isPeerClosed = false
  readonly #isClient: boolean

  constructor(private readonly call: TunnelCall) {
    super({ allowHalfOpen: true })
    this.#isClient = typeof call.cancel === 'function'
    // Users listen for the events that they need. An error without a listener must not end the process.
    this.on('error', () => {})
    call.on('data', (frame: ReachFrame) => this.#onFrame(frame))
    call.on('error', (e: Error) => this.destroy(this.#receivedEof ? undefined : fromServiceError(e)))
    call.on('cancelled', () => this.destroy(this.#receivedEof ? undefined : broken()))
    call.on('end', () => {
      if (!this.#receivedEof) this.destroy(broken())
    })
    call.resume()
  }

  #onFrame(frame: ReachFrame): void {
    if (this.destroyed || this.#receivedEof) return
    if (frame.data.length > 0 && !this.push(frame.data)) this.call.pause()
    if (!frame.end) return
    this.#receivedEof = true
    this.#isPeerClosed = frame.closed
    this.push(null)
    this.call.resume()
    // Wait until everything was read, because a write that comes too late destroys the stream.
    if (frame.closed) this.once('end', () => this.end())
  }

  override _read(): void {
    this.call.resume()
  }

  override _write(chunk: Uint8Array, _encoding: string, done: (e?: Error | null) => void): void {
    if (this.#send(ReachFrame.create({ data: chunk }))) done()
    else this.call.once('drain', () => done())
  }

  /** Combines pending writes, such as the header, data and end of an HTTP chunk, since each frame has a fixed cost. */
  override _writev(writes: { chunk: Uint8Array }[], done: (e?: Error | null) => void): void {
    let rest = Buffer.concat(writes.map(({ chunk }) => chunk))
    for (; rest.length > COMBINED_BYTES_MAX; rest = rest.subarray(COMBINED_BYTES_MAX))
      this.#send(ReachFrame.create({ data: rest.subarray(0, COMBINED_BYTES_MAX) }))
    this._write(rest, '', done)
  }

  override _final(done: (e?: Error | null) => void): void {
    this.#send(ReachFrame.create({ end: true, closed: this.#isClosed }))
    done()
  }

  override _destroy(error: Error | null, done: (e?: Error | null) => void): void {
    const isGraceful = error === null && this.#receivedEof && this.writableFinished
    if (isGraceful) this.call.end()
    else if (this.#isClient) this.call.cancel?.()
    else this.call.emit('error', toServiceError(error ?? broken()))
    done(error)
  }

  #send(frame: ReachFrame): boolean {
    return (this.call as grpc.ClientDuplexStream<ReachFrame, ReachFrame>).write(frame)
  }

  /** As for a socket: what was written is still sent, and nothing more is read. */
  destroySoon(): void {
    if (this.destroyed || this.writableEnded) return
    this.#isClosed = true
    this.end()
    this.resume()
  }

  /**
   * Joins two tunnels. Each direction ends by itself; if one side breaks off, so does the other. A side that closes is no
   * failure: the other still delivers what it has, however slowly that is read.
   */
  join(other: Tunnel): void {
    for (const [from, to] of [
      [this, other],
      [other, this],
    ] as const) {
      from.pipe(to, { end: false })
      from.once('end', () => (from.#isPeerClosed ? to.destroySoon() : to.end()))
      const onClose = (): unknown => (from.readableEnded && from.writableFinished ? to.resume() : to.destroy(broken()))
      if (from.destroyed) onClose()
      else from.once('close', onClose)
    }
  }

  setNoDelay(): this {
    return this
  }
  setKeepAlive(): this {
    return this
  }
  setTimeout(): this {
    return this
  }
  ref(): this {
    return this
  }
  unref(): this {
    return this
  }
}

/** Begins a tunnel. `first` names its target, or answers the other side. */
export function beginTunnel(
  client: grpc.Client,
  method: Method<ReachFrame, ReachFrame>,
  first: Partial<ReachFrame>,
): Tunnel {
  const call = withConnectDeadline(client, openBidi<ReachFrame, ReachFrame>(client, method))
  call.write(ReachFrame.create(first))
  return new Tunnel(call)
}

/** Opens a tunnel with Reach.Open. Resolves when the node has answered. */
export function openTunnel(client: grpc.Client, first: Partial<ReachFrame>): Promise<Tunnel> {
  const call = withConnectDeadline(client, openBidi<ReachFrame, ReachFrame>(client, Reach.Open))
  call.write(ReachFrame.create(first))
  call.on('error', () => {})
  return new Promise((resolve, reject) => {
    const failed = (e: Error): void => reject(fromServiceError(e))
    call.once('error', failed)
    call.once('data', () => {
      call.pause()
      call.off('error', failed)
      resolve(new Tunnel(call))
    })
  })
}
