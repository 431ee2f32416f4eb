// An HTTP proxy on loopback, through which the daemon and git download for a deployer's build. Its connections begin in
// the build's network namespace. So the kernel applies the stack's network policy to each, also after a redirect.
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { type Duplex, pipeline } from 'node:stream'
import { type Dispatcher, ProxyAgent } from 'undici'
import { systemContext } from '../../common/ca-certificates.js'
import { connectionFailure } from '../../common/index.js'
import type { BuildNetwork } from '../../engine/index.js'

/** The proxy for one download. */
export class DownloadProxy implements AsyncDisposable {
  /** The server that was last tried in vain, and the cause; "" if there is none. Clients see only the status 502. */
  failure = ''
  readonly #server = createServer({ requestTimeout: 0 })
  readonly #sockets = new Set<Duplex>()
  #agent: ProxyAgent | null = null
  #isClosed = false

  private constructor(private readonly network: Pick<BuildNetwork, 'connect'>) {
    this.#server
      .on('connection', (socket: Socket) => this.#track(socket))
      .on('connect', (asked, client, head) => void this.#tunnel(asked, client, head))
      .on('request', (asked, response) => void this.#forward(asked, response))
  }

  static async open(network: Pick<BuildNetwork, 'connect'>): Promise<DownloadProxy> {
    const proxy = new DownloadProxy(network)
    await once(proxy.#server.listen(0, '127.0.0.1'), 'listening')
    return proxy
  }

  get #url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  /** For `fetch`. */
  get dispatcher(): Dispatcher {
    this.#agent ??= new ProxyAgent({ uri: this.#url, requestTls: { secureContext: systemContext() } })
    return this.#agent
  }

  /** The variables that keep git to this proxy. Its other protocols would connect from the host, also for submodules. */
  get gitEnv(): NodeJS.ProcessEnv {
    const url = this.#url
    const proxies = { http_proxy: url, https_proxy: url, HTTPS_PROXY: url, no_proxy: '', NO_PROXY: '' }
    return { ...proxies, GIT_ALLOW_PROTOCOL: 'http:https' }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true
    this.#server.close()
    for (const socket of this.#sockets) socket.destroy()
    await this.#agent?.destroy()
  }

  #track(socket: Duplex): void {
    this.#sockets.add(socket)
    socket.on('error', () => {}).once('close', () => this.#sockets.delete(socket))
    if (this.#isClosed) socket.destroy()
  }

  /** Connects to the first of the host's addresses that answers. Returns null if none does. */
  async #connect({ hostname, port }: URL): Promise<Socket | null> {
    const fail = (cause: unknown): null => {
      this.failure = `failed to connect to ${hostname}:${port || 80}: ${connectionFailure(cause)}`
      return null
    }
    for (const { address } of (await lookup(hostname.replace(/^\[|\]$/g, ''), { all: true }).catch(fail)) ?? []) {
      const socket = this.#isClosed ? null : await this.network.connect(address, Number(port || 80)).catch(fail)
      if (!socket) continue
      this.failure = ''
      this.#track(socket)
      return socket
    }
    return null
  }

  async #tunnel(asked: IncomingMessage, client: Duplex, head: Buffer): Promise<void> {
    const url = URL.parse(`http://${asked.url}`)
    const server = url && (await this.#connect(url))
    if (!server) return void client.end('HTTP/1.1 502 Bad Gateway\r\n\r\n')
    client.write('HTTP/1.1 200 OK\r\n\r\n')
    if (head.length > 0) server.write(head)
    pipeline(client, server, () => {})
    pipeline(server, client, () => {})
  }

  async #forward(asked: IncomingMessage, response: ServerResponse): Promise<void> {
    const url = URL.parse(asked.url ?? '')
    const server = url?.protocol === 'http:' && (await this.#connect(url))
    if (!url || !server) return void response.writeHead(502).end()
    const { 'proxy-connection': _, ...given } = asked.headers
    const options = { method: asked.method, path: url.pathname + url.search, createConnection: () => server }
    try {
      const upstream = request({ ...options, headers: { ...given, connection: 'close' } })
      upstream.on('error', () => response.destroy())
      asked.pipe(upstream)
      server.resume()
      const [answer] = (await once(upstream, 'response')) as [IncomingMessage]
      pipeline(answer, response.writeHead(answer.statusCode!, answer.headers), () => {})
    } catch {
      response.destroy()
    }
  }
}
