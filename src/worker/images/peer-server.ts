import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { createServer as createTlsServer, type TLSSocket, type Server as TlsServer } from 'node:tls'
import { type Clock, isKind, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { ImageShare } from '../../runtime/index.js'
import type { SwarmContext } from './manager-client.js'
import { GRANT_TTL_MS, PEER_PORT } from './options.js'
import { throttled } from './transfer-throttle.js'

const DIGEST = '(sha256:[0-9a-f]{64})'
const PATH = new RegExp(`^/${DIGEST}/${DIGEST}$`)
const RANGE = /^bytes=(\d{1,15})-(\d{1,15})$/

/** What the server needs from the exchange of images. */
export interface PeerServerModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly share: ImageShare
  /** Whether an image is being transferred to this node. */
  readonly isPulling: (image: string) => boolean
}

/**
 * Sends images to the nodes that managers have named, and only what belongs to those images. A request is `GET
 * /IMAGE/BLOB` with both digests, and may have a range for layers. The port is open while somebody may ask.
 */
export class PeerServer {
  readonly #http: Server
  /** Image and node → end of the permission, in ms of the monotonic clock. */
  readonly #grants = new Map<string, number>()
  /** Connection → node at its other end. */
  readonly #clientNodeIds = new WeakMap<object, string>()
  readonly #connections = new Set<Duplex>()
  #tls: TlsServer | null = null
  #opening: Promise<number> | null = null
  #certificate = ''
  #closeTimer: Timer | null = null

  constructor(private readonly deps: PeerServerModules) {
    this.#http = createServer((request, response) => void this.#handleRequest(request, response))
    this.#http.keepAliveTimeout = 30_000
  }

  /** Hands over the connections whose request asks for another protocol. The listener checks who may ask. */
  onUpgrade(listener: (request: IncomingMessage, connection: Duplex, callerId: string) => void): void {
    this.#http.on('upgrade', (request, connection) =>
      listener(request, connection, this.#clientNodeIds.get(connection) ?? ''),
    )
  }

  grant(image: string, nodeIds: readonly string[]): void {
    const now = this.deps.clock.monotonic()
    for (const [key, until] of this.#grants) if (until < now) this.#grants.delete(key)
    for (const id of nodeIds) this.#grants.set(`${image} ${id}`, now + GRANT_TTL_MS)
  }

  /** Serves a connection. The other node is known already, from the managers or from its certificate. */
  accept(connection: Duplex, callerId: string): void {
    this.#clientNodeIds.set(connection, callerId)
    this.#connections.add(connection)
    connection.once('close', () => this.#connections.delete(connection))
    connection.on('error', () => {})
    this.#http.emit('connection', connection)
  }

  /** The port to which other nodes can connect directly; 0 if another program has it. */
  async listen(swarm: SwarmContext): Promise<number> {
    this.#closeTimer?.cancel()
    // Closing the port does not end running transfers.
    this.#closeTimer = this.deps.clock.after(GRANT_TTL_MS, () => this.#closeListener())
    const { key, cert, ca } = swarm.identity
    if (this.#tls && this.#certificate !== cert) this.#tls.setSecureContext({ key, cert, ca, minVersion: 'TLSv1.3' })
    this.#certificate = cert
    this.#opening ??= this.#open(swarm)
    return this.#opening
  }

  #open({ identity: { key, cert, ca }, listenHost }: SwarmContext): Promise<number> {
    const server = createTlsServer(
      { key, cert, ca, minVersion: 'TLSv1.3', requestCert: true, rejectUnauthorized: true },
      (socket: TLSSocket) => {
        this.accept(socket, String(socket.getPeerCertificate().subject?.CN ?? ''))
      },
    )
    server.on('tlsClientError', () => {})
    return new Promise((resolve) => {
      server.once('error', (e) => {
        this.deps.logger.warn('failed to listen for image requests, using tunnels through managers', {
          port: PEER_PORT,
          error: e.message,
        })
        resolve(0)
      })
      server.listen(PEER_PORT, listenHost, () => {
        this.#tls = server
        server.unref()
        resolve((server.address() as AddressInfo).port)
      })
    })
  }

  #closeListener(): void {
    this.#closeTimer?.cancel()
    this.#tls?.close()
    this.#tls = null
    this.#opening = null
  }

  close(): void {
    this.#closeListener()
    for (const connection of this.#connections) connection.destroy()
  }

  async #handleRequest(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const refuse = (status: number): void => void response.writeHead(status, { 'content-length': '0' }).end()
    const [, image, blob] = PATH.exec(request.url ?? '') ?? []
    if (request.method !== 'GET' || !image || !blob) return refuse(400)
    const key = `${image} ${this.#clientNodeIds.get(request.socket) ?? ''}`
    if ((this.#grants.get(key) ?? 0) < this.deps.clock.monotonic()) return refuse(403)
    this.#grants.set(key, this.deps.clock.monotonic() + GRANT_TTL_MS)
    const gone = new AbortController()
    response.on('close', () => gone.abort())
    const isPulling = (): boolean => this.deps.isPulling(image)
    try {
      if (!(await this.deps.share.hasDocument(image, isPulling, gone.signal))) return refuse(404)
      if (!(await this.deps.share.isPartOf(image, blob))) return refuse(404)
      if (request.headers.range === undefined) {
        if (!(await this.deps.share.hasDocument(blob, isPulling, gone.signal))) return refuse(404)
        const data = await this.deps.share.document(blob)
        response.writeHead(200, { 'content-length': data.length }).end(data)
        return
      }
      const [, from, last] = RANGE.exec(request.headers.range) ?? []
      if (from === undefined || Number(last) < Number(from)) return refuse(416)
      const range = { from: Number(from), to: Number(last) + 1 }
      const bytes = this.deps.share.read(blob, range, isPulling, gone.signal)
      const first = await bytes.next()
      response.writeHead(206, { 'content-length': range.to - range.from })
      if (!first.done) response.write(first.value)
      await pipeline(Readable.from(throttled(bytes, this.deps.clock), { objectMode: false }), response)
    } catch (e) {
      if (response.headersSent) response.destroy()
      else refuse(isKind(e, 'notFound') ? 404 : 500)
      if (!gone.signal.aborted) this.deps.logger.info('failed to send image', { image, blob, error: String(e) })
    }
  }
}
