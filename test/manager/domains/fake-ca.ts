// An ACME CA on loopback with ARI, profiles and rate limits, which Debian's pebble lacks. It runs on the test's clock.
import 'reflect-metadata'
import { webcrypto } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { text } from 'node:stream/consumers'
import * as x509 from '@peculiar/x509'
import { Agent } from 'undici'
import type { Clock } from '../../../src/common/index.js'

export const DIRECTORY = 'https://ca.test/directory'
const ORIGIN = new URL(DIRECTORY).origin
const KEY = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }

interface Order {
  readonly name: string
  readonly replaces?: string
  readonly profile?: string
  status: string
  chain: string
}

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

export class FakeCa {
  readonly orders: Order[] = []
  /** The resource of each request, and when it came. */
  readonly requests: { readonly resource: string; readonly atMs: number }[] = []
  issued = 0
  lifetimeMs = 90 * 86_400_000
  /** Null: no ARI. */
  window: { readonly startMs: number; readonly endMs: number } | null = null
  unreachableNames = new Set<string>()
  /** Answers instead of the CA. */
  intercept: (resource: string) => Reply | null = () => null
  /** Called when a request was carried out. With true, its response is withheld. */
  withholds: () => boolean = () => false
  readonly #server = createServer((request, response) => void this.#serve(request, response))
  readonly #keys = webcrypto.subtle.generateKey(KEY, true, ['sign', 'verify'])

  constructor(private readonly clock: Clock) {}

  async start(): Promise<void> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
  }

  stop(): void {
    this.#server.close().closeAllConnections()
  }

  /** An agent whose every connection leads to this CA, whatever the URL. */
  agent(): Agent {
    const { port } = this.#server.address() as AddressInfo
    return new Agent({
      connect: (_, done) => {
        const socket = connect(port, '127.0.0.1', () => done(null, socket)).once('error', (e) => done(e, null))
      },
    })
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const [, resource = '', id = ''] = request.url!.split('/')
    const jws = await text(request).catch(() => '')
    const payload = Buffer.from(jws === '' ? '' : JSON.parse(jws).payload, 'base64url').toString()
    this.requests.push({ resource, atMs: this.clock.now() })
    const reply = this.intercept(resource) ?? (await this.#handle(resource, id, JSON.parse(payload || '{}')))
    if (this.withholds()) return
    response.writeHead(reply.status ?? 200, { 'replay-nonce': `n${this.requests.length}`, ...reply.headers })
    response.end(typeof reply.body === 'string' ? reply.body : JSON.stringify(reply.body ?? {}))
  }

  async #handle(resource: string, id: string, payload: Record<string, never>): Promise<Reply> {
    const order = this.orders[Number(id)]!
    switch (resource) {
      case 'directory': {
        const urls = ['newNonce', 'newAccount', 'newOrder', ...(this.window ? ['renewalInfo'] : [])]
        const meta = { profiles: { shortlived: '' } }
        return { body: { ...Object.fromEntries(urls.map((name) => [name, `${ORIGIN}/${name}`])), meta } }
      }
      case 'newAccount':
        return { status: 201, headers: { location: `${ORIGIN}/account/1` } }
      case 'newOrder': {
        const { identifiers, replaces, profile } = payload
        if (replaces && this.orders.some((o) => o.replaces === replaces)) return problem(409, 'alreadyReplaced')
        const name = (identifiers as unknown as [{ value: string }])[0].value
        const index = this.orders.push({ name, replaces, profile, status: 'pending', chain: '' }) - 1
        return { ...this.#orderReply(String(index)), status: 201, headers: { location: `${ORIGIN}/order/${index}` } }
      }
      case 'authz': {
        const status = ['pending', 'invalid'].includes(order.status) ? order.status : 'valid'
        const error = problem(400, 'connection').body
        return { body: { status, challenges: [{ type: 'http-01', url: `${ORIGIN}/challenge/${id}`, status, error }] } }
      }
      case 'challenge':
        order.status = this.unreachableNames.has(order.name) ? 'invalid' : 'ready'
        return {}
      case 'finalize':
        if (order.status !== 'ready') return problem(403, 'orderNotReady')
        order.status = 'processing'
        order.chain = await this.#issue(payload.csr!)
        order.status = 'valid'
        return this.#orderReply(id)
      case 'order':
        return this.#orderReply(id)
      case 'certificate':
        return { body: order.chain }
      case 'renewalInfo': {
        const [start, end] = [this.window!.startMs, this.window!.endMs].map((ms) => new Date(ms).toISOString())
        return { headers: { 'retry-after': '86400' }, body: { suggestedWindow: { start, end } } }
      }
      default:
        return {}
    }
  }

  #orderReply(id: string): Reply {
    const [finalize, certificate, authz] = ['finalize', 'certificate', 'authz'].map((name) => `${ORIGIN}/${name}/${id}`)
    return { body: { status: this.orders[Number(id)]!.status, authorizations: [authz], finalize, certificate } }
  }

  async #issue(csr: string): Promise<string> {
    const request = new x509.Pkcs10CertificateRequest(new Uint8Array(Buffer.from(csr, 'base64url')))
    const certificate = await x509.X509CertificateGenerator.create({
      serialNumber: `008${++this.issued}`,
      subject: 'CN=leaf',
      issuer: 'CN=Fake CA',
      notBefore: new Date(this.clock.now()),
      notAfter: new Date(this.clock.now() + this.lifetimeMs),
      signingAlgorithm: KEY,
      publicKey: request.publicKey,
      signingKey: (await this.#keys).privateKey,
      extensions: [...request.extensions, new x509.AuthorityKeyIdentifierExtension('0102')],
    })
    return `${certificate.toString('pem')}\n`
  }
}
