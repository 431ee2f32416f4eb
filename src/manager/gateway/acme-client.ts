import { createPrivateKey, createPublicKey, type KeyObject } from 'node:crypto'
import { calculateJwkThumbprint, type FlattenedJWS, FlattenedSign, type JWK } from 'jose'
import { type Dispatcher, request } from 'undici'
import { type Clock, connectionFailure } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { AcmeError, type AcmeProblem, isRefusal, problemText, problemType } from './acme-error.js'
import { ACME_REQUEST_MS, ACME_RETRY_DELAYS_MS, RETRY_AFTER_MAX_MS } from './options.js'

const RESPONSE_BYTES_MAX = 256 * 1024
/** How often a request is sent if the CA keeps rejecting its nonce (RFC 8555, 6.5). */
const NONCE_ATTEMPTS_MAX = 10
const NONCES_MAX = 16
/** Other nonces have to be ignored (RFC 8555, 6.5.1). */
const VALID_NONCE = /^[\w-]+$/

const PRIVATE_NAME_REMEDY = 'for a private name, use the internal CA: shoal gateway enable --internal-suffix SUFFIX'

/** A successful response. */
export interface AcmeResponse {
  readonly status: number
  readonly text: string
  readonly location: string
  /** From Retry-After, in ms since 1970; null without that header. */
  readonly retryAtMs: number | null
}

/** The JSON object of a response. The caller checks its fields. */
export function jsonOf<T>({ text }: Pick<AcmeResponse, 'text'>): Partial<T> {
  try {
    const value: unknown = JSON.parse(text)
    return typeof value === 'object' && value !== null ? value : {}
  } catch {
    return {}
  }
}

/** The CA's directory (RFC 8555, 7.1.1). */
export interface AcmeDirectory {
  readonly newNonce: string
  readonly newAccount: string
  readonly newOrder: string
  readonly renewalInfo?: string
  readonly meta?: { readonly externalAccountRequired?: boolean; readonly profiles?: Readonly<Record<string, string>> }
}

export interface AcmeClientOptions {
  readonly directory: string
  readonly accountKey: string
  readonly email: string
  readonly binding: ExternalAccountBinding | null
}

/** The credentials of a customer's account with the CA (RFC 8555, 7.3.4). */
export interface ExternalAccountBinding {
  readonly keyId: string
  /** In base64url. */
  readonly hmacKey: string
}

/** The thumbprint of an account key, which is the second half of each challenge response (RFC 8555, 8.1). */
export const thumbprintOf = (accountKey: string): Promise<string> => calculateJwkThumbprint(jwkOf(accountKey))

const jwkOf = (key: string): JWK => createPublicKey(key).export({ format: 'jwk' }) as JWK

/** Signed requests of one account to one CA (RFC 8555, 6 and 7.3). All methods throw AcmeError. */
export class AcmeClient {
  readonly #key: KeyObject
  readonly #nonces: string[] = []
  #directory: Promise<AcmeDirectory> | null = null
  #account: Promise<string> | null = null

  constructor(
    readonly options: AcmeClientOptions,
    private readonly modules: { readonly clock: Clock; readonly agent: Dispatcher; readonly signal: AbortSignal },
  ) {
    this.#key = createPrivateKey(options.accountKey)
  }

  /** Reads the directory and the account again with the next request, since either may have changed. */
  reset(): void {
    this.#directory = null
    this.#account = null
    this.#nonces.length = 0
  }

  directory(): Promise<AcmeDirectory> {
    this.#directory ??= this.#fetchDirectory()
    return this.#directory
  }

  get(url: string): Promise<AcmeResponse> {
    return this.#send('GET', url)
  }

  /** Sends a request of the account, which is registered first if necessary. A null payload is a POST-as-GET. */
  async post(url: string, payload: object | null): Promise<AcmeResponse> {
    for (let isFirst = true; ; isFirst = false) {
      this.#account ??= this.#register()
      const account = this.#account
      const kid = await account
      try {
        return await this.#signAndSend(url, payload, { kid })
      } catch (caught) {
        // A private CA that was set up anew has lost the account. The key is registered again, once for all requests.
        if (!isFirst || !isRefusal(caught) || caught.fields.type !== 'accountDoesNotExist') throw caught
        if (this.#account === account) this.#account = null
      }
    }
  }

  async #fetchDirectory(): Promise<AcmeDirectory> {
    const directory = jsonOf<AcmeDirectory>(await this.get(this.options.directory))
    if ([directory.newNonce, directory.newAccount, directory.newOrder].every((url) => typeof url === 'string'))
      return directory as AcmeDirectory
    throw new AcmeError('unavailable', `${this.options.directory} is not an ACME directory: check --acme`)
  }

  /** Returns the account's URL. */
  async #register(): Promise<string> {
    const { email } = this.options
    const contact = email === '' ? [] : [`mailto:${email}`]
    const response = await this.#findOrCreateAccount(contact)
    const known = jsonOf<{ contact: unknown }>(response).contact
    if (Array.isArray(known) && known.join() !== contact.join())
      await this.#signAndSend(response.location, { contact }, { kid: response.location })
    return response.location
  }

  /** For a key that it knows, the CA returns the existing account (RFC 8555, 7.3.1). */
  async #findOrCreateAccount(contact: readonly string[]): Promise<AcmeResponse> {
    const { newAccount, meta } = await this.directory()
    const { accountKey, binding } = this.options
    const jwk = jwkOf(accountKey)
    const payload = { termsOfServiceAgreed: true, contact }
    if (!binding && !meta?.externalAccountRequired) return this.#signAndSend(newAccount, payload, { jwk })
    try {
      // Google's CA accepts a binding only once, and only for a week. An existing account needs none.
      return await this.#signAndSend(newAccount, { onlyReturnExisting: true }, { jwk })
    } catch (caught) {
      if (!isRefusal(caught)) throw caught
    }
    if (!binding)
      throw new AcmeError(
        'refused',
        'the CA requires external account binding: shoal gateway enable --acme-eab-kid ID --acme-eab-hmac-key KEY',
      )
    const externalAccountBinding = await signBinding(binding, jwk, newAccount)
    return this.#signAndSend(newAccount, { ...payload, externalAccountBinding }, { jwk })
  }

  async #signAndSend(
    url: string,
    payload: object | null,
    signer: { kid: string } | { jwk: JWK },
  ): Promise<AcmeResponse> {
    const delaysMs = [...ACME_RETRY_DELAYS_MS]
    for (let badNonces = 0; ;) {
      try {
        const jws = await new FlattenedSign(Buffer.from(payload === null ? '' : JSON.stringify(payload)))
          .setProtectedHeader({ alg: 'ES256', nonce: await this.#nonce(), url, ...signer })
          .sign(this.#key)
        return await this.#send('POST', url, JSON.stringify(jws))
      } catch (caught) {
        if (!(caught instanceof AcmeError)) throw caught
        if (caught.fields.type === 'badNonce' && ++badNonces < NONCE_ATTEMPTS_MAX) continue
        const delayMs = isBriefFailure(caught, 'kid' in signer) ? delaysMs.shift() : undefined
        if (delayMs === undefined) throw caught
        await this.modules.clock.sleep(delayMs, this.modules.signal)
      }
    }
  }

  async #nonce(): Promise<string> {
    if (this.#nonces.length === 0) await this.#send('HEAD', (await this.directory()).newNonce)
    // Without one the CA answers badNonce, with a new nonce.
    return this.#nonces.pop() ?? ''
  }

  async #send(method: 'GET' | 'HEAD' | 'POST', url: string, body?: string): Promise<AcmeResponse> {
    if (typeof url !== 'string' || !url.startsWith('https://'))
      throw new AcmeError('refused', `the CA sent "${printable(String(url), 100)}" instead of an HTTPS URL`)
    const { status, headers, text } = await this.#exchange(method, url, body)
    const header = (name: string): string => [headers[name] ?? []].flat()[0] ?? ''
    const nonce = header('replay-nonce')
    if (VALID_NONCE.test(nonce) && this.#nonces.push(nonce) > NONCES_MAX) this.#nonces.shift()
    const retryAtMs = parseRetryAfter(header('retry-after'), this.modules.clock.now())
    if (status >= 200 && status < 300)
      return { status, text, location: resolveLocation(header('location'), url), retryAtMs }
    const problem = jsonOf<AcmeProblem>({ text })
    const type = problemType(problem)
    const isTransient = status >= 500 || status === 429 || type === 'badNonce' || type === ''
    const reason = type === '' && !problem.detail ? `status ${status}` : problemText(problem)
    const what = type === 'rateLimited' ? 'is rate-limiting requests' : isTransient ? 'failed' : 'refused the request'
    const remedy = type === 'rejectedIdentifier' ? `; ${PRIVATE_NAME_REMEDY}` : ''
    const message = `the CA at ${new URL(url).host} ${what}: ${reason}${remedy}`
    const kind = isTransient && status !== 404 ? 'unavailable' : 'refused'
    throw new AcmeError(kind, message, { type, status, retryAtMs })
  }

  async #exchange(method: 'GET' | 'HEAD' | 'POST', url: string, body: string | undefined) {
    const { clock, agent, signal } = this.modules
    const timeout = new AbortController()
    using _timer = clock.after(ACME_REQUEST_MS, () =>
      timeout.abort(new Error(`no response in ${ACME_REQUEST_MS / 1000} s`)),
    )
    const both = AbortSignal.any([signal, timeout.signal])
    try {
      signal.throwIfAborted()
      const headers = { 'user-agent': 'shoal', ...(body ? { 'content-type': 'application/jose+json' } : {}) }
      const response = await request(url, { method, headers, body, dispatcher: agent, signal: both })
      const chunks: Buffer[] = []
      let bytes = 0
      for await (const chunk of response.body as AsyncIterable<Buffer>) {
        bytes += chunk.length
        if (bytes > RESPONSE_BYTES_MAX) throw new Error(`its response is larger than ${RESPONSE_BYTES_MAX} bytes`)
        chunks.push(chunk)
      }
      return { status: response.statusCode, headers: response.headers, text: Buffer.concat(chunks).toString() }
    } catch (caught) {
      throw new AcmeError('unavailable', printable(`cannot reach the CA at ${url}: ${connectionFailure(caught)}`, 500))
    }
  }
}

/** Whether the same request may succeed within seconds. */
function isBriefFailure({ fields: { type, status = 0, retryAtMs } }: AcmeError, hasAccount: boolean): boolean {
  if (retryAtMs) return false
  return status === 404 || status >= 500 || (hasAccount && type === 'accountDoesNotExist')
}

/** Proves to the CA that the holder of the external account approves of the account key. */
function signBinding({ keyId, hmacKey }: ExternalAccountBinding, jwk: JWK, url: string): Promise<FlattenedJWS> {
  return new FlattenedSign(Buffer.from(JSON.stringify(jwk)))
    .setProtectedHeader({ alg: 'HS256', kid: keyId, url })
    .sign(Buffer.from(hmacKey, 'base64url'))
}

/** The header Location may be relative (RFC 9110, 10.2.2). An absolute one is used exactly as it is (RFC 8555, 6.4). */
const resolveLocation = (location: string, base: string): string =>
  location !== '' && !URL.canParse(location) && URL.canParse(location, base) ? new URL(location, base).href : location

/** Reads seconds or an HTTP date (RFC 9110, 10.2.3). */
function parseRetryAfter(value: string, nowMs: number): number | null {
  const atMs = /^\d+$/.test(value) ? nowMs + Number(value) * 1000 : Date.parse(value)
  return Number.isNaN(atMs) ? null : Math.ceil(Math.min(atMs, nowMs + RETRY_AFTER_MAX_MS))
}
