import { once } from 'node:events'
import { type Duplex, PassThrough, type Readable, type Writable } from 'node:stream'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { createWebSocketStream, WebSocket, WebSocketServer } from 'ws'
import { FRAME_FORMAT } from '../common/frame-formats.js'
import { invalid } from '../common/index.js'
import { atLeast } from '../common/version-order.js'
import type { Attachment, OutputChunk } from '../engine/index.js'
import type { ApiModules } from './contract.js'

/** Docker's frame: stream number, three zeros, big-endian length, then the bytes. */
export const frame = ({ stream, data }: OutputChunk): Buffer => FRAME_FORMAT.encode(stream === 'stdout' ? 1 : 2, data)

/** The media type of streams in which each piece says whether it is stdout or stderr. */
export const MULTIPLEXED = 'application/vnd.docker.multiplexed-stream'
/** The media type of streams of a terminal. */
export const RAW = 'application/vnd.docker.raw-stream'

/** From API 1.42 on framed streams have a content type of their own. */
export const streamType = (apiVersion: string, tty: boolean): string =>
  !tty && atLeast(apiVersion, '1.42') ? MULTIPLEXED : RAW

export { atLeast }

/** By request: its signal, and the function that aborts it. */
const requestSignals = new WeakMap<object, { readonly signal: AbortSignal; readonly abort: () => void }>()

/** Aborts when the client hangs up, or the response has been sent. */
export function clientGone(request: FastifyRequest): AbortSignal {
  const known = requestSignals.get(request.raw)
  if (known) return known.signal
  const controller = new AbortController()
  const { socket } = request.raw
  const abort = (): void => {
    socket.off('close', abort)
    controller.abort()
  }
  requestSignals.set(request.raw, { signal: controller.signal, abort })
  if (socket.destroyed) controller.abort()
  else socket.once('close', abort)
  return controller.signal
}

/** Aborts the signal of a request that has been answered. A connection that is kept alive would collect its listeners. */
export const releaseRequest = (request: FastifyRequest): void => requestSignals.get(request.raw)?.abort()

/** Writes to a stream no faster than it is read. Resolves to false if the reader is gone. */
export async function writeChunk(to: Writable, data: Uint8Array | string): Promise<boolean> {
  if (to.destroyed || to.writableEnded) return false
  if (to.write(data)) return true
  // The abort removes the other event's listeners, which would pile up in a long stream.
  const waiting = new AbortController()
  await Promise.race(['drain', 'close'].map((event) => once(to, event, { signal: waiting.signal }))).catch(() => {})
  waiting.abort()
  return !to.destroyed
}

/** Resolves when everything written so far was read, or when the reader is gone. */
export async function drained(to: Writable): Promise<void> {
  if (to.writableNeedDrain && !to.destroyed) await Promise.race([once(to, 'drain'), once(to, 'close')]).catch(() => {})
}

const COALESCE_BYTES = 64 * 1024

/** Coalesces the small chunks of one event loop iteration into one write. */
export class WriteCoalescer {
  #pieces: Uint8Array[] = []
  #bytes = 0

  constructor(private readonly to: Writable) {}

  /** Resolves to false if the reader is gone. */
  async write(piece: Uint8Array): Promise<boolean> {
    if (this.#pieces.length === 0) setImmediate(() => void this.#flush())
    this.#pieces.push(piece)
    this.#bytes += piece.length
    if (this.#bytes < COALESCE_BYTES) return !this.to.destroyed
    return this.#flush()
  }

  end(): void {
    void this.#flush()
    this.to.end()
  }

  #flush(): Promise<boolean> {
    if (this.#pieces.length === 0) return Promise.resolve(!this.to.destroyed)
    const all = Buffer.concat(this.#pieces, this.#bytes)
    this.#pieces = []
    this.#bytes = 0
    return writeChunk(this.to, all)
  }
}

/** Begins an answer that is a stream, and sends the headers at once. Fastify does not touch it any more. */
export function startStream(request: FastifyRequest, reply: FastifyReply, contentType: string): Writable {
  reply.hijack()
  const res = reply.raw
  for (const [k, v] of Object.entries(reply.getHeaders())) if (v !== undefined) res.setHeader(k, v as string)
  res.writeHead(200, { 'Content-Type': contentType })
  res.flushHeaders()
  request.raw.socket.setNoDelay(true)
  return res
}

/**
 * The request's body for a reader that may stop half-way. The connection continues, and the rest of the body is read
 * from it later.
 */
export function bodyOf(request: FastifyRequest): Readable {
  const body = new PassThrough()
  // A client may go away before anybody reads. Whoever reads later gets the error.
  body.on('error', () => {})
  request.raw.once('error', (e) => body.destroy(e)).pipe(body)
  return body
}

/**
 * Takes the connection over for raw bytes in both directions, with 101 when the client asked for an upgrade. The socket is
 * paused until `pump` joins it with a container's streams.
 */
export function hijack(request: FastifyRequest, reply: FastifyReply, contentType: string): Duplex {
  reply.hijack()
  const raw = request.raw as typeof request.raw & { isUpgraded?: boolean }
  const socket = raw.socket
  reply.raw.detachSocket(socket)
  socket.setNoDelay(true)
  // Node.js gives up the socket only for an upgrade. Otherwise its parser would take what follows for the next request.
  if (!raw.isUpgraded) {
    for (const event of ['data', 'end', 'drain', 'error']) socket.removeAllListeners(event)
    // Any listener makes the parser release the socket's handle, which has to happen before the pause.
    const none = (): void => {}
    socket.on('data', none).off('data', none)
  }
  // From here on nobody else listens for errors. A client that is gone already must not end the daemon.
  socket.on('error', () => socket.destroy())
  const extra = Object.entries(reply.getHeaders())
    .map(([k, v]) => `${k}: ${String(v)}\r\n`)
    .join('')
  socket.write(
    // Without "Connection: Upgrade", Node.js does not see an upgrade. dockerd looks only at "Upgrade".
    raw.headers.upgrade !== undefined
      ? `HTTP/1.1 101 UPGRADED\r\nContent-Type: ${contentType}\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n${extra}\r\n`
      : `HTTP/1.1 200 OK\r\nContent-Type: ${contentType}\r\n${extra}\r\n`,
  )
  // Nobody reads yet. The client's input waits in the socket until `pump`.
  socket.pause()
  return socket
}

/**
 * Passes the connection to another protocol that the client has asked for. Resolves when the response was sent, since
 * Node.js crashes if HTTP/2 takes over a TLS socket with writes pending. @throws invalid `badUpgrade`
 */
export async function switchTo(protocol: string, request: FastifyRequest, reply: FastifyReply): Promise<Duplex> {
  const raw = request.raw as typeof request.raw & { isUpgraded?: boolean }
  if (!raw.isUpgraded || raw.headers.upgrade?.toLowerCase() !== protocol)
    throw invalid(
      'badUpgrade',
      `${request.url} speaks ${protocol}: ask for it with "Connection: Upgrade" and "Upgrade: ${protocol}"`,
    )
  reply.hijack()
  const { socket } = raw
  reply.raw.detachSocket(socket)
  socket.setNoDelay(true)
  socket.setKeepAlive(true, KEEP_ALIVE_MS)
  await new Promise<void>((resolve, reject) => {
    socket.once('close', () => reject(new Error('the client has gone')))
    socket.write(`HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${protocol}\r\n\r\n`, (error) =>
      error ? reject(error) : resolve(),
    )
  })
  // HTTP/2 has no half of a connection. Node.js leaves this side open when a client dies, and would notice that only
  // when something is sent, which never happens while the client's answer is waited for.
  if (socket.readableEnded) socket.destroy()
  else socket.once('end', () => socket.destroy())
  return socket
}

/** Takes the connection over as a websocket. Throws invalid `badWebSocket` when the client asked for something else. */
export function acceptWebSocket(request: FastifyRequest, reply: FastifyReply): Duplex {
  const { headers } = request.raw
  const raw = request.raw as typeof request.raw & { isUpgraded?: boolean }
  if (!raw.isUpgraded || headers.upgrade?.toLowerCase() !== 'websocket')
    throw invalid('badWebSocket', 'this is a websocket: ask for it with "Connection: Upgrade" and "Upgrade: websocket"')
  if (headers['sec-websocket-version'] !== '13')
    throw invalid(
      'badWebSocket',
      `websocket version "${headers['sec-websocket-version'] ?? ''}" is not spoken here; use 13`,
    )
  if (Buffer.from(headers['sec-websocket-key'] ?? '', 'base64').length !== 16)
    throw invalid('badWebSocket', 'Sec-WebSocket-Key must be 16 bytes in base64')
  reply.hijack()
  const { socket } = raw
  reply.raw.detachSocket(socket)
  let stream: Duplex | undefined
  webSockets.handleUpgrade(raw, socket, Buffer.alloc(0), (ws) => {
    const binary = atLeast(request.apiVersion, '1.28')
    stream = createWebSocketStream(ws)
    stream._write = (chunk: Buffer, _encoding, done) => ws.send(chunk, { binary }, () => done())
    // Deferred so that the reader first gets the remaining input and its end.
    ws.once('close', () => setImmediate(() => stream?.destroy()))
    socket.resume()
  })
  // The callback is synchronous. It is not called if the client has disconnected or ws has rejected the handshake.
  return stream ?? new PassThrough().destroy()
}

const webSockets = new WebSocketServer({
  noServer: true,
  clientTracking: false,
  maxPayload: 1024 * 1024,
  skipUTF8Validation: true,
  // Close frames carry status 1000 (normal closure) where ws would send none.
  WebSocket: class extends WebSocket {
    override close(code = 1000, reason?: string | Buffer): void {
      super.close(code, reason)
    }
  } as typeof WebSocket,
})

/**
 * How often the kernel checks, in ms, whether a silent client still exists. If its host was switched off, its build
 * must not continue for ever.
 */
const KEEP_ALIVE_MS = 30_000

const HEAD_WAIT_MS = 2000

/**
 * Waits until the client has read the head of the response, for two seconds at most. Docker's Python client reads the
 * head through a buffer and the rest from the bare socket: output that arrives together with the head would be lost to it.
 */
export async function waitForHeadersRead(m: Pick<ApiModules, 'clock' | 'unreadBytes'>, socket: Duplex): Promise<void> {
  const { fd = -1 } = (socket as { _handle?: { fd?: number } | null })._handle ?? {}
  const deadline = m.clock.monotonic() + HEAD_WAIT_MS
  while (fd >= 0 && !socket.destroyed && m.clock.monotonic() < deadline) {
    if (socket.writableLength === 0 && m.unreadBytes(fd) === 0) return
    await m.clock.sleep(1)
  }
}

/** Joins a hijacked connection and a container's streams until the process ends, the client detaches or hangs up. */
export async function pump(
  m: Pick<ApiModules, 'clock' | 'unreadBytes'>,
  socket: Duplex,
  attachment: Attachment,
  isFramed = !attachment.tty,
): Promise<void> {
  const stdin = attachment.stdin
  if (socket.destroyed) return attachment.close()
  socket.on('error', () => socket.destroy())
  if (stdin) {
    stdin.on('error', () => {})
    socket.on('data', (b: Buffer) => {
      if (!stdin.write(b)) {
        socket.pause()
        stdin.once('drain', () => socket.resume())
      }
    })
    // A client without input may have closed its half already. A paused socket ends all the same.
    if (socket.readableEnded) stdin.end()
    else socket.on('end', () => stdin.end())
    socket.resume()
  } else {
    socket.resume()
    socket.on('end', () => {})
  }
  socket.on('close', () => attachment.close())
  let isFirst = true
  try {
    for await (const chunk of attachment.output) {
      if (isFirst) await waitForHeadersRead(m, socket)
      isFirst = false
      if (!(await writeChunk(socket, isFramed ? frame(chunk) : chunk.data))) break
    }
  } finally {
    socket.end()
  }
  // The client closes its side after it has read everything. A half-open connection must not stay for ever.
  if (!socket.destroyed && stdin === null) socket.destroySoon?.call(socket)
}

declare module 'node:stream' {
  interface Duplex {
    destroySoon?(): void
  }
}
