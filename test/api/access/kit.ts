// The API in front of real managers, with a fake engine.
import { generateKeyPairSync } from 'node:crypto'
import { once } from 'node:events'
import { Agent, type IncomingMessage, request, type Server } from 'node:http'
import { connect } from 'node:net'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import { text } from 'node:stream/consumers'
import { connect as connectTls } from 'node:tls'
import { type Api, type ApiModules, createApi } from '../../../src/api/index.js'
import { bindUser } from '../../../src/cli/system/bind-user.js'
import { type Clock, notFound, nullLogger, systemClock, unlessAborted } from '../../../src/common/index.js'
import type { EngineEvent } from '../../../src/engine/index.js'
import type { LabManager } from '../../manager/lab.js'

export interface Response {
  readonly status: number
  readonly text: string
  // biome-ignore lint/suspicious/noExplicitAny: tests read arbitrary fields
  readonly json: any
}

/** Opens a new connection for each request. */
export class Client {
  constructor(readonly dial: () => Promise<Duplex>) {}

  async open(method: string, path: string, body?: object): Promise<IncomingMessage> {
    const connection = await this.dial()
    const agent = Object.assign(new Agent(), { createConnection: () => connection })
    const sent = request({ agent, method, path, headers: body ? { 'Content-Type': 'application/json' } : {} })
    sent.end(body && JSON.stringify(body))
    connection.resume()
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    return response
  }

  async call(method: string, path: string, body?: object): Promise<Response> {
    const response = await this.open(method, path, body)
    const all = await text(response)
    const isJson = all !== '' && response.headers['content-type'] === 'application/json'
    return { status: response.statusCode!, text: all, json: isJson ? JSON.parse(all) : null }
  }

  /** The JSON of a response. @throws unless the request succeeds */
  async ok(method: string, path: string, body?: object): Promise<Response['json']> {
    const { status, text: message, json } = await this.call(method, path, body)
    if (status >= 300) throw new Error(`${method} ${path}: ${status} ${message}`)
    return json
  }
}

export class ManagerApi {
  /** What `GET /events` sends. */
  readonly events: EngineEvent[] = []
  /** What the engine says of its images, by name. */
  readonly images = new Map<string, { readonly project: string }>()
  readonly root = new Client(async () => connect(this.#path('root')))
  readonly discovery = new Client(async () => connect(this.#path('discovery')))
  /** The classic builder. Its builds run until they are cancelled. */
  readonly builder = {
    build: (_: unknown, { signal }: { signal: AbortSignal }) => unlessAborted(new Promise(() => {}), signal),
  }
  #api!: Api

  private constructor(private readonly at: LabManager) {}

  static async start(at: LabManager, clock: Clock = systemClock): Promise<ManagerApi> {
    const made = new ManagerApi(at)
    made.#api = await createApi(made.#modules(clock))
    const listen = (server: Server, name: string) => once(server.listen(made.#path(name)), 'listening')
    await Promise.all([listen(made.#api.listener(), 'root'), listen(made.#api.discoveryListener(), 'discovery')])
    return made
  }

  serveUsers(): void {
    this.#api.serveUsers()
  }

  /** The path of the socket with all rights. */
  get socket(): string {
    return this.#path('root')
  }

  /** As by `dial-stdio --as`. */
  as(user: string): Client {
    return new Client(async () => {
      const socket = connect(this.#path('root'))
      await bindUser(socket, user)
      return socket
    })
  }

  /** Creates or updates a user with a new key, and returns a client with its certificate. */
  async withKey(path: string, body: object): Promise<Client> {
    const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    const PublicKey = publicKey.export({ type: 'spki', format: 'der' }).toString('base64')
    const { Host, Certificate: cert, CACertificate: ca } = await this.root.ok('POST', path, { ...body, PublicKey })
    const { hostname: host, port } = new URL(Host)
    const key = privateKey.export({ type: 'pkcs8', format: 'pem' })
    return new Client(async () => connectTls({ host, port: Number(port), ca, cert, key }))
  }

  close(): Promise<void> {
    return this.#api.close()
  }

  #path(name: string): string {
    return join(this.at.dir, `${name}.sock`)
  }

  #modules(clock: Clock): ApiModules {
    const { at, events } = this
    const engine = {
      containers: {
        list: () => [],
        get(reference: string): never {
          throw notFound('noSuchContainer', `No such container: ${reference}`)
        },
      },
      networks: { networks: () => [], endpoints: () => [], requireDriver: async () => {} },
      images: { get: async () => null, identify: async (name: string) => this.images.get(name) ?? null },
      volumes: { copies: {} },
      events: { subscribe: () => events },
    }
    const cluster = {
      state: () => ({ localNodeState: 'active', controlAvailable: true, nodeId: at.identity.nodeId, nodeAddress: '' }),
      control: () => at.manager.control,
      features: () => at.manager.features,
      nodeProxy: () => at.manager.nodeProxy,
      monitoring: () => at.manager.monitoring,
    }
    const facts = { name: 'm', version: '1', web: { origins: [], names: [] } }
    return {
      authorizers: () => [],
      backups: {},
      builder: this.builder,
      engine,
      cluster,
      facts,
      clock,
      logger: nullLogger,
    } as unknown as ApiModules
  }
}

/** Resolves when the server has ended or closed the response. */
export const closed = (response: IncomingMessage): Promise<void> =>
  new Promise((resolve) =>
    response
      .on('error', () => {})
      .once('close', resolve)
      .resume(),
  )
