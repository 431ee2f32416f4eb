import { constants, type IncomingHttpHeaders, performServerHandshake, type ServerHttp2Stream } from 'node:http2'
import type { Duplex } from 'node:stream'
import type { Method } from '#proto/buildkit'
import { ShoalError } from '../../common/errors.js'
import { STATUS_OF } from '../../common/grpc/status.js'
import { withHttp2Alpn } from './alpn.js'
import { type DuplexCall, receivedOn, sendOn } from './duplex-call.js'
import { statusMessage } from './status-message.js'

/** The most bytes of headers. Patterns are sent as headers, one each. */
const HEADERS_MAX = 1024 * 1024
const HEADER_BYTES_MAX = 16 * 1024 * 1024
const CALL_WINDOW_BYTES = 2 * 1024 * 1024

/** A call that the other side made. */
export class ServedCall<Q, S> implements DuplexCall<S, Q> {
  constructor(
    private readonly stream: ServerHttp2Stream,
    private readonly method: Method<Q, S>,
  ) {}

  async send(message: S): Promise<void> {
    if (!this.stream.destroyed && !this.stream.writableEnded) await sendOn(this.stream, this.method.response, message)
  }

  end(): void {
    this.stream.end()
  }

  cancel(): void {
    this.stream.close(constants.NGHTTP2_CANCEL)
  }

  [Symbol.asyncIterator](): AsyncGenerator<readonly Q[], void> {
    return receivedOn(this.stream, this.method.request)
  }
}

/** The values of a header of a call, one for each time it was sent. */
export type Headers = (name: string) => readonly string[]

/** A call before its method is known. */
export interface IncomingCall {
  readonly headers: Headers
  /** The call with the types of the method that it is for. */
  as<Q, S>(method: Method<Q, S>): ServedCall<Q, S>
}

/** Handlers by path. When a handler throws, the caller gets the error; when it returns, the call ends. */
export type CallHandlers = ReadonlyMap<string, (call: IncomingCall) => Promise<void>>

/** A handler for a unary method. */
export const unaryHandler =
  <Q, S>(method: Method<Q, S>, answer: (request: Q) => Promise<Partial<S>> | Partial<S>) =>
  async (incoming: IncomingCall): Promise<void> => {
    const call = incoming.as(method)
    for await (const [request] of call) {
      await call.send(method.response.create(await answer(request!)))
      return
    }
  }

/**
 * Serves calls on a connection that this side opened. Call `close` when nobody needs them any more.
 *
 * (The server of grpc-js could do this, but takes longer to load than most builds take.)
 */
export function serveCalls(socket: Duplex, handlers: CallHandlers): { readonly closed: Promise<void>; close(): void } {
  const session = performServerHandshake(withHttp2Alpn(socket), {
    maxHeaderListPairs: HEADERS_MAX,
    settings: { initialWindowSize: CALL_WINDOW_BYTES, maxHeaderListSize: HEADER_BYTES_MAX, enablePush: false },
  })
  session.on('error', () => {}) // `closed` reports it
  // The raw headers are used because Node joins those with the same name.
  const take = (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, _flags: number, raw: string[]): void => {
    const path = String(headers[':path'])
    stream.on('error', () => {}) // the caller has gone
    void answer(stream, handlers.get(path), path, raw)
  }
  session.on('stream', take as (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, flags: number) => void)
  const closed = new Promise<void>((resolve) => {
    session.once('close', () => resolve())
  })
  socket.once('close', () => session.destroy())
  return { closed, close: () => session.destroy() }
}

async function answer(
  stream: ServerHttp2Stream,
  handler: ((call: IncomingCall) => Promise<void>) | undefined,
  path: string,
  raw: readonly string[],
): Promise<void> {
  let status: Record<string, string> = { 'grpc-status': '0' }
  stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true })
  stream.once('wantTrailers', () => stream.sendTrailers(status))
  try {
    if (!handler) throw new ShoalError('unimplemented', 'noMethod', `unknown method ${path}`)
    await handler({
      headers: (name) => raw.flatMap((key, i) => (i % 2 === 0 && key === name ? [raw[i + 1]!] : [])),
      as: (method) => new ServedCall(stream, method),
    })
  } catch (caught) {
    const { kind, message } = ShoalError.from(caught)
    status = { 'grpc-status': String(STATUS_OF[kind]), 'grpc-message': encodeURIComponent(statusMessage(message)) }
  }
  if (!stream.destroyed) stream.end()
}
