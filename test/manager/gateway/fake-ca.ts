// An ACME CA on loopback that behaves as Boulder, the server of Let's Encrypt, does where Pebble differs. It also has ARI
// and profiles, which Debian's pebble lacks, and external account binding as Google's CA has it. It runs on the test's
// clock. Validation and issuance take a number of polls instead of time.
import 'reflect-metadata'
import { createHmac, webcrypto } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { isDeepStrictEqual } from 'node:util'
import * as x509 from '@peculiar/x509'
import { type FlattenedJWS, flattenedVerify, type JWK } from 'jose'
import { Agent } from 'undici'
import type { Clock } from '../../../src/common/index.js'

export const DIRECTORY = 'https://ca.test/directory'
const ORIGIN = new URL(DIRECTORY).origin
const KEY = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
/** How often an order is read before its validation or issuance has ended. */
const POLLS = 2
const ORDER_LIFETIME_MS = 7 * 86_400_000

interface Order {
  readonly account: number
  readonly name: string
  readonly replaces: string | undefined
  readonly profile: string | undefined
  readonly expiresMs: number
  status: string
  /** The status that the order gets after some more polls. */
  next: { readonly status: string; polls: number } | null
  chain: string
}

interface Payload {
  readonly onlyReturnExisting?: boolean
  readonly termsOfServiceAgreed?: boolean
  readonly externalAccountBinding?: FlattenedJWS
  readonly identifiers?: readonly [{ readonly value: string }]
  readonly replaces?: string
  readonly profile?: string
  readonly csr?: string
  readonly status?: string
}

type Request = Pick<IncomingMessage, 'url' | 'method' | 'headers'>

export interface Reply {
  readonly status?: number
  readonly headers?: Record<string, string>
  readonly body?: object | string
}

export const problem = (status: number, type: string, headers: Record<string, string> = {}): Reply => ({
  status,
  headers,
  body: { type: `urn:ietf:params:acme:error:${type}`, detail: `detail of ${type}` },
})

const decode = (part = ''): string => Buffer.from(part, 'base64url').toString()

export class FakeCa {
  /** The key of each account. */
  readonly accounts: JWK[] = []
  readonly orders: Order[] = []
  /** The resource of each request, and when it came. */
  readonly requests: { readonly resource: string; readonly atMs: number }[] = []
  issued = 0
  failedValidations = 0
  lifetimeMs = 90 * 86_400_000
  /** How far the CA's clock is ahead when it issues. */
  skewMs = 0
  /** Null: no ARI. */
  window: { readonly startMs: number; readonly endMs: number } | null = null
  /** The unused HMAC keys by key ID. Null: accounts need no binding. */
  externalAccounts: Map<string, Buffer> | null = null
  unreachableNames = new Set<string>()
  /** The TXT records that the CA sees, each as "NAME TOKEN". */
  readonly records = new Set<string>()
  /** Answers instead of the CA. */
  intercept: (resource: string) => Reply | null = () => null
  /** Called when a request was carried out. With true, its response is withheld. */
  withholds: () => boolean = () => false
  readonly #server = createServer((request, response) => void this.#serve(request, response))
  readonly #keys = webcrypto.subtle.generateKey(KEY, true, ['sign', 'verify'])
  readonly #nonces = new Set<string>()
  #responses = 0

  constructor(private readonly clock: Clock) {}

  async start(): Promise<void> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
  }

  stop(): void {
    this.#server.close().closeAllConnections()
  }

  /** An agent that connects to this CA, whatever the URL. */
  agent(): Agent {
    const { port } = this.#server.address() as AddressInfo
    return new Agent({
      connect: (_, done) => {
        const socket = connect(port, '127.0.0.1', () => done(null, socket)).once('error', (e) => done(e, null))
      },
    })
  }

  /** How many requests a resource has got. */
  count(resource: string): number {
    return this.requests.filter((r) => r.resource === resource).length
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const body = await text(request).catch(() => null)
    const reply = body === null ? null : await this.respond(request, body)
    if (reply) response.writeHead(reply.status, reply.headers).end(reply.body)
  }

  /** Null if the response is withheld. */
  async respond(request: Request, body: string): Promise<(Required<Reply> & { readonly body: string }) | null> {
    const [, resource = '', id = ''] = request.url!.split('/')
    this.requests.push({ resource, atMs: this.clock.now() })
    const reply =
      this.intercept(resource) ??
      (request.method === 'POST' ? await this.#post(request, JSON.parse(body), resource, id) : this.#get(resource))
    if (this.withholds()) return null
    const nonce = `n${++this.#responses}`
    const hasNonce = request.method === 'POST' || resource === 'newNonce'
    if (hasNonce) this.#nonces.add(nonce)
    return {
      status: reply.status ?? 200,
      headers: { ...(hasNonce && { 'replay-nonce': nonce }), ...reply.headers },
      body: typeof reply.body === 'string' ? reply.body : JSON.stringify(reply.body ?? {}),
    }
  }

  #get(resource: string): Reply {
    if (resource === 'newNonce') return {}
    if (resource === 'renewalInfo') {
      const [start, end] = [this.window!.startMs, this.window!.endMs].map((ms) => new Date(ms).toISOString())
      return { headers: { 'retry-after': '86400' }, body: { suggestedWindow: { start, end } } }
    }
    if (resource !== 'directory') return problem(405, 'malformed')
    const names = ['newNonce', 'newAccount', 'newOrder', ...(this.window ? ['renewalInfo'] : [])]
    const meta = { profiles: { shortlived: '' }, externalAccountRequired: this.externalAccounts !== null }
    return { body: { ...Object.fromEntries(names.map((name) => [name, `${ORIGIN}/${name}`])), meta } }
  }

  /** Checks a request as RFC 8555, 6.2 to 6.5, demands, and passes it to its resource. */
  async #post(request: Request, jws: FlattenedJWS, resource: string, id: string): Promise<Reply> {
    const { nonce, url, jwk, kid } = JSON.parse(decode(jws.protected))
    if (request.headers['content-type'] !== 'application/jose+json') return problem(415, 'malformed')
    if (url !== ORIGIN + request.url || !jwk === !kid || !jwk === (resource === 'newAccount'))
      return problem(400, 'malformed')
    const account = this.accounts.findIndex((_, index) => kid === `${ORIGIN}/account/${index}`)
    const key: JWK | undefined = jwk ?? this.accounts[account]
    if (!key) return problem(400, 'accountDoesNotExist')
    if (!(await flattenedVerify(jws, key).catch(() => null))) return problem(400, 'malformed')
    if (!this.#nonces.delete(nonce)) return problem(400, 'badNonce')
    const payload: Payload = JSON.parse(decode(jws.payload) || '{}')
    if (resource === 'newAccount') return this.#newAccount(key, payload)
    if (resource === 'newOrder') return this.#newOrder(account, payload)
    const order = this.orders[Number(id)]
    if (order?.account !== account) return problem(404, 'malformed')
    if (resource === 'certificate') return { body: order.chain }
    if (order.expiresMs < this.clock.now()) return problem(404, 'malformed')
    if (resource === 'challenge') return this.#validate(order, !this.unreachableNames.has(order.name))
    if (resource === 'dnsChallenge')
      return this.#validate(order, this.records.has(`${order.name.replace('*.', '')} token${id}`))
    if (resource === 'authz' && payload.status === 'deactivated') {
      this.failedValidations++
      Object.assign(order, { status: 'invalid', next: null })
      return { body: payload }
    }
    if (resource === 'finalize') return this.#finalize(order, payload.csr!)
    if (jws.payload !== '') return problem(400, 'malformed')
    return resource === 'authz' ? this.#authorization(order) : this.#poll(order)
  }

  /** Contacts are not stored, and so never returned. */
  #newAccount(key: JWK, { onlyReturnExisting, termsOfServiceAgreed, externalAccountBinding }: Payload): Reply {
    const reply = (status: number, index: number): Reply => ({
      status,
      headers: { location: `${ORIGIN}/account/${index}` },
      body: { status: 'valid' },
    })
    if (this.externalAccounts && !onlyReturnExisting && !this.#useBinding(key, externalAccountBinding))
      return problem(403, externalAccountBinding ? 'unauthorized' : 'externalAccountRequired')
    const known = this.accounts.findIndex((other) => other.x === key.x)
    if (known >= 0) return reply(200, known)
    if (onlyReturnExisting) return problem(400, 'accountDoesNotExist')
    return termsOfServiceAgreed ? reply(201, this.accounts.push(key) - 1) : problem(400, 'malformed')
  }

  /** Verifies a binding (RFC 8555, 7.3.4), and uses up its HMAC key. */
  #useBinding(key: JWK, binding: FlattenedJWS | undefined): boolean {
    if (!binding) return false
    const { kid, ...header } = JSON.parse(decode(binding.protected))
    const hmacKey = this.externalAccounts!.get(kid)
    const mac = hmacKey && createHmac('sha256', hmacKey).update(`${binding.protected}.${binding.payload}`)
    return (
      mac?.digest('base64url') === binding.signature &&
      isDeepStrictEqual(header, { alg: 'HS256', url: `${ORIGIN}/newAccount` }) &&
      isDeepStrictEqual(JSON.parse(decode(binding.payload)), { ...key }) &&
      this.externalAccounts!.delete(kid)
    )
  }

  /** An equal order that is pending or ready is returned again. */
  #newOrder(account: number, { identifiers, replaces, profile }: Payload): Reply {
    const name = identifiers![0].value
    const live = this.orders.filter((o) => o.status !== 'invalid' && o.expiresMs >= this.clock.now())
    if (replaces && live.some((o) => o.replaces === replaces)) return problem(409, 'alreadyReplaced')
    const open = live.filter((o) => o.status === 'pending' || o.status === 'ready')
    let order = open.find((o) => o.account === account && o.name === name && o.profile === profile)
    if (!order) {
      const expiresMs = this.clock.now() + ORDER_LIFETIME_MS
      order = { account, name, replaces, profile, expiresMs, status: 'pending', next: null, chain: '' }
      this.orders.push(order)
    }
    return { ...this.#orderReply(order), status: 201 }
  }

  /** The challenge stays pending during its validation, which cannot be requested again. */
  #validate(order: Order, isValid: boolean): Reply {
    if (order.status === 'invalid') return problem(400, 'malformed')
    if (order.status !== 'pending') return { body: { status: 'valid' } }
    if (order.next) return problem(409, 'conflict')
    order.next = { status: isValid ? 'ready' : 'invalid', polls: POLLS }
    return { body: { status: 'pending' } }
  }

  async #finalize(order: Order, csr: string): Promise<Reply> {
    if (order.status !== 'ready') return problem(403, 'orderNotReady')
    order.status = 'processing'
    order.chain = await this.#issue(csr)
    order.next = { status: 'valid', polls: POLLS }
    return this.#orderReply(order)
  }

  #poll(order: Order): Reply {
    if (order.next && --order.next.polls === 0) {
      order.status = order.next.status
      order.next = null
      if (order.status === 'invalid') this.failedValidations++
    }
    return this.#orderReply(order)
  }

  /** Only the challenge has the reason for a failed validation, and not the order. */
  #authorization(order: Order): Reply {
    const status = ['pending', 'invalid'].includes(order.status) ? order.status : 'valid'
    const error = status === 'invalid' ? problem(400, 'connection').body : undefined
    const id = this.orders.indexOf(order)
    const challenges = [
      { type: 'dns-01', url: `${ORIGIN}/dnsChallenge/${id}`, token: `token${id}`, status, error },
      { type: 'http-01', url: `${ORIGIN}/challenge/${id}`, status, error },
    ]
    return { body: { status, challenges: order.name.startsWith('*.') ? challenges.slice(0, 1) : challenges } }
  }

  #orderReply(order: Order): Reply {
    const { status } = order
    const url = (resource: string): string => `${ORIGIN}/${resource}/${this.orders.indexOf(order)}`
    const certificate = status === 'valid' ? url('certificate') : undefined
    return {
      headers: { location: url('order'), ...(status === 'processing' && { 'retry-after': '3' }) },
      body: { status, authorizations: [url('authz')], finalize: url('finalize'), certificate },
    }
  }

  async #issue(csr: string): Promise<string> {
    const request = new x509.Pkcs10CertificateRequest(new Uint8Array(Buffer.from(csr, 'base64url')))
    const notBeforeMs = this.clock.now() + this.skewMs
    const certificate = await x509.X509CertificateGenerator.create({
      serialNumber: `008${++this.issued}`,
      subject: '',
      issuer: 'CN=Fake CA',
      notBefore: new Date(notBeforeMs),
      notAfter: new Date(notBeforeMs + this.lifetimeMs),
      signingAlgorithm: KEY,
      publicKey: request.publicKey,
      signingKey: (await this.#keys).privateKey,
      extensions: [...request.extensions, new x509.AuthorityKeyIdentifierExtension('0102')],
    })
    return `${certificate.toString('pem')}\n`
  }
}
