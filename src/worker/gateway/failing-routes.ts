import { FailingRoute } from '#proto'
import type { Clock, Timer } from '../../common/index.js'
import type { GatewayProxy, RouteStats } from './contract.js'
import { ErrorWindow } from './error-window.js'
import { RouteCheck } from './route-check.js'

/** How often the proxy's counters are read, in ms. */
const POLL_INTERVAL_MS = 5000
/** A route's check runs after every so many polls. */
const POLLS_PER_CHECK = 2
/** How many routes are reported. The node's description is stored whole. */
const ROUTES_MAX = 100

interface RouteState {
  readonly stats: RouteStats
  readonly window: ErrorWindow
  readonly check: RouteCheck
}

export interface FailingRouteModules {
  readonly clock: Clock
  readonly stats: () => Promise<readonly RouteStats[]>
  readonly check: GatewayProxy['check']
  /** Called when `routes` has changed. */
  readonly onChange: () => void
}

/** Finds the routes that answer with errors, from the proxy's counters and from their checks. */
export class FailingRouteMonitor {
  #states = new Map<string, RouteState>()
  #routes: FailingRoute[] = []
  #timer: Timer | null = null
  #isPolling = false
  #polls = 0

  constructor(private readonly modules: FailingRouteModules) {}

  start(): void {
    this.#timer = this.modules.clock.every(POLL_INTERVAL_MS, () => void this.#poll())
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = null
    for (const { check } of this.#states.values()) check.cancel()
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
    if (!all || !this.#timer) return
    this.#update(all)
    if (this.#polls++ % POLLS_PER_CHECK !== 0) return
    for (const { stats, check } of this.#states.values())
      if (stats.checkPath) void check.run((signal) => this.modules.check(stats, signal))
  }

  #update(all: readonly RouteStats[]): void {
    const states = new Map<string, RouteState>()
    const routes: FailingRoute[] = []
    for (const stats of all) {
      const { domain, path } = stats
      const state = nextState(this.#states.get(domain + path), stats, this.modules.clock)
      states.set(domain + path, state)
      const { window, check } = state
      if ((window.failure || check.error) && routes.length < ROUTES_MAX)
        routes.push(FailingRoute.create({ domain, path, ...window.failure, checkError: check.error }))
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

function nextState(previous: RouteState | undefined, stats: RouteStats, clock: Clock): RouteState {
  // The counters start again when the proxy is reloaded, or the route gets another service or port.
  const isContinued =
    previous && errorsOf(stats) >= errorsOf(previous.stats) && othersOf(stats) >= othersOf(previous.stats)
  const before = isContinued ? previous.stats : { ...stats, responses: {}, connectErrors: 0, responseErrors: 0 }
  const window = isContinued ? previous.window : new ErrorWindow()
  const check = previous && previous.stats.checkPath === stats.checkPath ? previous.check : new RouteCheck(clock)
  // A check that passes must not hide the errors of a few visitors.
  const own = (previous?.check ?? check).takeResponses()
  const hasConnectErrors = stats.connectErrors > before.connectErrors
  // The errors of the time without a task say nothing about the one that is ready now.
  if (before.readyServers === 0 && stats.readyServers > 0 && !hasConnectErrors) window.clear()
  else
    window.add({
      timeMs: clock.monotonic(),
      errors: Math.max(0, errorsOf(stats) - errorsOf(before) - own.errors),
      others: Math.max(0, othersOf(stats) - othersOf(before) - own.others),
      hasConnectErrors,
      hasResponseErrors: stats.responseErrors > before.responseErrors,
    })
  return { stats, window, check }
}
