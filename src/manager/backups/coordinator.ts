import { type BackupJob, type BackupRun, JobResult } from '#proto'
import { newObjectId, ShoalError, type Timer, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { restoreBlocker } from '../derived-state/index.js'
import { hasMinAvailable, millis, WorkLoop } from '../objects/index.js'
import type { Commit, StoreEvent } from '../store/index.js'
import { findVolume, mountsNamedVolume } from '../volume-model/index.js'
import { attemptId, isReplacedAttempt, repeatIfOutdated } from './deploy-overlap.js'
import { activeRun, endRun, isOnNode, type Outcome, volumeOfJob } from './jobs.js'
import { RECONNECT_DELAY_MS, SCHEDULE_POLL_MS } from './options.js'
import { RunExecutor, type RunModules } from './run-executor.js'
import { type PlanContext, reconcileJobs } from './schedules.js'

/** What the coordinator needs of the manager. */
export interface CoordinatorModules extends RunModules {
  readonly logger: Logger
}

interface Execution {
  readonly executor: RunExecutor
  readonly abort: AbortController
  readonly done: Promise<void>
}

/** The codes of a write that failed because leadership is changing. The run is not at fault. */
const LEADERSHIP_CODES = new Set(['notLeader', 'noLeader', 'outcomeUnknown', 'stopping'])
/** Failures that another attempt would repeat, at the cost of more downtime. */
const PERMANENT_CODES = new Set(['suspendTimeout'])

/** Whether an event may change what is due. */
export const concernsBackups = (e: StoreEvent): boolean =>
  e.kind === 'service'
    ? mountsNamedVolume(e.object.spec) || mountsNamedVolume(e.old?.spec ?? null)
    : ['node', 'volume', 'backupTarget', 'backupJob'].includes(e.kind)

/** The leader's loop that begins the backups that are due, and carries out the runs that the store has in progress. */
export class BackupCoordinator {
  readonly #loop: WorkLoop
  /** The running executions, by `attemptId`. */
  readonly #executions = new Map<string, Execution>()
  readonly #stopping = new AbortController()
  #timer: Timer | null = null
  #hasActiveRuns = false

  constructor(private readonly modules: CoordinatorModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#loop.follow(
      modules.store,
      () => this.#loop.kick(),
      (commit: Commit) => {
        if (commit.events.some((e) => concernsBackups(e) || this.#concernsAdmission(e))) this.#loop.kick()
      },
    )
  }

  /** Stops the coordinator. Nodes continue their operations, and the next leader follows them. */
  async stop(): Promise<void> {
    this.#stopping.abort(unavailable('notLeader', 'this manager is no longer the leader'))
    await this.#loop.stop()
    this.#timer?.cancel()
    await Promise.all([...this.#executions.values()].map((e) => e.done))
  }

  context(): PlanContext {
    return { nowMs: this.modules.clock.now(), newId: newObjectId, selfId: this.modules.selfId() }
  }

  /**
   * Gives nodes to the runs that wait for one. Afterwards, a restore without a node is one for which there is none, and
   * not one that the next pass would place.
   */
  async reconcileWaiting(): Promise<void> {
    const { store } = this.modules
    const isWaiting = (job: BackupJob): boolean => activeRun(job)?.nodeId === ''
    if (store.view().list('backupJob').some(isWaiting)) await store.update((tx) => reconcileJobs(tx, this.context()))
  }

  /** The job with the progress of its active run, and the reason why a restore waits. */
  withProgress(job: BackupJob): BackupJob {
    const run = activeRun(job)
    const progress = run && this.#executions.get(attemptId(run))?.executor.progress
    if (!progress) return job
    const view = this.modules.store.view()
    const name = volumeOfJob(job.id) ?? ''
    const blocker = run.restore && restoreBlocker(view, { name, volume: findVolume(view, name) }, run)
    const waitingFor = blocker?.message ?? run.waitingFor
    return { ...job, runs: [...job.runs.slice(0, -1), { ...run, progress, waitingFor }] }
  }

  #concernsAdmission(e: StoreEvent): boolean {
    if (e.kind === 'deployment' || e.kind === 'projectRecord') return this.#hasActiveRuns
    return (
      this.#hasActiveRuns &&
      e.kind === 'task' &&
      hasMinAvailable(this.modules.store.view().get('service', e.object.serviceId))
    )
  }

  async #pass(): Promise<void> {
    const { store, clock } = this.modules
    await store.update((tx) => reconcileJobs(tx, this.context()))
    const jobs = store.view().list('backupJob')
    this.#hasActiveRuns = jobs.some(activeRun)
    const active = new Set<string>()
    for (const job of jobs) {
      const run = activeRun(job)
      if (!run || !isOnNode(run)) continue
      active.add(attemptId(run))
      if (!this.#executions.has(attemptId(run)) && !this.#stopping.signal.aborted) this.#begin(job.id, run)
    }
    for (const [id, { abort }] of this.#executions) if (!active.has(id)) abort.abort()

    this.#timer?.cancel()
    const dues = jobs.flatMap((job) => (job.next ? [millis(job.next) - clock.now()] : []))
    // What is due but blocked begins with the commit that unblocks it.
    const delayMs = dues.reduce((min, ms) => Math.min(min, ms > 0 ? ms : ms > -1000 ? 1000 : min), SCHEDULE_POLL_MS)
    if (dues.length > 0) this.#timer = clock.after(delayMs, () => this.#loop.kick())
  }

  #begin(jobId: string, run: BackupRun): void {
    const abort = new AbortController()
    const signal = AbortSignal.any([abort.signal, this.#stopping.signal])
    const executor = new RunExecutor(jobId, run, this.modules, signal)
    const done = this.#execute(jobId, run, executor, signal).finally(() => {
      this.#executions.delete(attemptId(run))
      this.#loop.kick()
    })
    this.#executions.set(attemptId(run), { executor, abort, done })
  }

  /**
   * Carries out a run, and stores its outcome. If that cannot be stored, the run stays in progress, and the next pass
   * asks the node again.
   */
  async #execute(jobId: string, run: BackupRun, executor: RunExecutor, signal: AbortSignal): Promise<void> {
    const { store, clock, logger } = this.modules
    try {
      const outcome = await executor.execute().catch((e: unknown): Outcome => {
        const { code, message } = ShoalError.from(e)
        if (signal.aborted || LEADERSHIP_CODES.has(code)) throw e
        return { error: message, isRetryable: !PERMANENT_CODES.has(code) }
      })
      const hasEnded = await store.update((tx) => {
        if (isReplacedAttempt(tx, jobId, run) || repeatIfOutdated(tx, jobId, run)) return false
        endRun(tx, jobId, run.id, outcome, clock.now())
        return true
      })
      if (!hasEnded) return
      const what = run.restore ? 'restore' : run.repair ? 'backup repair' : 'backup'
      const fields = { volume: volumeOfJob(jobId) ?? undefined, target: run.target, nodeId: run.nodeId }
      if (outcome.error) logger.warn(`${what} failed`, { ...fields, error: outcome.error })
      else logger.info(`${what} complete`, fields)
    } catch (e) {
      logger.debug('backup run interrupted', { jobId, error: ShoalError.from(e).message })
      const stored = store
        .view()
        .get('backupJob', jobId)
        ?.runs.find((r) => r.id === run.id)
      const { signal: stopping } = this.#stopping
      // If the node cannot be reached, it ends the operation by itself; nothing uses the result.
      if (stored?.result === JobResult.RUN_FAILED || isReplacedAttempt(store.view(), jobId, run))
        await executor.cancelOnNode(stopping).catch(() => {})
      else await clock.sleep(RECONNECT_DELAY_MS, stopping).catch(() => {})
    }
  }
}
