import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import { type WebSocket, WebSocketServer } from 'ws'
import { type Clock, systemClock } from '../../common/clock.js'
import { stringifyJson } from '../../common/exact-json.js'
import type { DashboardSession, UserView } from '../protocol.js'
import { checkOrigin, checkToken, SECURITY_HEADERS, SUBPROTOCOL, tokenOf } from './access.js'
import { runAction } from './actions.js'
import { ChangeFeed } from './change-feed.js'
import type { Dashboard, DashboardModules, DashboardOptions } from './contract.js'
import { HttpError, messageOf, statusOf, withDeadline } from './engine-calls.js'
import { readEngine } from './engine-reads.js'
import { sendLogSearch } from './log-search.js'
import { type LogSource, sendLog } from './logs.js'
import { LIMITS } from './options.js'
import { PAGE_DIR, type PageFile, readPageFiles } from './page-files.js'
import { ID_PATTERN, parseAction } from './parse-action.js'
import { runTerminal } from './terminal.js'
import { authorizeAction, authorizeRead, authorizeTerminal } from './user.js'

const ADDRESS = '127.0.0.1'
const ENGINE_PREFIX = '/api/engine'
/** How long a stop waits for the shells of terminals to end, in ms. It may take a login by ssh. */
const CLOSE_TIMEOUT_MS = 30_000

/** Connects to the engine, then listens. @throws if the engine is no manager or too old, or the port is in use */
export async function startDashboard(options: DashboardOptions, modules: DashboardModules): Promise<Dashboard> {
  const server = new DashboardServer(options, { clock: systemClock, ...modules })
  try {
    const url = await server.start()
    return { url, userName: server.userName, close: () => server.close() }
  } catch (e) {
    await server.close()
    throw e
  }
}

/** The endpoints of protocol.ts. */
class DashboardServer {
  readonly #token = randomBytes(24).toString('base64url')
  readonly #http = createServer()
  readonly #sockets = new WebSocketServer({
    noServer: true,
    maxPayload: LIMITS.messageBytes,
    handleProtocols: (offered) => offered.has(SUBPROTOCOL) && SUBPROTOCOL,
  })
  readonly #terminals = new Set<Promise<void>>()
  readonly #files: ReadonlyMap<string, PageFile>
  readonly #feed: ChangeFeed
  #port = 0
  #engineCalls = 0

  constructor(
    private readonly options: DashboardOptions,
    private readonly modules: DashboardModules & { readonly clock: Clock },
  ) {
    this.#files = readPageFiles(options.pageDir ?? PAGE_DIR)
    this.#feed = new ChangeFeed(modules)
    this.#http.on('request', (request, response) => void this.#respond(request, response))
    this.#http.on('upgrade', (request, connection, head) => this.#upgrade(request, connection, head))
  }

  get userName(): string {
    return this.#feed.user.name
  }

  /** Resolves with the link. */
  async start(): Promise<string> {
    const { port } = this.options
    await this.#feed.start()
    await once(this.#http.listen(port, ADDRESS), 'listening').catch((e: NodeJS.ErrnoException) => {
      const reason = { EADDRINUSE: 'address already in use', EACCES: 'permission denied' }[e.code ?? ''] ?? e.message
      throw new Error(`failed to listen on ${ADDRESS}:${port}: ${reason}; choose another --port, or leave it out`)
    })
    this.#port = (this.#http.address() as AddressInfo).port
    return `http://${ADDRESS}:${this.#port}/#token=${this.#token}`
  }

  async close(): Promise<void> {
    this.#feed.stop()
    this.#http.close()
    this.#http.closeAllConnections()
    for (const socket of this.#sockets.clients) socket.terminate()
    const deadline = { clock: this.modules.clock, timeoutMs: CLOSE_TIMEOUT_MS }
    await withDeadline(Promise.all(this.#terminals), deadline).catch(() => {}) // the engine does not answer
  }

  /** Returns the URL of a request that may be served. @throws HttpError */
  #authorize({ headers, url = '' }: IncomingMessage, isWebSocket: boolean): URL {
    checkOrigin(headers, this.#port)
    if (!url.startsWith('/')) throw new HttpError(400, 'the request target must be a path')
    const parsed = new URL(`http://${ADDRESS}${url}`)
    if (isWebSocket || parsed.pathname.startsWith('/api/')) checkToken(tokenOf(headers, isWebSocket), this.#token)
    return parsed
  }

  async #respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    let status = 200
    let answer: PageFile
    try {
      answer = await this.#route(request, this.#authorize(request, false))
    } catch (e) {
      status = statusOf(e)
      answer = json(JSON.stringify({ message: messageOf(e) }))
    }
    response.writeHead(status, {
      ...SECURITY_HEADERS,
      'Content-Type': answer.type,
      'Content-Length': answer.content.length,
    })
    response.end(answer.content)
    // Discards the rest of a body that was refused.
    request.resume()
  }

  async #route(request: IncomingMessage, { pathname, searchParams }: URL): Promise<PageFile> {
    const { connection } = this.#feed
    if (request.method === 'POST' && pathname === '/api/actions') {
      this.#requireWritable()
      const action = parseAction(await readBody(request))
      authorizeAction(this.#requireUser(), action, this.#feed.state)
      const result = await this.#callEngine(() => runAction(action, connection.engine, this.modules.lab?.control))
      this.#feed.checkLab()
      return json(stringifyJson(result))
    }
    if (request.method !== 'GET' && request.method !== 'HEAD')
      throw new HttpError(405, `method ${request.method} is not allowed for ${pathname}`)
    if (pathname === '/api/session') {
      const session: DashboardSession = { engine: this.options.engineName, isReadOnly: this.options.isReadOnly }
      return json(JSON.stringify(session))
    }
    if (pathname.startsWith(`${ENGINE_PREFIX}/`)) {
      const path = pathname.slice(ENGINE_PREFIX.length)
      authorizeRead(this.#requireUser(), path, searchParams)
      return json(await this.#callEngine(() => readEngine(connection.engine, path, searchParams)))
    }
    const file = this.#files.get(pathname)
    if (!file) throw new HttpError(404, `${pathname} not found`)
    return file
  }

  /** A call counts until it ends, also after its timeout, so an engine that hangs cannot collect connections. */
  #callEngine<T>(call: () => Promise<T>): Promise<T> {
    if (this.#engineCalls >= LIMITS.engineCalls)
      throw new HttpError(429, `${LIMITS.engineCalls} requests are waiting for the engine: try again later`)
    this.#engineCalls++
    const answer = call().finally(() => this.#engineCalls--)
    return withDeadline(answer, { clock: this.modules.clock, timeoutMs: LIMITS.callTimeoutMs })
  }

  #requireWritable(): void {
    if (this.options.isReadOnly) throw new HttpError(403, 'the dashboard was started with --read-only')
  }

  /** @throws HttpError 403 while the engine refuses the user */
  #requireUser(): UserView {
    const { isRefused, error } = this.#feed.connection.status
    if (isRefused) throw new HttpError(403, error)
    return this.#feed.user
  }

  #upgrade(request: IncomingMessage, connection: Duplex, head: Buffer): void {
    connection.on('error', () => connection.destroy())
    try {
      const serve = this.#routeSocket(this.#authorize(request, true))
      if (this.#sockets.clients.size >= LIMITS.sockets)
        throw new HttpError(429, `${LIMITS.sockets} pages, logs and terminals are open: close some`)
      this.#sockets.handleUpgrade(request, connection, head, (socket) => {
        socket.on('error', () => {}) // ws closes the socket
        serve(socket)
      })
    } catch (e) {
      const status = statusOf(e)
      const { type, content } = json(JSON.stringify({ message: messageOf(e) }))
      const headers = `Connection: close\r\nContent-Type: ${type}\r\nContent-Length: ${content.length}`
      connection.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${headers}\r\n\r\n${content}`, () =>
        connection.destroy(),
      )
    }
  }

  #routeSocket({ pathname, searchParams }: URL): (socket: WebSocket) => void {
    const modules = { engine: this.#feed.connection.engine, clock: this.modules.clock }
    if (pathname === '/api/changes') return (socket) => this.#feed.subscribe(socket)
    const user = this.#requireUser()
    if (pathname === '/api/logs') {
      const source = this.#logSource(searchParams)
      return (socket) => void sendLog(socket, source, modules)
    }
    if (pathname === '/api/log-search') return (socket) => void sendLogSearch(socket, searchParams, modules.engine)
    if (pathname !== '/api/terminal') throw new HttpError(404, `${pathname} not found`)
    this.#requireWritable()
    const taskId = idParameter(searchParams, 'task')
    authorizeTerminal(user, taskId, this.#feed.state)
    return (socket) => {
      const terminal = runTerminal(socket, taskId, modules).finally(() => this.#terminals.delete(terminal))
      this.#terminals.add(terminal)
    }
  }

  #logSource(query: URLSearchParams): LogSource {
    if (query.has('task') === query.has('service')) throw new HttpError(400, 'give either service=ID or task=ID')
    if (query.has('task')) return { kind: 'task', id: idParameter(query, 'task'), tasks: 1 }
    const id = idParameter(query, 'service')
    return { kind: 'service', id, tasks: this.#feed.state.tasks.all().filter((t) => t.serviceId === id).length }
  }
}

const json = (text: string): PageFile => ({ type: 'application/json', content: Buffer.from(text) })

function idParameter(query: URLSearchParams, name: string): string {
  const id = query.get(name) ?? ''
  if (!ID_PATTERN.test(id)) throw new HttpError(400, `invalid ${name} ${JSON.stringify(id)}: use an ID`)
  return id
}

async function readBody(request: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    bytes += chunk.length
    if (bytes > LIMITS.bodyBytes) throw new HttpError(413, `the body is larger than ${LIMITS.bodyBytes} bytes`)
    chunks.push(chunk)
  }
  return Buffer.concat(chunks).toString()
}
