import { basicHeader, parseChallenges, ShoalError } from '../../common/index.js'
import type { RegistryAuth } from '../contract.js'
import { credentialsOf } from './auth.js'
import { statusError } from './errors.js'

type Parameters = Readonly<Record<string, string>>

/** A request that the registry refused because of missing or outdated credentials. */
export interface UnauthorizedRequest {
  readonly method: string
  readonly url: string
  readonly scope: string
  readonly challenge: string | string[] | undefined
  readonly body: string
  /** The Authorization header that was sent; null if there was none. */
  readonly shown: string | null
  /** Whether to ask a token server for an identity token too, which replaces the password from then on. */
  readonly isLogin: boolean
}

/** What the authorizer needs to answer challenges. */
export interface AuthorizerOptions {
  readonly auth: RegistryAuth | undefined
  readonly host: string
  readonly now: () => number
  /** Whether credentials may be sent to this URL. */
  readonly trusts: (realm: URL) => Promise<boolean>
  /** The URL under which a URL from the registry can be reached from here. */
  readonly place: (url: string) => string
  readonly ask: (
    method: 'GET' | 'POST',
    url: string,
    headers: Readonly<Record<string, string>>,
    body: Uint8Array | undefined,
    signal: AbortSignal | undefined,
  ) => Promise<TokenResponse>
}

interface TokenResponse {
  readonly status: number
  readonly text: string
  /** The Retry-After header, which a service sends when it gets too many requests. */
  readonly retryAfter?: string | null
}

interface Token {
  readonly header: string
  readonly untilMs: number
}

/**
 * A token is renewed this long before it expires, in milliseconds, because it must still be valid when the registry
 * checks it.
 */
const TOKEN_RESERVE_MS = 10_000

/**
 * Answers a registry's challenges during one pull or push. After the first challenge it adds the credentials in
 * advance, so that no layer is sent only to be refused.
 */
export class Authorizer {
  readonly #tokens = new Map<string, Token>()
  /** Requests for tokens that are under way, by scope, so that parallel parts of a push share one. */
  readonly #pendingTokens = new Map<string, Promise<string>>()
  /**
   * Wider scopes that the registry demanded, by the scope of the request. Behind a proxy that rewrites paths, a
   * repository has another name for the registry.
   */
  readonly #extraScopes = new Map<string, string>()
  #bearer: Parameters | null = null
  #basic: string | null = null
  #identity = ''

  constructor(private readonly options: AuthorizerOptions) {}

  /** The identity token that a login has returned, or "". */
  get identity(): string {
    return this.#identity
  }

  /** Takes the challenge from the registry's first response. */
  expect(challenge: string | string[] | undefined): void {
    const challenges = parseChallenges(challenge)
    this.#bearer = challenges.find((c) => c.scheme === 'bearer')?.parameters ?? null
    const credentials = credentialsOf(this.options.auth)
    if (!this.#bearer && credentials && challenges.some((c) => c.scheme === 'basic'))
      this.#basic = basicHeader(credentials)
  }

  /**
   * The Authorization header for a scope, with a new token if the old one is about to expire. Null if, as far as is
   * known, none is needed.
   */
  async header(scope: string, signal?: AbortSignal): Promise<string | null> {
    if (this.#basic) return this.#basic
    const token = this.#tokens.get(scope)
    if (token && token.untilMs > this.options.now()) return token.header
    if (!this.#bearer || scope === '') return null
    return this.options.auth?.registrytoken
      ? `Bearer ${this.options.auth.registrytoken}`
      : this.#token(this.#bearer, scope, false, signal)
  }

  /**
   * The Authorization header for a second attempt after a refusal.
   *
   * @throws internal `noCredentials`, or the refusal itself if nothing else could be sent
   */
  async answer(refused: UnauthorizedRequest, signal?: AbortSignal): Promise<string> {
    const { auth, host } = this.options
    const challenges = parseChallenges(refused.challenge)
    // Google's registries only answer 401 in that case
    const isStale = challenges.length === 0 && refused.shown !== null
    const bearer = isStale ? this.#bearer : challenges.find((c) => c.scheme === 'bearer')?.parameters
    if (bearer) {
      if (auth?.registrytoken) return `Bearer ${auth.registrytoken}`
      const newer = this.#tokens.get(refused.scope)
      if (newer && refused.shown !== null && newer.header !== refused.shown) return newer.header
      this.#tokens.delete(refused.scope)
      this.#bearer ??= bearer
      if (refused.shown !== null && /^repository:/.test(bearer.scope ?? ''))
        this.#extraScopes.set(refused.scope, bearer.scope!)
      return this.#token(bearer, refused.scope, refused.isLogin, signal)
    }
    if (!challenges.some((c) => c.scheme === 'basic')) throw refusalOf(refused)
    const credentials = credentialsOf(auth)
    if (!credentials)
      throw new ShoalError(
        // The error is not `unauthorized`, because clients would then ask for a password and try again. With dockerd
        // they do not.
        'internal',
        'noCredentials',
        `${titled(refused.method)} "${refused.url}": no basic auth credentials`,
        { host },
      )
    // Credentials that were refused once are not sent again.
    if (refused.shown !== null) throw refusalOf(refused)
    this.#basic = basicHeader(credentials)
    return this.#basic
  }

  #token(p: Parameters, scope: string, isLogin: boolean, signal?: AbortSignal): Promise<string> {
    const key = `${isLogin} ${scope}`
    return this.#pendingTokens.getOrInsertComputed(key, () =>
      this.#fetchToken(p, scope, isLogin, signal).finally(() => this.#pendingTokens.delete(key)),
    )
  }

  /**
   * Gets a token as distribution's specification demands: by GET with the password, or by an OAuth2 POST with an
   * identity token.
   */
  async #fetchToken(p: Parameters, scope: string, isLogin: boolean, signal?: AbortSignal): Promise<string> {
    const { auth, ask, now } = this.options
    const realm = await this.#realmOf(p)
    const credentials = credentialsOf(auth)
    const scopes = [...new Set(`${scope} ${this.#extraScopes.get(scope) ?? ''}`.split(' ').filter(Boolean))]
    let answer: TokenResponse
    if (auth?.identitytoken) {
      const form = new URLSearchParams({
        grant_type: 'refresh_token',
        refresh_token: auth.identitytoken,
        client_id: 'shoal',
        service: p.service ?? '',
        ...(scopes.length > 0 && { scope: scopes.join(' ') }),
      })
      const headers = { 'content-type': 'application/x-www-form-urlencoded' }
      answer = await ask('POST', realm.href, headers, Buffer.from(form.toString()), signal)
    } else {
      if (p.service) realm.searchParams.set('service', p.service)
      for (const one of scopes) realm.searchParams.append('scope', one)
      if (credentials) realm.searchParams.set('account', credentials.username)
      if (isLogin) realm.searchParams.set('offline_token', 'true')
      if (isLogin) realm.searchParams.set('client_id', 'shoal')
      const headers: Record<string, string> = credentials ? { authorization: basicHeader(credentials) } : {}
      answer = await ask('GET', realm.href, headers, undefined, signal)
    }
    if (answer.status !== 200)
      throw statusError('GET', realm.href, answer.status, answer.text, answer.retryAfter ?? null, now())
    const doc = parseToken(answer.text, realm)
    if (doc.refreshToken) this.#identity = doc.refreshToken
    const header = `Bearer ${doc.token}`
    this.#tokens.set(scope, { header, untilMs: now() + doc.seconds * 1000 - TOKEN_RESERVE_MS })
    return header
  }

  async #realmOf(p: Parameters): Promise<URL> {
    const { auth, host, trusts } = this.options
    let realm: URL
    try {
      realm = new URL(p.realm ?? '')
    } catch (cause) {
      throw new ShoalError(
        'unavailable',
        'badChallenge',
        `the registry ${host} asks for a token from "${p.realm}", which is not a URL`,
        {},
        { cause },
      )
    }
    if ((credentialsOf(auth) || auth?.identitytoken) && !(await trusts(realm))) {
      const reached = new URL(this.options.place(realm.href))
      if (reached.protocol === 'https:') return reached
      throw new ShoalError(
        'unavailable',
        'badChallenge',
        `the registry ${host} requests the password in cleartext at ${realm.origin}: its token service needs https`,
      )
    }
    return realm
  }
}

function parseToken(text: string, realm: URL): { token: string; refreshToken: string | null; seconds: number } {
  let doc: { token?: unknown; access_token?: unknown; refresh_token?: unknown; expires_in?: unknown }
  try {
    doc = JSON.parse(text) as typeof doc
  } catch (cause) {
    throw new ShoalError(
      'unavailable',
      'badToken',
      `unable to decode token response: invalid JSON from ${realm.host}`,
      {},
      { cause },
    )
  }
  const token = doc.token || doc.access_token
  if (typeof token !== 'string' || token === '')
    throw new ShoalError('unavailable', 'badToken', 'authorization server did not include a token in the response', {
      realm: realm.href,
    })
  return {
    token,
    refreshToken: typeof doc.refresh_token === 'string' ? doc.refresh_token : null,
    // The specification sets 60 seconds as the minimum.
    seconds: typeof doc.expires_in === 'number' && doc.expires_in >= 60 ? doc.expires_in : 60,
  }
}

const refusalOf = (r: UnauthorizedRequest): ShoalError => statusError(r.method, r.url, 401, r.body)

/** A method as Go's HTTP client writes it in errors, `Get "https://...": reason`, which users search for. */
export const titled = (method: string): string => method[0]! + method.slice(1).toLowerCase()
