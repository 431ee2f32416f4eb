import { once } from 'node:events'
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  constants,
  type IncomingHttpHeaders,
} from 'node:http2'
import type { Duplex } from 'node:stream'
import { type Method, RpcStatus } from '#proto/buildkit'
import { invalid, ShoalError, unavailable } from '../../common/errors.js'
import { kindOfStatus } from '../../common/grpc/status.js'
import { withHttp2Alpn } from './alpn.js'
import { type CallMetadata, type DuplexCall, receivedOn, sendOn } from './duplex-call.js'

/** The most metadata that clients take. With more, the call fails on their side without a message. */
const METADATA_BYTES_MAX = 1024 * 1024
/** Each header counts for this much more than its text (RFC 7540 §6.5.2). */
const METADATA_ENTRY_BYTES = 32
/** The HTTP/2 flow-control windows: for a call, and for the connection. */
const CALL_WINDOW_BYTES = 2 * 1024 * 1024
const CONNECTION_WINDOW_BYTES = 8 * 1024 * 1024

/**
 * Calls the services of a client over a connection that the client opened: gRPC with the roles of HTTP/2 reversed. (The
 * client of grpc-js cannot do this, as it opens its connections itself.)
 */
export class ClientConnection {
  readonly #session: ClientHttp2Session
  /** Resolves when the client has disconnected, or `close` was called. */
  readonly closed: Promise<void>

  /** Everything written to the socket before must have been sent. */
  constructor(socket: Duplex) {
    this.#session = connect('http://localhost', {
      createConnection: () => withHttp2Alpn(socket),
      maxSendHeaderBlockLength: METADATA_BYTES_MAX + 64 * 1024,
      maxSessionMemory: 64,
      settings: { enablePush: false, initialWindowSize: CALL_WINDOW_BYTES },
    })
    // `closed` and each call report that the client died.
    this.#session.on('error', () => {})
    this.#session.once('connect', () => {
      // The event also comes after an early `close`.
      if (!this.isClosed) this.#session.setLocalWindowSize(CONNECTION_WINDOW_BYTES)
    })
    this.closed = new Promise((resolve) => this.#session.once('close', resolve))
    socket.once('close', () => this.#session.destroy())
  }

  get isClosed(): boolean {
    return this.#session.closed || this.#session.destroyed
  }

  close(): void {
    this.#session.destroy()
  }

  /** Begins a call. @throws unavailable `clientGone`, invalid `metadataTooLarge` */
  open<Q, S>(method: Method<Q, S>, metadata: CallMetadata, signal: AbortSignal): ClientCall<Q, S> {
    signal.throwIfAborted()
    if (this.isClosed) throw clientGone()
    const bytes = Object.entries(metadata)
      .flatMap(([name, value]) => [value].flat().map((v) => name.length + v.length + METADATA_ENTRY_BYTES))
      .reduce((a, b) => a + b, 0)
    if (bytes > METADATA_BYTES_MAX)
      throw invalid(
        'metadataTooLarge',
        `the patterns of .dockerignore and the paths of COPY come to ${bytes} bytes, and the client takes ${METADATA_BYTES_MAX} at most: use fewer, with wildcards`,
      )
    const stream = this.#session.request({
      ':method': 'POST',
      ':path': method.path,
      'content-type': 'application/grpc',
      te: 'trailers',
      'user-agent': 'shoal',
      ...(metadata as Record<string, string | string[]>),
    })
    return new ClientCall(method, stream, signal)
  }

  /** Makes a unary call. */
  async ask<Q, S>(
    method: Method<Q, S>,
    request: Partial<Q>,
    signal: AbortSignal,
    metadata: CallMetadata = {},
  ): Promise<S> {
    const call = this.open(method, metadata, signal)
    await call.send(method.request.create(request))
    call.end()
    let response: S | undefined
    for await (const messages of call) response ??= messages[0]
    if (response === undefined) throw unavailable('badAnswer', `the client sent no response to ${method.path}`)
    return response
  }
}

const clientGone = (): ShoalError => unavailable('clientGone', 'the build client disconnected')

/** A call that this side made. */
export class ClientCall<Q, S> implements DuplexCall<Q, S> {
  #status: IncomingHttpHeaders | null = null
  #isEnded = false
  readonly #stop: () => void

  constructor(
    private readonly method: Method<Q, S>,
    private readonly stream: ClientHttp2Stream,
    private readonly signal: AbortSignal,
  ) {
    const note = (headers: IncomingHttpHeaders): void => {
      if (headers['grpc-status'] !== undefined) this.#status = headers
    }
    // A call without messages has its status in the first headers.
    stream.on('response', note).on('trailers', note)
    stream.on('error', () => {})
    this.#stop = () => this.cancel()
    signal.addEventListener('abort', this.#stop, { once: true })
    stream.once('close', () => signal.removeEventListener('abort', this.#stop))
  }

  async send(message: Q): Promise<void> {
    if (this.stream.destroyed || this.#isEnded) return
    await sendOn(this.stream, this.method.request, message)
  }

  end(): void {
    this.#isEnded = true
    this.stream.end()
  }

  cancel(): void {
    this.stream.close(constants.NGHTTP2_CANCEL)
  }

  /**
   * The client's messages. Iterating ends after the last one, or throws what the client's status says, `clientGone` if
   * there is none, or the signal's reason. A reader that stops early cancels the call.
   */
  async *[Symbol.asyncIterator](): AsyncGenerator<readonly S[], void, undefined> {
    const { stream } = this
    let isComplete = false
    try {
      yield* receivedOn(stream, this.method.response)
      isComplete = true
    } catch (caught) {
      this.signal.throwIfAborted()
      if (!stream.destroyed) throw caught
    } finally {
      if (!isComplete) this.cancel()
    }
    if (!stream.closed && !this.#status) await once(stream, 'close').catch(() => {})
    this.signal.throwIfAborted()
    const status = this.#status
    if (!status) throw clientGone()
    if (status['grpc-status'] !== '0') throw statusError(this.method.path, status)
    this.end()
  }
}

/**
 * The error for a call's status. Its field `details` has what the other side sent beside the message, and `exitCode`
 * the status of a command that failed, if it was sent.
 */
function statusError(path: string, status: IncomingHttpHeaders): ShoalError {
  const encoded = String(status['grpc-message'] ?? '')
  let message = encoded
  try {
    message = decodeURIComponent(encoded)
  } catch {
    // The message was not escaped, and is taken as it is.
  }
  const code = Number(status['grpc-status'])
  const binary = status['grpc-status-details-bin']
  const details = binary === undefined ? [] : RpcStatus.decode(Buffer.from(String(binary), 'base64')).details
  return new ShoalError(kindOfStatus(code), `grpc${code}`, message || `the other side refused ${path}`, {
    details,
    ...(status['shoal-exit-code'] ? { exitCode: Number(status['shoal-exit-code']) } : {}),
  })
}
