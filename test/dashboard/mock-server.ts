// A scripted dashboard server: it serves the built page, and sends what the test tells it to.
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { createServer, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { basename, extname, join } from 'node:path'
import { json } from 'node:stream/consumers'
import { type WebSocket, WebSocketServer } from 'ws'
import type { Action, ActionResult, ChangeMessage, LogLine, LogSearchResult } from '../../src/dashboard/protocol.js'
import { SECURITY_HEADERS } from '../../src/dashboard/server/access.js'
import { PARAMETERS } from '../../src/dashboard/server/engine-reads.js'
import { NO_USER } from '../../src/dashboard/server/user.js'

const TOKEN = 'test-token'
const NO_LEADER = 'the swarm has no leader'
const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html',
  '.js': 'text/javascript',
  '.css': 'text/css',
  '.svg': 'image/svg+xml',
}

export interface Script {
  /** The first message of each change stream. */
  state: ChangeMessage
  /** Answers by path of the Engine API. Other paths fail. */
  engine?: Record<string, unknown>
  log?: readonly LogLine[]
  onLogSearch?: (query: URLSearchParams) => LogSearchResult
  isReadOnly?: boolean
  /** An error that it throws becomes a refusal. */
  onAction?: (action: Action) => ActionResult
}

export class MockServer {
  readonly actions: Action[] = []
  /** The paths below /api that were requested. */
  readonly requests: string[] = []
  /** While true, every connection is closed at once, as if the server were not running. */
  #isDown = false
  readonly #sockets = new Map<WebSocket, string>()
  readonly #http = createServer((request, response) => {
    void this.#answer(request)
      .catch(
        (e: Error) => [e.message === NO_LEADER ? 503 : 400, '.json', JSON.stringify({ message: e.message })] as const,
      )
      .then(([status, extension, body]) =>
        response
          .writeHead(status, { ...SECURITY_HEADERS, 'Content-Type': TYPES[extension] ?? 'application/json' })
          .end(body),
      )
  })

  private constructor(readonly script: Script) {
    this.#http.on('connection', (socket) => this.#isDown && socket.destroy())
    new WebSocketServer({ server: this.#http }).on('connection', (socket, { url = '' }) => this.#accept(socket, url))
  }

  static async start(script: Script): Promise<MockServer> {
    const server = new MockServer(script)
    await once(server.#http.listen(0, '127.0.0.1'), 'listening')
    return server
  }

  get origin(): string {
    return `http://127.0.0.1:${(this.#http.address() as AddressInfo).port}`
  }

  get link(): string {
    return `${this.origin}/#token=${TOKEN}`
  }

  sendChange(change: ChangeMessage): void {
    this.#send('/api/changes', change)
  }

  sendLog(lines: readonly LogLine[]): void {
    this.#send('/api/logs', { lines })
  }

  setDown(isDown: boolean): void {
    this.#isDown = isDown
    if (!isDown) return
    for (const socket of this.#sockets.keys()) socket.terminate()
    this.#http.closeAllConnections()
  }

  stop(): void {
    this.setDown(true)
    this.#http.close()
  }

  #send(path: string, message: object): void {
    for (const [socket, url] of this.#sockets) if (url.startsWith(path)) socket.send(JSON.stringify(message))
  }

  #accept(socket: WebSocket, url: string): void {
    this.#sockets.set(socket, url)
    socket.on('close', () => this.#sockets.delete(socket))
    if (url === '/api/changes') socket.send(JSON.stringify({ reset: true, user: NO_USER, ...this.script.state }))
    else if (url.startsWith('/api/logs')) socket.send(JSON.stringify({ lines: this.script.log ?? [] }))
    else if (url.startsWith('/api/log-search'))
      socket.send(JSON.stringify(this.script.onLogSearch!(new URL(url, this.origin).searchParams)))
    else {
      socket.send(Buffer.from('/ # '))
      socket.on('message', (data, isBinary) => isBinary && socket.send(data))
    }
  }

  async #answer(
    request: IncomingMessage,
  ): Promise<readonly [status: number, extension: string, body: string | Buffer]> {
    const path = new URL(request.url!, this.origin).pathname
    if (!path.startsWith('/api/')) {
      const name = basename(path) || 'index.html'
      return [200, extname(name), await readFile(join('build/dashboard', name))]
    }
    if (request.headers.authorization !== `Bearer ${TOKEN}`) return [401, '.json', '{"message": "wrong token"}']
    this.requests.push(path.slice('/api'.length))
    return [200, '.json', JSON.stringify(await this.#call(path, request))]
  }

  async #call(path: string, request: IncomingMessage): Promise<unknown> {
    const { isReadOnly = false, engine, onAction } = this.script
    if (path === '/api/session') return { engine: 'ssh://admin@m1.example.com', isReadOnly }
    if (path === '/api/actions') {
      const action = (await json(request)) as Action
      this.actions.push(action)
      return onAction?.(action) ?? { message: `Did ${action.type}.`, details: [] }
    }
    for (const name of new URLSearchParams(request.url!.split('?')[1]).keys())
      if (!PARAMETERS.includes(name)) throw new Error(`unknown parameter ${name}`)
    const answer = engine?.[path.slice('/api/engine'.length)]
    if (answer === undefined) throw new Error(NO_LEADER)
    return answer
  }
}
