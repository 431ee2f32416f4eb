import { Agent, Dispatcher, ProxyAgent } from 'undici'
import { systemContext } from './ca-certificates.js'
import { type ProxySettings, proxyFor } from './http-proxy.js'

const credentials = ({ username, password }: URL): string =>
  `Basic ${Buffer.from(`${decoded(username)}:${decoded(password)}`).toString('base64')}`

/**
 * Decodes a name or password from an address. People copy passwords as they are, so a percent sign that begins no
 * number stays.
 */
const decoded = (text: string): string =>
  text.replace(/(?:%[\da-f]{2})+/gi, (s) => Buffer.from(s.replaceAll('%', ''), 'hex').toString('utf8'))

/** Sends each request directly or through a proxy, as the settings say for its host. */
export class OutboundAgent extends Dispatcher {
  #direct: Agent | null = null
  readonly #proxies = new Map<string, ProxyAgent>()

  /** If `options` is null, the system's CAs are trusted. Their file is read with the first request. */
  constructor(
    private readonly settings: ProxySettings,
    private options: Agent.Options | null = null,
  ) {
    super()
  }

  override dispatch(request: Dispatcher.DispatchOptions, handler: Dispatcher.DispatchHandler): boolean {
    const proxy = proxyFor(new URL(String(request.origin)), this.settings)
    this.options ??= { connect: { secureContext: systemContext() } }
    this.#direct ??= new Agent(this.options)
    // HTTP/2 would put the parallel downloads of a pull on one connection, whose window limits their speed together.
    const http1 = { ...request, allowH2: false }
    return (proxy ? this.#through(proxy, this.options) : this.#direct).dispatch(http1, handler)
  }

  #through(proxy: URL, { connect, ...rest }: Agent.Options): ProxyAgent {
    let agent = this.#proxies.get(proxy.href)
    if (!agent) {
      agent = new ProxyAgent({
        ...rest,
        uri: proxy.href,
        // Without this, undici sends no user name that has no password, but tokens are given like that.
        ...(proxy.username && { token: credentials(proxy) }),
        // CONNECT is only used for TLS. Proxies refuse it for port 80, and expect such requests as a whole.
        proxyTunnel: false,
        ...(typeof connect === 'object' && { requestTls: connect }),
        ...(proxy.protocol === 'https:' && { proxyTls: { secureContext: systemContext() } }),
      })
      this.#proxies.set(proxy.href, agent)
    }
    return agent
  }

  override async close(): Promise<void> {
    await Promise.all(this.#agents().map((a) => a.close()))
  }

  override async destroy(): Promise<void> {
    await Promise.all(this.#agents().map((a) => a.destroy()))
  }

  #agents(): (Agent | ProxyAgent)[] {
    return [...(this.#direct ? [this.#direct] : []), ...this.#proxies.values()]
  }
}
