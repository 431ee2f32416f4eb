import { createPrivateKey, createPublicKey, type KeyObject } from 'node:crypto'
import { calculateJwkThumbprint, FlattenedSign, type JWK } from 'jose'
import { type Dispatcher, request } from 'undici'
import { type Clock, connectionFailure } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { ACME_REQUEST_MS, RETRY_AFTER_MAX_MS } from './options.js'

const ERROR_PREFIX = 'urn:ietf:params:acme:error:'
const RESPONSE_BYTES_MAX = 256 * 1024
/** How often a request is sent if the CA keeps rejecting its nonce (RFC 8555, 6.5). */
const NONCE_ATTEMPTS_MAX = 10
const NONCES_MAX = 16

/** A problem document (RFC 8555, 6.7). */
export interface AcmeProblem {
  readonly type?: string
  readonly detail?: string
}

/** A failed exchange with the CA. */
export class AcmeError extends Error {
  override readonly name = 'AcmeError'
  constructor(
    /** `unavailable`: the same request may succeed later. `validation`: the CA did not get the challenge response. */
    readonly kind: 'unavailable' | 'refused' | 'validation',
    message: string,
    /** `type`: the problem type without its URN prefix. `retryAtMs`: from the header Retry-After. */
    readonly fields: { readonly type?: string; readonly retryAtMs?: number | null } = {},
  ) {
    super(message)
  }
}

/** A problem document as one line. */
export const problemText = (problem: AcmeProblem | undefined): string =>
  printable(`${problem?.detail ?? 'no reason given'} (${problemType(problem) || 'no error type'})`, 500)

const problemType = (problem: AcmeProblem | undefined): string => String(problem?.type ?? '').replace(ERROR_PREFIX, '')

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
    this.#account ??= this.#register()
    return this.#signAndSend(url, payload, { kid: await this.#account })
  }

  async #fetchDirectory(): Promise<AcmeDirectory> {
    const directory = jsonOf<AcmeDirectory>(await this.get(this.options.directory))
    if ([directory.newNonce, directory.newAccount, directory.newOrder].every((url) => typeof url === 'string'))
      return directory as AcmeDirectory
    throw new AcmeError('unavailable', `${this.options.directory} is not an ACME directory: check --acme`)
  }

  /** Returns the account's URL. For a key that it knows, the CA returns the existing account. */
  async #register(): Promise<string> {
    const { newAccount, meta } = await this.directory()
    if (meta?.externalAccountRequired)
      throw new AcmeError('refused', 'the CA requires external account binding, which is not supported: use another CA')
    const { email, accountKey } = this.options
    const contact = email === '' ? [] : [`mailto:${email}`]
    const payload = { termsOfServiceAgreed: true, contact }
    const response = await this.#signAndSend(newAccount, payload, { jwk: jwkOf(accountKey) })
    const known = jsonOf<{ contact: unknown }>(response).contact
    if (Array.isArray(known) && known.join() !== contact.join())
      await this.#signAndSend(response.location, { contact }, { kid: response.location })
    return response.location
  }

  async #signAndSend(
    url: string,
    payload: object | null,
    signer: { kid: string } | { jwk: JWK },
  ): Promise<AcmeResponse> {
    for (let attempt = 1; ; attempt++) {
      const jws = await new FlattenedSign(Buffer.from(payload === null ? '' : JSON.stringify(payload)))
        .setProtectedHeader({ alg: 'ES256', nonce: await this.#nonce(), url, ...signer })
        .sign(this.#key)
      try {
        return await this.#send('POST', url, JSON.stringify(jws))
      } catch (caught) {
        const isBadNonce = caught instanceof AcmeError && caught.fields.type === 'badNonce'
        if (!isBadNonce || attempt === NONCE_ATTEMPTS_MAX) throw caught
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
    if (header('replay-nonce') !== '' && this.#nonces.push(header('replay-nonce')) > NONCES_MAX) this.#nonces.shift()
    const retryAtMs = parseRetryAfter(header('retry-after'), this.modules.clock.now())
    if (status >= 200 && status < 300) return { status, text, location: header('location'), retryAtMs }
    const problem = jsonOf<AcmeProblem>({ text })
    const type = problemType(problem)
    const isTransient = status >= 500 || status === 429 || type === 'badNonce' || type === ''
    const reason = type === '' ? `status ${status}` : problemText(problem)
    const what = type === 'rateLimited' ? 'is rate-limiting requests' : isTransient ? 'failed' : 'refused the request'
    const message = `the CA at ${new URL(url).host} ${what}: ${reason}`
    const kind = isTransient && status !== 404 ? 'unavailable' : 'refused'
    throw new AcmeError(kind, message, { type, retryAtMs })
  }

  async #exchange(method: 'GET' | 'HEAD' | 'POST', url: string, body: string | undefined) {
    const { clock, agent, signal } = this.modules
    const abort = new AbortController()
    const onStop = (): void => abort.abort(signal.reason)
    const timer = clock.after(ACME_REQUEST_MS, () =>
      abort.abort(new Error(`no response in ${ACME_REQUEST_MS / 1000} s`)),
    )
    signal.addEventListener('abort', onStop)
    try {
      signal.throwIfAborted()
      const headers = { 'user-agent': 'shoal', ...(body ? { 'content-type': 'application/jose+json' } : {}) }
      const response = await request(url, { method, headers, body, dispatcher: agent, signal: abort.signal })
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
    } finally {
      timer.cancel()
      signal.removeEventListener('abort', onStop)
    }
  }
}

/** Reads seconds or an HTTP date (RFC 9110, 10.2.3). */
function parseRetryAfter(value: string, nowMs: number): number | null {
  const atMs = /^\d+$/.test(value) ? nowMs + Number(value) * 1000 : Date.parse(value)
  return Number.isNaN(atMs) ? null : Math.ceil(Math.min(atMs, nowMs + RETRY_AFTER_MAX_MS))
}
