import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import type { Readable } from 'node:stream'
import { type Dispatcher, request } from 'undici'
import { readStreamStart } from '../../common/bounded-read.js'
import {
  connectionFailure,
  DOCKER_VERSION,
  invalid,
  NO_PROXIES,
  type ProxySettings,
  proxyFor,
  ShoalError,
} from '../../common/index.js'
import { OutboundAgent } from '../../common/outbound.js'
import type { RegistryAuth } from '../contract.js'
import { Authorizer, titled } from './authorizer.js'
import { secureContextOf } from './certificates.js'
import { statusError, statusOf, statusText } from './errors.js'
import { isInsecure, resolvesToInsecure } from './insecure.js'

/** Settings for connections to registries. */
export interface TransportOptions {
  readonly insecureRegistries: readonly string[]
  readonly certsDirs: readonly string[]
  /** A response that stops for this long is given up, in milliseconds. */
  readonly idleTimeoutMs: number
  readonly now: () => number
  /** Default: no proxies. */
  readonly proxies?: ProxySettings
}

/** A request to a registry. */
export interface RegistryRequest {
  readonly method: 'GET' | 'HEAD' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'
  /** A path that begins with /v2/, or an absolute URL that the registry gave. */
  readonly path: string
  readonly headers?: Readonly<Record<string, string>>
  /** Called for each attempt, since a stream can only be sent once. */
  readonly body?: () => Uint8Array | Readable
  readonly expect: readonly number[]
  readonly scope: string
  /** Whether to ask a token server for an identity token too, which replaces the password from then on. */
  readonly isLogin?: boolean
  /**
   * Whether the body is too large to be sent again at once. If its token has expired, the token is renewed and the
   * caller gets the refusal.
   */
  readonly isLarge?: boolean
  readonly signal?: AbortSignal
}

/** A response whose body has not been read yet. */
export interface RegistryResponse {
  readonly status: number
  readonly headers: Readonly<Record<string, string | string[] | undefined>>
  readonly body: Dispatcher.ResponseData['body']
  /** The URL after all redirects. */
  readonly url: string
}

const REDIRECTS_MAX = 5
/** The same as dockerd's. Users who wait at a terminal should soon learn that a host does not answer. */
const CONNECT_TIMEOUT_MS = 15_000
/**
 * The longest wait for the first byte of a response to GET or HEAD, in milliseconds. A registry that caches another one
 * may have to fetch a layer of several gigabytes first.
 *
 * Requests that change something have no limit. The last PUT of a layer is answered when the registry has stored it,
 * which takes minutes with object storage. TCP's own probes detect a dead connection.
 */
const FIRST_BYTE_TIMEOUT_MS = 600_000
/** The most that is read of an error's body, in bytes. */
const ERROR_BODY_BYTES_MAX = 64 * 1024

/** The first value of a header; null if it is missing. The name must be in lower case. */
export const headerOf = (r: Pick<RegistryResponse, 'headers'>, name: string): string | null => {
  const v = r.headers[name]
  return v === undefined ? null : typeof v === 'string' ? v : (v[0] ?? null)
}

/**
 * Reads a whole body.
 *
 * @throws invalid `bodyTooLarge` beyond `limit` bytes, after which the connection is closed
 */
export const readBody = (body: AsyncIterable<Uint8Array>, limit: number): Promise<Buffer> => pageReader(limit)(body)

/** Returns a function that reads the pages of one list, which may have `limit` bytes together. It throws as `readBody` does. */
export function pageReader(limit: number): (body: AsyncIterable<Uint8Array>) => Promise<Buffer> {
  let bytesLeft = limit
  return async (body) => {
    const page = await readStreamStart(body, bytesLeft + 1)
    bytesLeft -= page.length
    if (bytesLeft < 0)
      throw new ShoalError('invalid', 'bodyTooLarge', `the registry's response is longer than ${limit} bytes`)
    return page
  }
}

/**
 * The connections to one registry. It finds out whether the registry uses TLS, answers its challenges and follows its
 * redirects. Each pull or push has its own, so that the credentials of one caller are never used for another.
 */
export class Transport {
  #agent: OutboundAgent | null = null
  #base: string | null
  #discovery: Promise<string> | null = null
  readonly #authorizer: Authorizer
  readonly #userAgent: string
  readonly #proxies: ProxySettings

  /** `endpoint` is a host ("localhost:5000") or the base URL of a mirror. */
  constructor(
    endpoint: string,
    auth: RegistryAuth | undefined,
    private readonly options: TransportOptions,
  ) {
    const url = /^https?:\/\//.test(endpoint) ? new URL(endpoint) : null
    this.host = url?.host ?? endpoint
    this.#userAgent = userAgent(auth?.userAgent)
    this.#base = url ? url.href.replace(/\/$/, '') : null
    this.#proxies = options.proxies ?? NO_PROXIES
    this.#authorizer = new Authorizer({
      auth,
      host: this.host,
      now: options.now,
      trusts: async (realm) =>
        realm.protocol === 'https:' ||
        !this.#base?.startsWith('https:') ||
        resolvesToInsecure(realm.host, options.insecureRegistries),
      // A URL with another port belongs to another server.
      place: (realm) => (['', new URL(this.#base!).port].includes(new URL(realm).port) ? this.place(realm) : realm),
      ask: async (method, at, headers, body, signal) => {
        const r = await this.#askTokenService({ method, headers, body, signal }, at)
        const text = (await readBody(r.body, 1024 * 1024)).toString('utf8')
        return { status: r.status, text, retryAfter: headerOf(r, 'retry-after') }
      },
    })
  }

  readonly host: string

  async close(): Promise<void> {
    // `close` would wait for responses that nobody reads to their end.
    await this.#agent?.destroy()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /**
   * Sends a request and waits for the headers of the response.
   *
   * @throws `registryUnreachable`, `registryBroken`, `registryStatus` or `noCredentials`
   */
  async send(r: RegistryRequest): Promise<RegistryResponse> {
    const base = await this.#baseUrl(r.signal)
    const url = /^https?:\/\//.test(r.path) ? r.path : `${base}${r.path}`
    const shown = this.#isOwn(url) && !r.isLogin ? await this.#authorizer.header(r.scope, r.signal) : null
    let response = await this.#once(r, url, shown)
    // Other servers, to which the registry redirects, get no credentials even if they ask for them.
    if (response.status === 401 && this.#isOwn(response.url)) {
      const body = (await readBody(response.body, ERROR_BODY_BYTES_MAX)).toString('utf8')
      const challenge = response.headers['www-authenticate']
      const { method, scope, isLogin = false } = r
      const header = await this.#authorizer.answer({ method, url, scope, isLogin, challenge, body, shown }, r.signal)
      if (r.isLarge) throw statusError(method, url, 401, body)
      response = await this.#once(r, url, header)
    }
    if (r.expect.includes(response.status)) return response
    const text = (await readBody(response.body, ERROR_BODY_BYTES_MAX)).toString('utf8')
    throw statusError(r.method, url, response.status, text, headerOf(response, 'retry-after'), this.options.now())
  }

  /**
   * Sends a GET and returns the connection with the unread response. Null if TLS or a proxy would change its bytes. The
   * errors are those of the socket; `send` has better messages.
   */
  async sendUnread(r: Pick<RegistryRequest, 'path' | 'headers' | 'scope' | 'signal'>): Promise<Socket | null> {
    const url = new URL(`${await this.#baseUrl(r.signal)}${r.path}`)
    if (url.protocol !== 'http:' || proxyFor(url, this.#proxies)) return null
    const authorization = await this.#authorizer.header(r.scope, r.signal)
    const headers = { 'user-agent': this.#userAgent, ...r.headers, ...(authorization && { authorization }) }
    const lines = [`GET ${url.pathname}${url.search} HTTP/1.1`, `host: ${url.host}`, 'connection: close']
    for (const [name, value] of Object.entries(headers)) lines.push(`${name}: ${value}`)
    // `send` refuses invalid headers with a message.
    if (lines.some((line) => /[^\t\x20-\x7e\x80-\xff]/.test(line))) return null
    return connectedSocket(url, `${lines.join('\r\n')}\r\n\r\n`, r.signal)
  }

  /**
   * Makes a URL from the registry absolute. Behind a proxy that ends TLS, a registry may use http:// for itself, which
   * is replaced by https://.
   */
  place(location: string, from?: string): string {
    const url = new URL(location, from)
    const base = new URL(this.#base ?? from ?? url)
    const isOwnInClear = url.protocol === 'http:' && base.protocol === 'https:' && url.hostname === base.hostname
    return isOwnInClear ? `${base.origin}${url.pathname}${url.search}` : url.href
  }

  /**
   * Checks the credentials with the registry. Resolves with the identity token that replaces the password from now on,
   * or "".
   *
   * @throws unauthorized `loginRefused`, and the errors of `send`
   */
  async login(signal?: AbortSignal): Promise<string> {
    const url = `${await this.#baseUrl(signal)}/v2/`
    try {
      const r = await this.send({
        method: 'GET',
        path: '/v2/',
        expect: [200],
        scope: '',
        isLogin: true,
        ...(signal && { signal }),
      })
      await r.body.dump()
      return this.#authorizer.identity
    } catch (e) {
      const status = statusOf(e)
      if (status === null) throw e
      const message =
        (e as ShoalError).fields.url === url
          ? `login attempt to ${url} failed with status: ${statusText(status)}`
          : `Get "${url}": ${(e as Error).message}`
      throw new ShoalError(status === 401 ? 'unauthorized' : 'internal', 'loginRefused', message, {}, { cause: e })
    }
  }

  /** The base URL of the registry. It is found out once, even if many requests begin at the same time. */
  async #baseUrl(signal?: AbortSignal): Promise<string> {
    if (this.#base) return this.#base
    this.#discovery ??= this.#discover(signal).finally(() => {
      this.#discovery = null
    })
    return this.#discovery
  }

  /** Tries TLS first, as docker does. Plain HTTP is only used for insecure registries, and only if TLS fails. */
  async #discover(signal?: AbortSignal): Promise<string> {
    const host = this.host === 'docker.io' ? 'registry-1.docker.io' : this.host
    if (!URL.canParse(`https://${host}`))
      throw invalid('badReference', `${host} is not a valid registry address: its port must be at most 65535`)
    const listed = this.options.insecureRegistries
    // If connections go through a proxy, external names may not be resolvable here, and trying it takes long.
    const isNear = host === this.host && proxyFor(new URL(`https://${host}`), this.#proxies) === null
    const allowsPlainHttp = isNear ? await resolvesToInsecure(host, listed) : isInsecure(host, listed)
    const schemes = allowsPlainHttp ? ['https', 'http'] : ['https']
    this.#agent ??= this.#newAgent(allowsPlainHttp)
    let failure: unknown
    for (const scheme of schemes) {
      try {
        const url = `${scheme}://${host}/v2/`
        const response = await this.#raw('GET', url, {}, undefined, signal)
        await response.body.dump()
        if (response.status === 401) this.#authorizer.expect(response.headers['www-authenticate'])
        this.#base = `${scheme}://${host}`
        return this.#base
      } catch (e) {
        if (signal?.aborted) throw e
        failure = e
      }
    }
    throw failure
  }

  /**
   * Whether credentials may be sent to a URL. They are only for the registry itself with the scheme that it uses, not
   * for storage to which it redirects, and never unencrypted if it has TLS.
   */
  #isOwn(url: string): boolean {
    return this.#base !== null && new URL(url).origin === new URL(this.#base).origin
  }

  async #once(r: RegistryRequest, url: string, authorization: string | null): Promise<RegistryResponse> {
    let at = url
    for (let hop = 0; ; hop++) {
      const headers = { ...r.headers, ...(authorization && this.#isOwn(at) ? { authorization } : {}) }
      const response = await this.#raw(r.method, at, headers, r.body?.(), r.signal)
      const location = headerOf(response, 'location')
      if (![301, 302, 303, 307, 308].includes(response.status) || !location || r.expect.includes(response.status))
        return response
      await response.body.dump()
      if (hop === REDIRECTS_MAX)
        throw new ShoalError('unavailable', 'registryBroken', `${url} redirects more than ${REDIRECTS_MAX} times`)
      at = this.place(location, at)
    }
  }

  /**
   * Asks a token server. After a redirect, the credentials are only sent to the same host, and never from https to
   * http.
   */
  async #askTokenService(
    q: {
      readonly method: 'GET' | 'POST'
      readonly headers: Readonly<Record<string, string>>
      readonly body: Uint8Array | undefined
      readonly signal: AbortSignal | undefined
    },
    realm: string,
  ): Promise<RegistryResponse> {
    let [at, headers] = [new URL(realm), q.headers]
    for (let hop = 0; ; hop++) {
      const response = await this.#raw(q.method, at.href, headers, q.body, q.signal)
      const location = headerOf(response, 'location')
      if (![301, 302, 303, 307, 308].includes(response.status) || !location || hop === REDIRECTS_MAX) return response
      const next = new URL(location, at)
      const isTrusted = next.hostname === at.hostname && !(at.protocol === 'https:' && next.protocol === 'http:')
      // The body of a POST contains the identity token.
      if (q.method === 'POST' && (!isTrusted || response.status < 307)) return response
      await response.body.dump()
      if (!isTrusted) headers = Object.fromEntries(Object.entries(headers).filter(([name]) => name !== 'authorization'))
      at = next
    }
  }

  async #raw(
    method: RegistryRequest['method'],
    url: string,
    headers: Readonly<Record<string, string>>,
    body: Uint8Array | Readable | undefined,
    signal: AbortSignal | undefined,
  ): Promise<RegistryResponse> {
    this.#agent ??= this.#newAgent(isInsecure(this.host, this.options.insecureRegistries))
    try {
      const r = await request(url, {
        method,
        headers: { 'user-agent': this.#userAgent, ...headers },
        body: body ?? null,
        dispatcher: this.#agent,
        headersTimeout: method === 'GET' || method === 'HEAD' ? FIRST_BYTE_TIMEOUT_MS : 0,
        ...(signal && { signal }),
      })
      return { status: r.statusCode, headers: r.headers, body: r.body, url }
    } catch (cause) {
      if (signal?.aborted) throw cause
      throw new ShoalError(
        'unavailable',
        'registryUnreachable',
        `${titled(method)} "${url}": ${this.#failure(url, cause)}`,
        { host: this.host },
        { cause },
      )
    }
  }

  /**
   * The cause of a failure in the words of Go's clients, which distinguish errors of a proxy from those of the
   * registry.
   */
  #failure(url: string, cause: unknown): string {
    const isProxied = proxyFor(new URL(url), this.#proxies) !== null
    const refused = /^Proxy response \((\d+)\)/.exec((cause as Error).message)
    if (refused) return `the proxy refuses the connection: ${statusText(Number(refused[1]))}`
    return isProxied && (cause as NodeJS.ErrnoException).syscall === 'connect'
      ? `proxyconnect tcp: ${connectionFailure(cause)}`
      : connectionFailure(cause)
  }

  #newAgent(allowsPlainHttp: boolean): OutboundAgent {
    return new OutboundAgent(this.#proxies, {
      bodyTimeout: this.options.idleTimeoutMs,
      connect: {
        timeout: Math.min(this.options.idleTimeoutMs, CONNECT_TIMEOUT_MS),
        rejectUnauthorized: !allowsPlainHttp,
        secureContext: secureContextOf(this.host, this.options.certsDirs),
      },
    })
  }
}

/** Connects, sends the request and leaves the response unread. */
async function connectedSocket(url: URL, request: string, signal: AbortSignal | undefined): Promise<Socket> {
  const host = url.hostname.replace(/^\[|\]$/g, '')
  // The socket is paused so that it does not read bytes that are meant for another program.
  const socket = connect({ host, port: Number(url.port || 80) }).pause()
  socket.on('error', () => {})
  socket.setTimeout(CONNECT_TIMEOUT_MS, () => socket.destroy(new Error('connection timed out')))
  try {
    await once(socket, 'connect', signal && { signal })
    socket.setTimeout(0)
    await new Promise<void>((resolve, reject) => {
      socket.write(request, 'latin1', (e) => (e ? reject(e) : resolve()))
    })
    return socket
  } catch (e) {
    socket.destroy()
    throw e
  }
}

/**
 * The User-Agent header in dockerd's form, which registries and proxies in front of them check: first the engine, then
 * its client.
 */
const userAgent = (client: string | undefined): string =>
  `docker/${DOCKER_VERSION} shoal os/linux${client ? ` UpstreamClient(${client.replace(/[;()\\]/g, '\\$&')})` : ''}`
