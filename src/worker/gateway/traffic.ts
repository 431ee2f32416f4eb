import { DomainUsage } from '#proto'
import { USAGE_REPORT_DOMAINS_MAX } from '../../common/rules/usage.js'
import type { RouteStats } from './contract.js'

interface Counts {
  readonly requests: number
  readonly errors: number
}

const ZERO: Counts = { requests: 0, errors: 0 }

/** Turns the proxy's counters into each domain's rates. */
export class TrafficMeter {
  #last: { readonly monotonicMs: number; readonly byRoute: ReadonlyMap<string, Counts> } | null = null

  /** The traffic since the previous call that had routes. The first has none, since the proxy outlives the daemon. */
  measure(routes: readonly RouteStats[], monotonicMs: number): DomainUsage[] {
    const last = this.#last
    if (routes.length === 0 || monotonicMs === last?.monotonicMs) return []
    const byRoute = new Map(routes.map((route) => [route.domain + route.path, countsOf(route)]))
    this.#last = { monotonicMs, byRoute }
    if (!last) return []
    const seconds = (monotonicMs - last.monotonicMs) / 1000
    const byDomain = new Map<string, DomainUsage>()
    for (const { domain, path, responseMs } of routes) {
      const [now, previous = ZERO] = [byRoute.get(domain + path)!, last.byRoute.get(domain + path)]
      // The counters start again when the proxy is reloaded.
      const before =
        now.errors >= previous.errors && now.requests - now.errors >= previous.requests - previous.errors
          ? previous
          : ZERO
      const rate = (now.requests - before.requests) / seconds
      const usage = byDomain.getOrInsertComputed(domain, () => DomainUsage.create({ domain }))
      usage.requestsPerSecond += rate
      usage.errorsPerSecond += (now.errors - before.errors) / seconds
      if (rate > 0) usage.latencyMs += ((responseMs - usage.latencyMs) * rate) / usage.requestsPerSecond
    }
    return [...byDomain.values()].slice(0, USAGE_REPORT_DOMAINS_MAX)
  }
}

const countsOf = ({ responses }: RouteStats): Counts => ({
  requests: Object.values(responses).reduce((sum, count) => sum + count, 0),
  errors: responses['5xx'] ?? 0,
})
