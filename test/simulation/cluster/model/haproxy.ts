// A host's HAProxy: it passes requests to tasks, holds them, and counts the responses (docs/internals/gateway.md).
// The state that it serves, and what the daemon makes of its counters, come from the real code.
import type { TaskResponses } from '#proto'
import type { RoutePaths } from '../../../../src/common/api/rehearsal.js'
import type { GatewayProxy, ProxyStatus, RouteStats } from '../../../../src/worker/gateway/contract.js'
import { backendName } from '../../../../src/worker/gateway/haproxy-maps.js'
import { parsePaths } from '../../../../src/worker/gateway/haproxy-paths.js'
import type { ClientResponses, ServerCounters } from '../../../../src/worker/gateway/haproxy-responses.js'
import type { StatsRow } from '../../../../src/worker/gateway/haproxy-socket.js'
import { withHolds } from '../../../../src/worker/gateway/holds.js'
import { HOLD_POLL_MS } from '../../../../src/worker/gateway/options.js'
import {
  type Backend,
  closureIdsOf,
  type DesiredState,
  initialState,
  nextState,
  type ProxyState,
} from '../../../../src/worker/gateway/proxy-state.js'
import { ResponseMeter } from '../../../../src/worker/gateway/response-meter.js'
import { routeStats } from '../../../../src/worker/gateway/route-stats.js'
import type { Container } from './container.js'
import type { Host } from './host.js'
import { connect, type HttpRequest, type HttpResponse, HttpServers } from './http.js'
import { START_MS } from './process.js'

/** `retries` of the configuration, and the pause before a retry on the same server, in ms. */
const RETRIES = 3
const RETRY_MS = 1000

/** The statistics of a backend or a server slot. */
class Row implements StatsRow, ClientResponses {
  readonly responses: Record<string, number> = {}
  readonly responseMs = 0
  readonly address = ''
  readonly unanswered = 0
  readonly repeatedErrors = 0
  readonly openStreams = 0
  readyServers = 0
  connectErrors = 0
  responseErrors = 0
  active = 0
  requests = 0
  successes = 0
  errors = 0

  count(status: number): void {
    const name = `${Math.floor(status / 100)}xx`
    this.responses[name] = (this.responses[name] ?? 0) + 1
  }
}

/** It outlives the daemon, but not a reboot. */
export class SimulatedHaproxy implements GatewayProxy {
  /** How long a change takes to apply, in ms. */
  applyMs = 0
  readonly #boots: number
  #state: ProxyState | null = null
  #status: ProxyStatus | null = null
  #turn = 0
  /** By BACKEND and BACKEND/SERVER. */
  readonly #rows = new Map<string, Row>()
  /** The number of held requests, by BACKEND/EXPIRY. */
  readonly #held = new Map<string, number>()
  /** The table `paths`, by domain and path: the successful GET requests, and those of them that a browser has sent. */
  readonly #paths = new Map<string, { gpc0: number; gpt0: number }>()
  readonly #meter = new ResponseMeter()

  constructor(private readonly host: Host) {
    this.#boots = host.boots
    this.#meter.reset()
  }

  get isRunning(): boolean {
    return this.#state !== null && this.#boots === this.host.boots
  }

  get #nowMs(): number {
    return START_MS + this.host.sim.time.now + this.host.clockOffsetMs
  }

  async apply(desired: DesiredState | null): Promise<ProxyStatus | null> {
    if (!desired) return this.#status
    if (this.applyMs > 0) await this.host.sim.clock.sleep(this.applyMs)
    await this.countResponses()
    const next = (this.#state && nextState(this.#state, desired)) ?? initialState(desired)
    this.#state = withHolds(next, this.#state, this.#nowMs)
    this.#status = {
      revision: desired.assignment.revision,
      domainsVersion: Math.max(0, ...desired.domains.map(({ version }) => version)),
      proxyVersion: '3.0',
      rejected: {},
      closureIds: closureIdsOf(this.#state),
    }
    return this.#status
  }

  async remove(): Promise<void> {
    this.#state = null
    this.#status = null
  }

  waitForExit(): Promise<void> {
    return new Promise(() => {})
  }

  async stats(): Promise<RouteStats[]> {
    const counters = { stats: this.#rows, responses: this.#rows, held: this.#held, nowMs: this.#nowMs }
    return (this.#state?.backends ?? []).map((backend) => {
      this.#row(backend).readyServers = backend.servers.filter(({ isReady }) => isReady).length
      return routeStats(backend, counters)!
    })
  }

  async countResponses(): Promise<void> {
    const counters = [...this.#rows].map(([name, row]): [string, ServerCounters] => [
      name,
      { ...row, errors: row.errors + row.connectErrors },
    ])
    if (this.#state) this.#meter.add(new Map(counters), this.#state, this.host.sim.time.now)
  }

  takeResponses(): TaskResponses[] {
    return this.#meter.take(this.host.sim.time.now)
  }

  async visitedPaths(): Promise<RoutePaths[]> {
    const lines = [...this.#paths].map(
      ([key, { gpc0, gpt0 }]) => `0x0: key=${key} use=0 exp=0 gpt0=${gpt0} gpc0=${gpc0} gpc1=0\n`,
    )
    return parsePaths({ pages: lines.join(''), api: '' }, this.#state?.backends ?? [])
  }

  async check(route: Pick<RouteStats, 'domain' | 'path'>, signal: AbortSignal, path?: string): Promise<number | null> {
    const backend = this.#backend(route.domain)
    if (!backend) return null
    const request = { method: 'GET', path: path ?? backend.checkPath ?? '/', client: 'shoal' } as const
    const aborted = new Promise<null>((resolve) => signal.addEventListener('abort', () => resolve(null)))
    return Promise.race([this.#forward(route.domain, request).then(({ status }) => status), aborted])
  }

  async findStreamServers(): Promise<string[]> {
    return []
  }

  /** Answers a client's request. */
  async request(domain: string, request: HttpRequest): Promise<HttpResponse> {
    await this.#hold(domain)
    const response = await this.#forward(domain, request)
    if (request.method !== 'GET' || response.status >= 400) return response
    const counts = this.#paths.getOrInsert(domain + request.path, { gpc0: 0, gpt0: 0 })
    counts.gpc0++
    if (request.client === 'browser' && response.status === 200) counts.gpt0++
    return response
  }

  #backend(domain: string): Backend | undefined {
    return this.#state?.backends.find((backend) => backend.domain === domain)
  }

  #row({ index }: Backend, slot?: number): Row {
    const name = backendName(index) + (slot === undefined ? '' : `/s${slot}`)
    return this.#rows.getOrInsertComputed(name, () => new Row())
  }

  /** Waits until the route's hold has ended, or the request has waited for as long as the route allows. */
  async #hold(domain: string): Promise<void> {
    const { index = 0, heldUntilMs = 0, holdLimitMs = 0 } = this.#backend(domain) ?? {}
    if (heldUntilMs <= this.#nowMs) return
    const key = `${backendName(index)}/${heldUntilMs}`
    this.#held.set(key, (this.#held.get(key) ?? 0) + 1)
    const endMs = this.#nowMs + holdLimitMs
    while (this.#backend(domain)?.heldUntilMs && this.#nowMs < endMs) await this.host.sim.clock.sleep(HOLD_POLL_MS)
  }

  /** Sends a request to the ready servers in turn, until one accepts the connection. */
  async #forward(domain: string, request: HttpRequest): Promise<HttpResponse> {
    const { sim } = this.host
    for (let attempt = 0; ; attempt++) {
      const backend = this.#backend(domain)
      if (!backend) return { status: 404 }
      const slots = backend.servers.flatMap(({ isReady }, slot) => (isReady ? slot : []))
      const slot = slots[this.#turn++ % slots.length]
      const container = slot === undefined ? null : connect(this.host, backend.servers[slot]!.taskId)
      if (container) return this.#send(container, request, [this.#row(backend), this.#row(backend, slot)])
      if (slot === undefined || attempt === RETRIES) {
        this.#row(backend).count(503)
        if (slot !== undefined) for (const row of [this.#row(backend), this.#row(backend, slot)]) row.connectErrors++
        return { status: 503 }
      }
      if (slots.length === 1) await sim.clock.sleep(RETRY_MS)
    }
  }

  async #send(container: Container, request: HttpRequest, [backend, server]: [Row, Row]): Promise<HttpResponse> {
    for (const row of [backend, server]) {
      row.requests++
      row.active++
    }
    const response = await this.host.sim.state(HttpServers).send(container, request)
    for (const row of [backend, server]) {
      row.active--
      if (!response) row.responseErrors++
    }
    backend.count(response?.status ?? 502)
    if (response) server.count(response.status)
    if (response && request.client !== 'shoal') server[response.status >= 500 ? 'errors' : 'successes']++
    return response ?? { status: 502 }
  }
}
