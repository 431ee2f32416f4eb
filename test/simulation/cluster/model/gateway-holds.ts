// The holds of a host's gateway. The rules and the reports are the real ones; HAProxy's requests are modelled.
import { type GatewayUpdate, NetworkEndpoint, type ServedDomain } from '#proto'
import type { RoutePaths } from '../../../../src/common/api/rehearsal.js'
import { intBetween } from '../../../../src/common/index.js'
import type { RouteStats } from '../../../../src/worker/gateway/contract.js'
import { HoldMonitor } from '../../../../src/worker/gateway/hold-monitor.js'
import { holdStats, withHolds } from '../../../../src/worker/gateway/holds.js'
import { closureIdsOf, initialState, type ProxyState } from '../../../../src/worker/gateway/proxy-state.js'
import type { Host } from './host.js'
import type { Process } from './process.js'

/** How long the requests that run at the start of a hold take, in ms. */
const REQUEST_MAX_MS = 3000

/** The gateways of all hosts, for `sim.state`. */
export class Gateways {
  readonly byHost = new Map<Host, GatewayHolds>()
  /** The domains whose requests each host's proxy passes on. It keeps that state without its daemon. */
  readonly openDomains = new Map<Host, ReadonlySet<string>>()
  /** What each gateway reports as the paths that visitors use. */
  readonly visitedPaths: RoutePaths[] = []
}

export class GatewayHolds {
  readonly #domains = new Map<string, ServedDomain>()
  /** The time at which each hold's running requests have finished. */
  readonly #drainedMs = new Map<string, number>()
  readonly #monitor: HoldMonitor
  #state: ProxyState | null = null
  #report = (): void => {}

  constructor(
    private readonly host: Host,
    private readonly process: Process,
  ) {
    this.#monitor = new HoldMonitor({ clock: process, stats: async () => this.stats(), onChange: () => this.#report() })
    host.sim.state(Gateways).byHost.set(host, this)
  }

  get drainedIds(): string[] {
    return this.#monitor.drainedIds
  }

  /** Whether the gateway would hold the domain's requests if its last ready task were stopped now. */
  canHold(name: string): boolean {
    return this.#state?.backends.some(({ domain, holdLimitMs }) => domain === name && holdLimitMs) ?? false
  }

  /** Sends the node's description. */
  report(): void {
    this.#report()
  }

  get closureIds(): string[] {
    return this.#state ? closureIdsOf(this.#state) : []
  }

  /** Applies an update of the gateway. Each route has a ready task here, so only the leader's holds apply. */
  apply({ assignment, full, domains, removedDomains }: GatewayUpdate, report: () => void): void {
    this.#report = report
    if (full || !assignment) this.#domains.clear()
    for (const domain of domains) this.#domains.set(domain.name, { ...domain, pem: '' })
    for (const name of removedDomains) this.#domains.delete(name)
    const open = [...this.#domains.values()].filter(({ routes }) => !routes.some((route) => route.closure))
    this.host.sim.state(Gateways).openDomains.set(this.host, new Set(open.map(({ name }) => name)))
    const all = [...this.#domains.values()].filter(({ routes }) =>
      routes.some((route) => route.holdLimitMs > 0 || route.closure),
    )
    const endpoints = all.flatMap(({ routes }) =>
      routes.map(({ serviceId }) => NetworkEndpoint.create({ id: serviceId, serviceId, ready: true })),
    )
    const nowMs = this.process.now()
    this.#state = assignment && withHolds(initialState({ assignment, domains: all, endpoints }), this.#state, nowMs)
    for (const { holdId } of this.#state?.backends ?? [])
      if (holdId && !this.#drainedMs.has(holdId))
        this.#drainedMs.set(holdId, nowMs + intBetween(this.host.sim.rng, 0, REQUEST_MAX_MS))
    this.#monitor.update(all)
  }

  stats(): RouteStats[] {
    const nowMs = this.process.now()
    return (this.#state?.backends ?? []).map((backend) => {
      const running = Number(nowMs < (this.#drainedMs.get(backend.holdId ?? '') ?? 0))
      const hold = holdStats(backend, { held: new Map(), running, nowMs })
      const counters = { responses: {}, connectErrors: 0, responseErrors: 0, responseMs: 0, readyServers: 1 }
      return { domain: backend.domain, path: backend.path, ...counters, ...(hold && { hold }) }
    })
  }
}
