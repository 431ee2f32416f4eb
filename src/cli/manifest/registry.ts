import { proxySettingsOf } from '../../common/http-proxy.js'
import { basicHeader, parseChallenges } from '../../common/registry-auth.js'
import { Exit } from '../command.js'
import { credentials, HUB } from '../registry-auth.js'

/** Names in docker.io are served by this host. */
const HUB_HOST = 'registry-1.docker.io'
const ACCEPT = [
  'application/vnd.docker.distribution.manifest.v2+json',
  'application/vnd.docker.distribution.manifest.list.v2+json',
  'application/vnd.oci.image.manifest.v1+json',
  'application/vnd.oci.image.index.v1+json',
].join(', ')
const ANSWER_MS = 60_000

const isLoopback = (domain: string): boolean => /^(localhost|127\.[\d.]+|\[::1\])(:\d+)?$/.test(domain)

/** Like `fetch`, but uses the proxy from the environment and trusts the system's certificates. */
async function ask(url: string | URL, init: RequestInit): Promise<Response> {
  const { OutboundAgent } = await import('../../common/outbound.js')
  Object.assign(init, { dispatcher: new OutboundAgent(proxySettingsOf(process.env)) })
  return fetch(url, { ...init, signal: AbortSignal.timeout(ANSWER_MS) })
}

/** Calls one registry directly, for what manifests need; the engine is not involved (distribution-spec v1.1). */
export class Registry {
  readonly #host: string
  readonly #schemes: readonly string[]
  #authorization: string | null = null

  constructor(
    readonly domain: string,
    insecure: boolean,
  ) {
    this.#host = domain === 'docker.io' ? HUB_HOST : domain
    this.#schemes = insecure || isLoopback(domain) ? ['https', 'http'] : ['https']
  }

  async manifest(path: string, reference: string): Promise<{ bytes: Buffer; mediaType: string }> {
    const r = await this.#call('GET', `/v2/${path}/manifests/${reference}`, [200], `repository:${path}:pull`, {
      Accept: ACCEPT,
    })
    return {
      bytes: Buffer.from(await r.arrayBuffer()),
      mediaType: (r.headers.get('content-type') ?? '').split(';')[0]!,
    }
  }

  async blob(path: string, digest: string): Promise<Buffer> {
    const r = await this.#call('GET', `/v2/${path}/blobs/${digest}`, [200], `repository:${path}:pull`)
    return Buffer.from(await r.arrayBuffer())
  }

  /** Copies a blob from another repository of this registry. Throws if the registry refuses. */
  async mount(path: string, digest: string, from: string): Promise<void> {
    const has = await this.#call('HEAD', `/v2/${path}/blobs/${digest}`, [200, 404], this.#push(path))
    if (has.status === 200) return
    const query = new URLSearchParams({ mount: digest, from })
    // `fetch` adds the header for an empty body itself.
    await this.#call(
      'POST',
      `/v2/${path}/blobs/uploads/?${query}`,
      [201],
      `${this.#push(path)} repository:${from}:pull`,
    )
  }

  async put(path: string, reference: string, bytes: Buffer, mediaType: string): Promise<void> {
    await this.#call(
      'PUT',
      `/v2/${path}/manifests/${reference}`,
      [200, 201, 202],
      this.#push(path),
      { 'Content-Type': mediaType },
      bytes,
    )
  }

  #push(path: string): string {
    return `repository:${path}:pull,push`
  }

  async #call(
    method: string,
    path: string,
    expect: readonly number[],
    scope: string,
    headers: Record<string, string> = {},
    body?: Buffer,
  ): Promise<Response> {
    let r = await this.#send(method, path, headers, body)
    if (r.status === 401) {
      this.#authorization = await this.#authorize(r.headers.get('www-authenticate') ?? '', scope)
      if (this.#authorization) r = await this.#send(method, path, headers, body)
    }
    if (expect.includes(r.status)) return r
    const text = await r.text()
    let said = text.trim().slice(0, 200) || `status ${r.status}`
    try {
      const [first] = (JSON.parse(text) as { errors?: { message?: string }[] }).errors ?? []
      if (first?.message) said = first.message
    } catch {
      // If the answer is not JSON, its text is reported as it is.
    }
    throw new Exit(
      1,
      r.status === 404 ? `no such manifest: ${this.domain}${path.replace('/v2', '')}` : `${this.domain}: ${said}`,
    )
  }

  async #send(method: string, path: string, headers: Record<string, string>, body?: Buffer): Promise<Response> {
    let last: unknown
    for (const scheme of this.#schemes) {
      try {
        return await ask(`${scheme}://${this.#host}${path}`, {
          method,
          headers: { ...headers, ...(this.#authorization ? { Authorization: this.#authorization } : {}) },
          ...(body ? { body: new Uint8Array(body) } : {}),
        })
      } catch (e) {
        last = e
      }
    }
    const cause = (last as { cause?: Error }).cause
    throw new Exit(1, `cannot reach the registry ${this.domain}: ${cause?.message ?? (last as Error).message}`)
  }

  /**
   * The header that answers a challenge (RFC 7235): basic, or a token from the service that the challenge names. Null
   * if there is no login to use.
   */
  async #authorize(challenge: string, scope: string): Promise<string | null> {
    const known = credentials(this.domain === 'docker.io' ? HUB : this.domain)
    const basic = known?.username ? basicHeader({ username: known.username, password: known.password ?? '' }) : null
    const bearer = parseChallenges(challenge).find((c) => c.scheme === 'bearer')
    if (!bearer) return basic
    const field = (name: string): string => bearer.parameters[name] ?? ''
    const url = new URL(field('realm'))
    const service = field('service')
    // An identity token is sent as a form (distribution's token specification).
    const form = known?.identitytoken
      ? { grant_type: 'refresh_token', refresh_token: known.identitytoken, client_id: 'shoal', service, scope }
      : null
    if (service) url.searchParams.set('service', service)
    for (const s of scope.split(/ (?=repository:)/)) url.searchParams.append('scope', s)
    const r = await (form
      ? ask(field('realm'), { method: 'POST', body: new URLSearchParams(form) })
      : ask(url, { headers: basic ? { Authorization: basic } : {} }))
    if (!r.ok)
      throw new Exit(
        1,
        `unauthorized: ${this.domain} gave no token (${r.status}); log in with shoal login ${this.domain}`,
      )
    const answer = (await r.json()) as { token?: string; access_token?: string }
    return `Bearer ${answer.token ?? answer.access_token ?? ''}`
  }
}
