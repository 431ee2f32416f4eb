import { isDeepStrictEqual } from 'node:util'
import {
  type GatewayAssignment,
  type GatewayFile,
  GatewayStatus,
  type GatewayUpdate,
  type NetworkEndpoint,
  type NetworkUpdate,
  type ServedDomain,
  type TaskResponses,
} from '#proto'
import type { RoutePaths } from '../../common/api/rehearsal.js'
import { type Clock, Mutex, ShoalError, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { printable } from '../../common/printable.js'
import type { GatewayBarriers } from '../barriers/index.js'
import type { BarrierSocket } from './barrier-socket.js'
import type { GatewayHealth, GatewayProxy, RouteStats } from './contract.js'
import { FailingRouteMonitor } from './failing-routes.js'
import { HealthTracker, type RouteCounts } from './health.js'
import { HoldMonitor } from './hold-monitor.js'
import { RETRY, STATUS_INTERVAL_MS, UPGRADE_CHECK_MS } from './options.js'
import type { DesiredState } from './proxy-state.js'
import { StreamCloser } from './stream-closer.js'
import type { Ping } from './task-probes.js'

export interface SupervisorModules {
  readonly clock: Clock
  readonly logger: Logger
  /** Pings an address from the proxy's network namespace. */
  readonly ping?: Ping
  /** Whether the agent has a session. */
  readonly hasManager?: () => boolean
  readonly barrierSocket?: BarrierSocket
}

/**
 * Keeps this node's gateway in line with what managers send. It is not a task: it needs no manager to restart, and
 * neither a drain nor missed heartbeats stop it.
 */
export class GatewaySupervisor {
  /** The gateway's assignment. It is undefined until a manager has said whether this node is a gateway. */
  #assignment: GatewayAssignment | null | undefined
  #domains = new Map<string, ServedDomain>()
  /** The domains of an update that has several messages, until its last one. */
  #incoming: Map<string, ServedDomain> | null = null
  /** The password files and error pages of the domains, by id. */
  #files = new Map<string, GatewayFile>()
  #network: { readonly id: string; readonly endpoints: Map<string, NetworkEndpoint> } | null = null
  #status: GatewayStatus | null = null
  #report: () => void = () => {}
  #reportTimer: Timer | null = null
  #reportedMs = Number.NEGATIVE_INFINITY
  #timer: Timer | null = null
  #isQueued = false
  #isWatching = false
  #failures = 0
  #unreachableRoutes = 0
  #health: GatewayHealth = 'ok'
  readonly #healthTracker = new HealthTracker()
  readonly #mutex = new Mutex()
  readonly #stop = new AbortController()
  readonly #failing: FailingRouteMonitor
  readonly #holds: HoldMonitor
  readonly #streams: StreamCloser

  constructor(
    private readonly proxy: GatewayProxy,
    private readonly modules: SupervisorModules,
  ) {
    const { clock } = modules
    this.#holds = new HoldMonitor({ clock, stats: () => proxy.stats(), onChange: () => this.#report() })
    this.#streams = new StreamCloser(proxy, clock)
    this.#failing = new FailingRouteMonitor({
      clock,
      stats: () => proxy.stats(),
      check: (route, signal, path) => proxy.check(route, signal, path),
      ping: modules.ping,
      onPolled: (counts) => {
        this.#updateHealth(counts)
        void proxy.countResponses?.()
      },
      onChange: () => this.#report(),
    })
  }

  /** Takes over the proxy of an earlier daemon, if there is one. */
  start(): void {
    this.#failing.start()
    this.#queue()
  }

  /** Leaves the proxy running. */
  async stop(): Promise<void> {
    this.#stop.abort()
    this.#failing.stop()
    this.#holds.stop()
    await this.#mutex.idle()
    this.modules.barrierSocket?.barriers.stop()
    await this.modules.barrierSocket?.close()
    this.#streams.stop()
    this.#timer?.cancel()
    this.#reportTimer?.cancel()
  }

  /** Removes the proxy, since the node leaves its cluster. */
  async leave(): Promise<void> {
    this.#network = null
    this.#incoming = null
    this.#domains = new Map()
    this.#files = new Map()
    this.#assignment = null
    this.modules.barrierSocket?.barriers.update([])
    await this.#mutex.run(() => this.#reconcile())
  }

  /** The gateway's status for the node's description, or null unless the node is a gateway. */
  get status(): GatewayStatus | null {
    return (
      this.#status && {
        ...this.#status,
        failingRoutes: this.#failing.routes,
        unreachableRoutes: this.#unreachableRoutes,
        drainedHoldIds: this.#holds.drainedIds,
      }
    )
  }

  get isRunning(): boolean {
    return this.proxy.isRunning
  }

  /** Calls the listener for each response that has waited for a standby. */
  onBarrierEnded(listener: Parameters<GatewayBarriers['ended']['on']>[0]): void {
    this.modules.barrierSocket?.barriers.ended.on(listener)
  }

  stats(): Promise<RouteStats[]> {
    return this.proxy.stats()
  }

  /** Returns the paths that visitors request most often, for a rehearsal. */
  async visitedPaths(): Promise<RoutePaths[]> {
    return (await this.proxy.visitedPaths?.()) ?? []
  }

  /** Returns the responses of tasks since the last call, for the leader. */
  async takeResponses(): Promise<TaskResponses[]> {
    await this.proxy.countResponses?.()
    return this.proxy.takeResponses?.() ?? []
  }

  /** Applies an update from a manager. `report` sends the node's description to that manager. */
  handleUpdate(update: GatewayUpdate, report: () => void): void {
    this.#report = report
    const domains = update.full ? new Map<string, ServedDomain>() : (this.#incoming ?? new Map(this.#domains))
    for (const domain of update.domains) domains.set(domain.name, domain)
    for (const name of update.removedDomains) domains.delete(name)
    for (const file of update.files) this.#files.set(file.id, file)
    this.#incoming = update.more ? domains : null
    if (update.more) return
    this.#assignment = update.assignment
    // The responses of a proxy that is being removed go on waiting.
    if (update.assignment) this.modules.barrierSocket?.barriers.update(update.assignment.barriers)
    this.#domains = update.assignment ? domains : new Map()
    const routes = [...this.#domains.values()].flatMap((d) => d.routes)
    const used = new Set(routes.flatMap((r) => [r.access?.usersId, r.errorPageId]))
    this.#files = new Map([...this.#files].filter(([id]) => used.has(id)))
    this.#queue()
  }

  /**
   * Applies an update of the gateway network. Call it once the kernel has the update, so that a new task is reachable
   * before it gets requests.
   */
  handleNetworkUpdate(update: NetworkUpdate): void {
    if (update.full && update.network?.spec?.gateway) this.#network = { id: update.networkId, endpoints: new Map() }
    if (update.networkId !== this.#network?.id) return
    const { endpoints } = this.#network
    for (const id of update.removedEndpoints) endpoints.delete(id)
    for (const endpoint of update.endpoints) endpoints.set(endpoint.id, endpoint)
    if (update.withdrawn) this.#network = null
    // A proxy that fails is not started more often because tasks change.
    else if (this.#assignment && (this.#failures === 0 || this.proxy.isRunning)) this.#queue()
  }

  #updateHealth(counts: RouteCounts): void {
    const facts = {
      ...counts,
      hasManager: this.modules.hasManager?.() ?? true,
      reachesFewerRoutes: this.#assignment?.reachesFewerRoutes ?? false,
    }
    const health = this.#healthTracker.next(facts)
    if (health !== this.#health) this.modules.logger.info('gateway health changed', { health, ...facts })
    this.#health = health
    void this.proxy.setHealth?.(health)
    if (counts.unreachable === this.#unreachableRoutes) return
    this.#unreachableRoutes = counts.unreachable
    this.#report()
  }

  /** Changes that arrive during a pass share the next one. */
  #queue(): void {
    if (this.#isQueued) return
    this.#isQueued = true
    void this.#mutex.run(async () => {
      this.#isQueued = false
      await this.#reconcile()
    })
  }

  #desired(): DesiredState | null {
    const assignment = this.#assignment
    if (!assignment || !this.#network || this.#network.id !== assignment.network?.id) return null
    return {
      assignment,
      domains: [...this.#domains.values()],
      endpoints: [...this.#network.endpoints.values()],
      files: [...this.#files.values()],
    }
  }

  /** Brings the proxy to the desired state. It never rejects. */
  async #reconcile(): Promise<void> {
    const { signal } = this.#stop
    if (signal.aborted) return
    const revision = this.#assignment?.revision ?? this.#status?.revision ?? 0
    try {
      const isGateway = this.#assignment !== null
      if (!isGateway) await this.proxy.remove()
      const desired = this.#desired()
      const status = isGateway ? await this.proxy.apply(desired, signal) : null
      this.#setStatus(status && GatewayStatus.create(status))
      this.#holds.update([...this.#domains.values()])
      this.#streams.update(desired?.endpoints ?? [])
      this.#failures = 0
      this.#timer?.cancel()
      if (status) this.#watch()
    } catch (caught) {
      if (signal.aborted) return
      const error = printable(ShoalError.from(caught).message, 500)
      if (error !== this.#status?.error) this.modules.logger.error('gateway failed, retrying', { error })
      this.#setStatus(GatewayStatus.create({ revision, error }))
      this.#queueAfter(Math.min(RETRY.maxMs, RETRY.minMs * 2 ** this.#failures++))
    } finally {
      if (!signal.aborted) await this.#serveBarriers()
    }
  }

  /** Until a manager answers, the volumes are those that the proxy got from an earlier daemon. It never rejects. */
  async #serveBarriers(): Promise<void> {
    const socket = this.modules.barrierSocket
    const applied = this.proxy.barrierTargets ?? []
    socket?.barriers.setApplied(this.proxy.isOutdated ? [] : applied)
    if (!this.#assignment) socket?.barriers.update(applied)
    await (this.proxy.isRunning ? socket?.listen() : socket?.close())?.catch((error: unknown) =>
      this.modules.logger.error('failed to listen for HAProxy, so writes wait for no standby', {
        error: String(error),
      }),
    )
  }

  #watch(): void {
    this.#queueAfter(UPGRADE_CHECK_MS)
    if (this.#isWatching) return
    this.#isWatching = true
    void this.proxy
      .waitForExit(this.#stop.signal)
      .catch(() => {}) // the container was removed, or the daemon stops
      .then(() => {
        this.#isWatching = false
        if (!this.#stop.signal.aborted) this.#queueAfter(RETRY.minMs)
      })
  }

  #queueAfter(ms: number): void {
    this.#timer?.cancel()
    this.#timer = this.modules.clock.after(ms, () => this.#queue())
  }

  #setStatus(status: GatewayStatus | null): void {
    if (isDeepStrictEqual(status, this.#status)) return
    this.#status = status
    const { clock } = this.modules
    this.#reportTimer ??= clock.after(Math.max(0, this.#reportedMs + STATUS_INTERVAL_MS - clock.monotonic()), () => {
      this.#reportTimer = null
      this.#reportedMs = clock.monotonic()
      this.#report()
    })
  }
}
