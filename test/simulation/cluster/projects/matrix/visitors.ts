import { DataPath } from '../../model/data-path.js'
import type { HttpRequest, HttpResponse } from '../../model/http.js'
import type { Simulation } from '../../simulation.js'
import { CRON_PATH } from './programs.js'

export const DOMAIN = 'shop.internal'

const REQUESTS: readonly HttpRequest[] = [
  ...['/', '/products', '/about', '/cart'].map((path) => ({ method: 'GET', path, client: 'browser' }) as const),
  { method: 'POST', path: '/order', client: 'browser' },
]
const VISIT_INTERVAL_MS = 200
const CRON_INTERVAL_MS = 3000
/** How long a visitor waits for a response. */
const TIMEOUT_MS = 90_000

/** One request of a visitor. Its times are the simulation's. */
export interface Visit {
  readonly request: HttpRequest
  readonly sentMs: number
  /** These are absent until the response has arrived. After a timeout, the status is 0. */
  endedMs?: number
  status?: number
  /** The number of the release that has answered. The error page of a proxy has none. */
  release?: number
}

/** Browsers that use the shop through all gateways in turn, and a scheduler that requests `CRON_PATH`. */
export class Visitors {
  visits: Visit[] = []
  #turn = 0

  constructor(private readonly sim: Simulation) {
    sim.clock.every(VISIT_INTERVAL_MS, () => void this.#visit(REQUESTS[++this.#turn % REQUESTS.length]!))
    sim.clock.every(CRON_INTERVAL_MS, () => void this.#send({ method: 'GET', path: CRON_PATH, client: 'program' }))
  }

  /** Whether this release has answered all requests of the last `ms` with 200. */
  isServedBy(release: number, ms: number): boolean {
    const { now } = this.sim.time
    const recent = this.visits.filter(({ sentMs, endedMs }) => sentMs > now - ms && (endedMs || sentMs < now - 1000))
    return recent.length > ms / 1000 && recent.every((visit) => visit.status === 200 && visit.release === release)
  }

  async #visit(request: HttpRequest): Promise<void> {
    const { time } = this.sim
    const visit: Visit = { request, sentMs: time.now }
    this.visits.push(visit)
    const { status, body } = await this.#send(request)
    Object.assign(visit, { endedMs: time.now, status }, body && { release: Number(body) })
  }

  async #send(request: HttpRequest): Promise<HttpResponse> {
    const running = [...this.sim.state(DataPath).proxies].filter(([, proxy]) => proxy.isRunning)
    // A gateway without its daemon keeps its last routes, so it fails requests during any update.
    const connected = running.filter(([host]) => host.isConnected)
    const gateways = connected.length > 0 ? connected : running
    const [, proxy] = gateways[this.#turn % gateways.length] ?? []
    if (!proxy) return { status: 0 }
    const timeout = Promise.withResolvers<HttpResponse>()
    using _timer = this.sim.clock.after(TIMEOUT_MS, () => timeout.resolve({ status: 0 }))
    return await Promise.race([proxy.request(DOMAIN, request), timeout.promise])
  }
}
