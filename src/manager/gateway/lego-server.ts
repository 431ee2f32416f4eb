// lego has no command that only creates a TXT record. So it runs against this ACME server on loopback, which offers it
// the CA's challenge, and the order itself stays with Shoal's client (docs/internals/gateway.md).
import { createPublicKey } from 'node:crypto'
import { once } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { flattenedVerify } from 'jose'
import type { Clock } from '../../common/index.js'
import type { DnsChallenge } from '../objects/index.js'
import { newKey } from './certificate.js'
import { createInternalRoot, issueInternal } from './x509.js'

/** The name in the server's certificate. */
export const SERVER_NAME = 'lego.localhost'
const REQUEST_BYTES_MAX = 16 * 1024
/** How long a response waits for the end of the challenge, in ms. It is below lego's HTTP timeout. */
const LONG_POLL_MS = 10_000
/** lego polls an authorization for this many times its Retry-After. */
const RETRY_AFTER_FACTOR = 100
const ENDED = { type: 'urn:ietf:params:acme:error:unauthorized', detail: 'Shoal completes the order', status: 403 }

export interface LegoServerOptions {
  /** With an empty token, the order is refused, so that lego exits before it creates a record. */
  readonly challenge: DnsChallenge
  /** How long lego may have to keep the record, in ms. */
  readonly keepMs: number
  /** lego has read its files and set up the provider. */
  readonly onOrder: () => Promise<void>
  /** The record has propagated. It may be called more than once. */
  readonly onRecord: () => void
}

/** Serves one challenge to one lego process. Only requests that are signed with the account key have an effect. */
export class LegoServer {
  readonly #ended = new AbortController()
  #origin = ''
  #isValidating = false

  private constructor(
    private readonly server: Server,
    /** In PEM. */
    readonly root: string,
    private readonly options: LegoServerOptions,
    private readonly clock: Clock,
  ) {}

  static async start(options: LegoServerOptions, clock: Clock): Promise<LegoServer> {
    const [rootKey, key, nowMs] = [newKey(), newKey(), clock.now()]
    const root = await createInternalRoot({ key: rootKey, clusterId: 'lego', suffixes: [SERVER_NAME], nowMs })
    const cert = await issueInternal({ cert: root, key: rootKey }, { name: SERVER_NAME, key, nowMs })
    const server = createServer({ cert, key, ca: [] })
    const self = new LegoServer(server, root, options, clock)
    server.on('request', (request, response) => self.#serve(request, response).catch(() => response.destroy()))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    self.#origin = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
    return self
  }

  get directory(): string {
    return `${this.#origin}/directory`
  }

  /** Reports the challenge as invalid, upon which lego removes the record and exits. */
  endChallenge(): void {
    this.#ended.abort()
  }

  close(): void {
    this.endChallenge()
    this.server.close().closeAllConnections()
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { challenge, keepMs, onOrder, onRecord } = this.options
    const url = (resource: string): string => `${this.#origin}/${resource}`
    const reply = (status: number, body: object, headers: Record<string, string> = {}): void =>
      void response.writeHead(status, { 'replay-nonce': 'none', ...headers }).end(JSON.stringify(body))
    if (request.method !== 'POST')
      return reply(200, { newNonce: url('nonce'), newAccount: url('account'), newOrder: url('order') })
    if (!(Number(request.headers['content-length']) <= REQUEST_BYTES_MAX)) return reply(413, {})
    await flattenedVerify(JSON.parse(await text(request)), createPublicKey(challenge.accountKey))

    const identifier = { type: 'dns', value: challenge.name }
    if (request.url === '/account') return reply(200, { status: 'valid' }, { location: url('account') })
    if (request.url === '/order') {
      await onOrder()
      if (challenge.token === '') return reply(403, ENDED)
      const order = { status: 'pending', identifiers: [identifier], authorizations: [url('authorization')] }
      return reply(201, order, { location: url('order') })
    }
    if (request.url === '/challenge') {
      this.#isValidating = true
      onRecord()
    }
    // It rejects when the challenge ends.
    if (this.#isValidating) await this.clock.sleep(LONG_POLL_MS, this.#ended.signal).catch(() => {})
    const state = this.#ended.signal.aborted ? { status: 'invalid', error: ENDED } : { status: 'pending' }
    const offered = { type: 'dns-01', url: url('challenge'), token: challenge.token, ...state }
    if (request.url !== '/challenge') return reply(200, { status: state.status, identifier, challenges: [offered] })
    const retryAfter = String(Math.ceil(keepMs / 1000 / RETRY_AFTER_FACTOR))
    reply(200, offered, { link: `<${url('authorization')}>;rel="up"`, 'retry-after': retryAfter })
  }
}
