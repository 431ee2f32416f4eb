// The part of DigitalOcean's API that examples/address-job/reserved-ip.sh uses, after its OpenAPI specification
// (github.com/digitalocean/openapi). As a program: mock-digitalocean.js HOST PORT DROPLET_ADDRESS...
import { createServer, type IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'

export const TOKEN = 'test-token'
export const RESERVED_IP = '203.0.113.100'
const REGION = { slug: 'ams3' }

type Response = readonly [status: number, body: object]

export class MockDigitalOcean {
  /** The Droplet that has the address. A Droplet's id is its position in `addresses`, from 1. */
  dropletId: number | null = null
  /** The Droplet of the pending action, which ends when it is read. */
  pendingId: number | null = null
  result: 'completed' | 'errored' = 'completed'
  actions = 0
  readonly server = createServer((request, response) => {
    void text(request).then((body) => {
      const [status, json] = this.#respond(request, body)
      response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(json))
    })
  })
  readonly #droplets: readonly { readonly id: number }[]

  constructor(addresses: readonly string[]) {
    this.#droplets = addresses.map((ip_address, i) => ({
      id: i + 1,
      region: REGION,
      networks: { v4: [{ ip_address, type: 'public' }], v6: [] },
    }))
  }

  #respond({ method, url, headers }: IncomingMessage, body: string): Response {
    if (headers.authorization !== `Bearer ${TOKEN}`) return [401, { id: 'unauthorized', message: 'wrong token' }]
    const target = new URL(url!, `http://${headers.host}`)
    const path = `/v2/reserved_ips/${RESERVED_IP}`
    switch (`${method} ${target.pathname}`) {
      case 'GET /v2/droplets':
        return this.#listDroplets(target)
      case `GET ${path}`: {
        const droplet = this.#droplets.find(({ id }) => id === this.dropletId) ?? null
        return [200, { reserved_ip: { ip: RESERVED_IP, region: REGION, droplet, locked: this.pendingId !== null } }]
      }
      case `POST ${path}/actions`:
        return this.#assign(headers['content-type'] === 'application/json' ? JSON.parse(body) : {})
      case `GET ${path}/actions/${this.actions}`:
        if (this.result === 'completed') this.dropletId = this.pendingId ?? this.dropletId
        this.pendingId = null
        return [200, { action: { id: this.actions, status: this.result } }]
      default:
        return [404, { id: 'not_found', message: 'no such resource' }]
    }
  }

  #listDroplets(url: URL): Response {
    const size = Math.min(200, Number(url.searchParams.get('per_page') ?? 20))
    const page = Number(url.searchParams.get('page') ?? 1)
    const total = this.#droplets.length
    url.searchParams.set('page', String(page + 1))
    const links = page * size < total ? { pages: { next: url.href } } : {}
    return [200, { droplets: this.#droplets.slice((page - 1) * size, page * size), links, meta: { total } }]
  }

  #assign({ type, droplet_id }: { readonly type?: string; readonly droplet_id?: number }): Response {
    if (type !== 'assign' || this.pendingId !== null || !this.#droplets.some(({ id }) => id === droplet_id))
      return [422, { id: 'unprocessable_entity', message: 'invalid action, or another one is pending' }]
    this.pendingId = droplet_id!
    return [201, { action: { id: ++this.actions, status: 'in-progress' } }]
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [host, port, ...addresses] = process.argv.slice(2)
  new MockDigitalOcean(addresses).server.listen(Number(port), host)
}
