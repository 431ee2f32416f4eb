// A route with a hold behind the real HAProxy, and an application that records what it gets.
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import http from 'node:http'
import type { ExecutionContext } from 'ava'
import { type DomainRoute, GatewayAssignment, NetworkEndpoint, RouteHold } from '#proto'
import { RELEASE_INTERVAL_MS } from '../../../src/worker/gateway/options.js'
import { until } from '../../support/until.js'
import { type ProxyKit, site } from './proxy-kit.js'

export interface SiteState extends Partial<DomainRoute> {
  /** The id of the leader's hold. */
  readonly holdId?: string
  /** The ready task; "" for none. */
  readonly task?: string
  /** The prefixes of further routes of a.test. */
  readonly paths?: readonly string[]
  /** A change of it reloads HAProxy. */
  readonly isDraining?: boolean
}

export class HeldSite {
  /** The requests that have arrived whole. */
  readonly received: { readonly url: string; readonly bytes: number; readonly headers: http.IncomingHttpHeaders }[] = []
  /** Completes the responses to /slow. */
  finishSlow = (): void => {}
  port = 0
  readonly server = http.createServer((request, response) => {
    let bytes = 0
    request.on('data', (chunk: Buffer) => {
      bytes += chunk.length
    })
    request.on('end', () => {
      this.received.push({ url: request.url!, bytes, headers: request.headers })
      if (request.url === '/slow') this.finishSlow = () => void response.end('slow')
      else response.end('ok')
    })
  })

  constructor(readonly kit: ProxyKit) {}

  static async start(kit: ProxyKit, state: SiteState = {}): Promise<HeldSite> {
    const held = new HeldSite(kit)
    held.port = await kit.listen(held.server)
    await held.apply(state)
    return held
  }

  get urls(): string[] {
    return this.received.map(({ url }) => url).sort()
  }

  /** Applies the routes a.test, which may be held, and plain.test. */
  apply({ holdId, task = 'web', isDraining = false, paths = [], ...route }: SiteState = {}): Promise<void> {
    const { port } = this
    const hold = holdId ? RouteHold.create({ id: holdId }) : null
    const routes = ['', ...paths].map((path) => ({ path, port, holdLimitMs: 300_000, hold, ...route }))
    const domains = [site('a.test', ...routes), site('plain.test', { port })]
    const endpoints = task
      ? [NetworkEndpoint.create({ id: task, serviceId: 'web', address: '127.0.0.1', ready: true })]
      : []
    return this.kit.apply(domains, { endpoints, assignment: GatewayAssignment.create({ isDraining }) })
  }

  /** Begins a POST to a.test. */
  open(path: string, headers: http.OutgoingHttpHeaders = {}): http.ClientRequest {
    const target = { host: '127.0.0.1', port: this.kit.ports.http, path, agent: false }
    return http.request({ ...target, method: 'POST', headers: { host: 'a.test', ...headers } })
  }

  /** Resolves with the status; 0 without a response. */
  async post(path: string, body: string | Buffer = path): Promise<number> {
    const request = this.open(path).end(body)
    const [response] = await once(request, 'response').catch(() => [null])
    request.on('error', () => {}).destroy()
    return response?.statusCode ?? 0
  }

  /** How many requests are in the newest process's hold. */
  async waiting(): Promise<number> {
    const table = await this.kit.command('show table waiting')
    return [...table.matchAll(/conn_cur=(\d+)/g)].reduce((sum, [, count]) => sum + Number(count), 0)
  }

  untilWaiting(count: number): Promise<unknown> {
    return until(`${count} requests wait`, async () => (await this.waiting()) === count, 8000)
  }

  /** The resident memory of HAProxy's worker. */
  async memoryBytes(): Promise<number> {
    return 1024 * Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${await this.kit.pid()}/status`, 'utf8'))![1])
  }
}

interface ManyClients {
  readonly clients: number
  readonly routes: number
  /** How many of them may wait. */
  readonly limit: number
  readonly bodyBytes?: number
}

/** Checks the limit of waiting requests, their memory, and that each is delivered once or refused. */
export async function checkManyClients(t: ExecutionContext, kit: ProxyKit, options: ManyClients): Promise<void> {
  const { clients, routes, limit, bodyBytes = 10 } = options
  const paths = Array.from({ length: routes }, (_, i) => `/r${i}`)
  const held = await HeldSite.start(kit, { paths, holdId: 'h1' })
  const [before, body] = [await held.memoryBytes(), Buffer.alloc(bodyBytes)]
  const statuses = new Map<string, number>()
  const all: Promise<unknown>[] = []
  for (let i = 1; i <= clients; i++) {
    const url = `${paths[i % routes]}/${i}`
    all.push(held.post(url, body).then((status) => statuses.set(url, status)))
    if (i % 100 === 0) await until('all wait or are refused', async () => statuses.size + (await held.waiting()) === i)
  }
  await until('those above the limit are refused', () => clients - statuses.size <= limit)
  const [waiting, growthBytes] = [clients - statuses.size, (await held.memoryBytes()) - before]
  t.log(`${waiting} of ${clients} wait in ${Math.round(growthBytes / 2 ** 20)} MiB`)
  // Threads that count at the same time may both refuse.
  t.true(waiting > 0.9 * limit)
  t.true(growthBytes < 2 ** 25 + limit * 2 ** 19)
  // The client of an upload may see the end of its connection before the response.
  t.true([...statuses.values()].every((status) => status === 503 || (status === 0 && bodyBytes > 10)))
  const releasedMs = Date.now()
  await held.apply({ paths })
  await Promise.all(all)
  t.true(Date.now() - releasedMs > (0.9 * waiting * RELEASE_INTERVAL_MS) / routes)
  t.is(held.urls.length, waiting)
  t.deepEqual(held.urls, [...statuses].flatMap(([url, status]) => (status === 200 ? url : [])).sort())
}
