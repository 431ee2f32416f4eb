import { FailingRoute } from '#proto'
import type { Clock, Timer } from '../../common/index.js'
import type { RouteStats } from './contract.js'

/** How often the proxy's counters are read, in ms. */
const POLL_INTERVAL_MS = 5000
/** A route fails after this many 5xx responses without any other. */
const ERRORS_MIN = 3
/** Unless connects fail, the errors have to go on for this long, in ms. A few requests for one broken page do not count. */
const ERROR_SPAN_MIN_MS = 15_000
/** Errors are forgotten after this long without a request, in ms. */
const ERROR_EXPIRY_MS = 15 * 60_000
/** How many routes are reported. The node's description is stored whole. */
const ROUTES_MAX = 100

/** The errors of a route since its last other response. Times are in ms of the monotonic clock. */
interface ErrorStreak {
  readonly count: number
  readonly firstMs: number
  readonly lastMs: number
  readonly hasConnectErrors: boolean
  readonly hasResponseErrors: boolean
}

interface RouteState {
  readonly stats: RouteStats
  readonly streak: ErrorStreak | null
}

export interface FailingRouteModules {
  readonly clock: Clock
  readonly stats: () => Promise<readonly RouteStats[]>
  /** Called when `routes` has changed. */
  readonly onChange: () => void
}

/** Finds the routes that answer only with errors, from the proxy's counters. */
export class FailingRouteMonitor {
  #states = new Map<string, RouteState>()
  #routes: FailingRoute[] = []
  #timer: Timer | null = null
  #isPolling = false

  constructor(private readonly modules: FailingRouteModules) {}

  start(): void {
    this.#timer = this.modules.clock.every(POLL_INTERVAL_MS, () => void this.#poll())
  }

  stop(): void {
    this.#timer?.cancel()
  }

  /** It has no counts, since each change is a Raft write. */
  get routes(): FailingRoute[] {
    return this.#routes
  }

  async #poll(): Promise<void> {
    if (this.#isPolling) return
    this.#isPolling = true
    // A proxy that does not answer is being reloaded, or its failure is reported in the gateway's status.
    const all = await this.modules.stats().catch(() => null)
    this.#isPolling = false
    if (all) this.#update(all)
  }

  #update(all: readonly RouteStats[]): void {
    const nowMs = this.modules.clock.monotonic()
    const states = new Map<string, RouteState>()
    const routes: FailingRoute[] = []
    for (const stats of all) {
      const { domain, path } = stats
      const streak = nextStreak(this.#states.get(domain + path), stats, nowMs)
      states.set(domain + path, { stats, streak })
      if (!streak || !isFailing(streak) || routes.length >= ROUTES_MAX) continue
      const { hasConnectErrors, hasResponseErrors } = streak
      routes.push(FailingRoute.create({ domain, path, hasConnectErrors, hasResponseErrors }))
    }
    this.#states = states
    if (JSON.stringify(routes) === JSON.stringify(this.#routes)) return
    this.#routes = routes
    this.modules.onChange()
  }
}

const errorsOf = (stats: RouteStats): number => stats.responses['5xx'] ?? 0
const othersOf = (stats: RouteStats): number =>
  Object.values(stats.responses).reduce((sum, count) => sum + count, 0) - errorsOf(stats)

function nextStreak(previous: RouteState | undefined, stats: RouteStats, nowMs: number): ErrorStreak | null {
  // The counters start again when the proxy is reloaded, or the route gets another service or port.
  const isContinued =
    previous && errorsOf(stats) >= errorsOf(previous.stats) && othersOf(stats) >= othersOf(previous.stats)
  const before = isContinued ? previous.stats : { ...stats, responses: {}, connectErrors: 0, responseErrors: 0 }
  const streak = isContinued ? previous.streak : null
  if (othersOf(stats) > othersOf(before)) return null
  // The errors of the time without a task say nothing about the one that is ready now.
  if (before.readyServers === 0 && stats.readyServers > 0 && stats.connectErrors === before.connectErrors) return null
  const count = errorsOf(stats) - errorsOf(before)
  if (count === 0) return streak && nowMs - streak.lastMs < ERROR_EXPIRY_MS ? streak : null
  return {
    count: (streak?.count ?? 0) + count,
    firstMs: streak?.firstMs ?? nowMs,
    lastMs: nowMs,
    hasConnectErrors: (streak?.hasConnectErrors ?? false) || stats.connectErrors > before.connectErrors,
    hasResponseErrors: (streak?.hasResponseErrors ?? false) || stats.responseErrors > before.responseErrors,
  }
}

const isFailing = ({ count, firstMs, lastMs, hasConnectErrors }: ErrorStreak): boolean =>
  count >= ERRORS_MIN && (hasConnectErrors || lastMs - firstMs >= ERROR_SPAN_MIN_MS)
