import type { NodeDescription, Volume } from '#proto'
import {
  conflict,
  Emitter,
  failoverMaxLossMs,
  MAX_LOSS_LABEL,
  Mutex,
  ShoalError,
  type Timer,
  unavailable,
} from '../../common/index.js'
import { LEASE_PORT } from '../../common/rules/volume-failover.js'
import { BarrierServer, type Renewal } from '../barriers/index.js'
import type { Executor } from '../contract.js'
import type { FencedContainer, FenceRecord, LeaseProgram, LeaseStatuses } from './contract.js'
import { HomeLeases, type HomeModules } from './home.js'
import { LATE_GRANT_MS, LATE_POLL_MS, POLL_MS } from './options.js'
import { isGrantOf } from './rules.js'
import { StandbyLeases, type StandbyModules } from './standby.js'

export type FailoverAgentModules = HomeModules & StandbyModules & { readonly program: LeaseProgram }

type Report = Pick<NodeDescription, 'volumeFences' | 'volumeGrants'>

/** Keeps shoal-lease configured for this node's homes and standbys, and reports their requests to the leader. */
export class FailoverAgent {
  report: Report = { volumeFences: [], volumeGrants: [] }
  readonly reportChanged = new Emitter<void>()
  readonly barriers: BarrierServer
  readonly #home: HomeLeases
  readonly #standby: StandbyLeases
  readonly #mutex = new Mutex()
  #unsubscribe: (() => void) | null = null
  #timer: Timer | null = null
  #isQueued = false
  #error = ''
  /** The last answer of shoal-lease, and when it was asked. */
  #lastRead: { readonly statuses: LeaseStatuses; readonly readMs: number } | null = null

  constructor(private readonly modules: FailoverAgentModules) {
    this.#home = new HomeLeases(modules)
    this.barriers = new BarrierServer({
      ...modules,
      renewalOf: (leaseId, epoch) => this.#renewalOf(leaseId, epoch),
      refreshLeases: () => this.#kick(),
    })
    this.#standby = new StandbyLeases(modules, this.barriers)
  }

  /** Call it before any container starts. */
  async load(): Promise<void> {
    await Promise.all([this.#home.load(), this.#standby.load()])
  }

  /** Call it when the running containers are known. */
  start(): void {
    this.#unsubscribe = this.modules.state.changed.on(() => {
      if (this.#hasWork()) this.#kick()
    })
    this.#kick()
  }

  /** shoal-lease goes on as it is configured. */
  async stop(): Promise<void> {
    this.#unsubscribe?.()
    this.#unsubscribe = null
    this.#timer?.cancel()
    await this.#mutex.run(() => this.#written())
  }

  /** For a daemon that has stopped with its containers: the leases of its volumes expire, so that their standbys take over. */
  async stopRenewing(): Promise<void> {
    const { program, logger } = this.modules
    await this.#mutex
      .run(() => program.sync({ requests: [], grants: this.#standby.records.all() }, false))
      .catch((e: Error) => logger.warn('failed to end the leases of volumes', { error: e.message }))
  }

  /** Outside a swarm, nothing is fenced or granted. */
  leave(): Promise<void> {
    return this.#mutex.run(async () => {
      await this.#written()
      this.#home.releaseAll()
      this.#standby.releaseAll()
      await this.#reconcile()
      await this.#written()
      await this.#reconcile()
    })
  }

  /** Whether the volume's containers are fenced, or will be when it is armed. */
  needsFence(name: string): boolean {
    const labels = this.modules.state.byName(name)?.spec?.annotations?.labels
    return this.#home.activeFence(name) !== undefined || failoverMaxLossMs(labels) > 0
  }

  /**
   * Resolves when the container's process may start. `containersOf` has to include it already.
   *
   * @throws conflict `cannotFence`; unavailable `fenceFailed`
   */
  async admit(container: FencedContainer, volumes: readonly string[]): Promise<void> {
    const fences = volumes.flatMap((name) => this.#home.activeFence(name) ?? [])
    this.validate(container, volumes)
    if (fences.length > 0) await this.#mutex.run(() => this.#apply(fences))
  }

  /** @throws conflict `cannotFence` */
  validate({ name, obstacle }: FencedContainer, volumes: readonly string[]): void {
    const volume = obstacle && volumes.find((v) => this.#home.activeFence(v))
    if (!volume) return
    throw conflict(
      'cannotFence',
      `volume ${volume} is armed for automatic failover, and container ${name} cannot be fenced, since it ${obstacle}: run it without that, or remove the label ${MAX_LOSS_LABEL}`,
    )
  }

  /** A member has the fence of its group. */
  fenceName(volume: string): string {
    const { copies } = this.modules
    return (copies.get(volume) ? null : copies.groups.member(volume)?.group) ?? volume
  }

  /** `shoal volume unfence`. @throws conflict `notFenced`, `failedOver`; unavailable */
  unfence(name: string): Promise<void> {
    return this.#mutex.run(async () => {
      await this.#apply([await this.#home.override(this.fenceName(name))])
      this.modules.logger.warn('volume was unfenced by hand', { volume: name })
    })
  }

  async #apply(fences: readonly FenceRecord[]): Promise<void> {
    const statuses = await this.#reconcile(true)
    for (const { name, leaseId } of fences) {
      const error = statuses ? statuses.requests.get(leaseId)?.fenceError : this.#error
      if (error) throw unavailable('fenceFailed', `failed to update the fence of volume ${name}: ${error}`)
    }
  }

  #renewalOf(leaseId: string, epoch: number): Renewal | null {
    const { statuses, readMs = 0 } = this.#lastRead ?? {}
    const status = statuses?.requests.get(leaseId) ?? statuses?.grants.get(leaseId)
    return status && isGrantOf(epoch, status) ? { renewedMs: readMs - status.sinceGrantMs, readMs } : null
  }

  /** Writes wait until the home has asked to disarm, so it reads a lease that is late more often. */
  #pollMs(): number {
    const { clock, state } = this.modules
    const isLate = ({ home, isArmed, lease, failoverEpoch }: Volume): boolean => {
      const renewal =
        isArmed && home === state.nodeId() && lease?.gatewayIds.length && this.#renewalOf(lease.id, failoverEpoch)
      return !!renewal && clock.monotonic() - renewal.renewedMs > LATE_GRANT_MS
    }
    return [...state.volumes.values()].some(isLate) ? LATE_POLL_MS : POLL_MS
  }

  #written(): Promise<unknown> {
    return Promise.all([this.#home.records.idle(), this.#standby.records.idle()])
  }

  #hasWork(): boolean {
    const { volumeFences, volumeGrants } = this.report
    return (
      volumeFences.length + volumeGrants.length > 0 || [...this.modules.state.volumes.values()].some((v) => v.lease)
    )
  }

  #kick(): void {
    if (this.#isQueued) return
    this.#isQueued = true
    void this.#mutex.run(async () => {
      this.#isQueued = false
      if (this.#unsubscribe) await this.#reconcile()
      this.#timer?.cancel()
      if (this.#unsubscribe && this.#hasWork())
        this.#timer = this.modules.clock.after(this.#pollMs(), () => this.#kick())
    })
  }

  /** Null if shoal-lease has failed. */
  async #reconcile(hasNewNamespace = false): Promise<LeaseStatuses | null> {
    const { clock, program, logger } = this.modules
    const readMs = clock.monotonic()
    const [homes, grants] = [this.#home.plan(), this.#standby.plan()]
    let statuses: LeaseStatuses | null = null
    let error: string
    try {
      statuses = await program.sync({ requests: homes.map((home) => home.request), grants }, hasNewNamespace)
      error = statuses.listenError && `shoal-lease cannot listen on port ${LEASE_PORT}/udp: ${statuses.listenError}`
    } catch (caught) {
      error = `shoal-lease has failed: ${ShoalError.from(caught).message}`
    }
    if (error && error !== this.#error) logger.error('failed to renew the leases of volumes', { error })
    this.#error = error
    this.#lastRead = statuses && { statuses, readMs }
    this.barriers.settleAll()
    const report: Report = {
      volumeFences: homes.map(({ request, evaluate }) => evaluate(statuses?.requests.get(request.leaseId), error)),
      volumeGrants: grants.map((grant) => this.#standby.evaluate(grant, statuses?.grants.get(grant.leaseId), error)),
    }
    if (JSON.stringify(report) !== JSON.stringify(this.report)) {
      this.report = report
      this.reportChanged.emit()
    }
    return statuses
  }
}

/** An executor that also describes the node's leases. */
export function withFailover(executor: Executor, agent: FailoverAgent): Executor {
  const { volumes } = executor
  return {
    ...executor,
    describe: async () => ({ ...(await executor.describe()), ...agent.report }),
    volumes: {
      apply: (assignments) => volumes?.apply(assignments),
      onReportChange(listener) {
        const stops = [volumes?.onReportChange(listener), agent.reportChanged.on(listener)]
        return () => {
          for (const stop of stops) stop?.()
        }
      },
      async leave() {
        await volumes?.leave()
        await agent.leave()
      },
    },
  }
}
