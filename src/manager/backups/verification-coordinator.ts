import {
  type BackupJob,
  BackupOperation,
  type BackupProgress,
  type BackupResult,
  type BackupRun,
  type BackupSnapshot,
  VerifyOperation,
} from '#proto'
import { newObjectId, notFound, ShoalError, type Timer, timeText, unavailable } from '../../common/index.js'
import { sequenceOf } from '../../common/rules/backup-sequence.js'
import { millis, WorkLoop } from '../objects/index.js'
import type { Commit, ReadView } from '../store/index.js'
import { type CoordinatorModules, concernsBackups } from './coordinator.js'
import { backupId, chooseSnapshot, jobOf, volumeOfJob } from './jobs.js'
import { callNode } from './node-client.js'
import { RECONNECT_DELAY_MS, SCHEDULE_POLL_MS } from './options.js'
import { inJobOrder } from './order.js'
import { listAndRecord } from './restorable.js'
import { accessOf, findTarget, imageRepository, stateRepository, volumeRepository } from './targets.js'
import { VERIFY_COMMAND_LABEL } from './verification-policy.js'
import { activeVerification, endVerification, isBackingUp, reconcileVerifications } from './verifications.js'
import { VolumeCatalog } from './volume-catalog.js'

interface Execution {
  readonly abort: AbortController
  readonly done: Promise<void>
  progress: BackupProgress | null
}

/** Each attempt is an operation of its own, since a node repeats the result of one that it knows. */
const operationId = (run: BackupRun): string => `${run.id}-${run.retries}`
const WAITING: BackupProgress = { step: 'Waiting for the backup that is in progress', doneBytes: 0, totalBytes: 0 }

/** On the leader: begins the verifications that are due, and carries out those that the store has in progress. */
export class VerificationCoordinator {
  readonly #loop: WorkLoop
  /** By operation id. */
  readonly #executions = new Map<string, Execution>()
  readonly #stopping = new AbortController()
  #timer: Timer | null = null

  constructor(private readonly modules: CoordinatorModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#loop.follow(
      modules.store,
      () => this.#loop.kick(),
      (commit: Commit) => {
        if (commit.events.some((event) => event.kind !== 'node' && concernsBackups(event))) this.#loop.kick()
      },
    )
  }

  /** Nodes continue their operations, and the next leader follows them. */
  async stop(): Promise<void> {
    this.#stopping.abort(unavailable('notLeader', 'this manager is no longer the leader'))
    await this.#loop.stop()
    this.#timer?.cancel()
    await Promise.all([...this.#executions.values()].map((e) => e.done))
  }

  /** The job with the progress of its verification. */
  withProgress(job: BackupJob): BackupJob {
    const run = activeVerification(job)
    if (!run) return job
    const progress = this.#executions.get(operationId(run))?.progress ?? (isBackingUp(job) ? WAITING : null)
    return {
      ...job,
      verification: { ...job.verification!, runs: job.verification!.runs.with(-1, { ...run, progress }) },
    }
  }

  async #pass(): Promise<void> {
    const { store, clock, selfId } = this.modules
    if (store.view().list('backupJob').length > 0)
      await store.update((tx) =>
        reconcileVerifications(tx, { nowMs: clock.now(), newId: newObjectId, selfId: selfId() }),
      )
    const jobs = store.view().list('backupJob')
    const active = new Set<string>()
    for (const job of jobs) {
      const run = activeVerification(job)
      if (!run) continue
      const id = operationId(run)
      active.add(id)
      if (!this.#executions.has(id) && !isBackingUp(job) && !this.#stopping.signal.aborted) this.#begin(job.id, run)
    }
    for (const [id, { abort }] of this.#executions) if (!active.has(id)) abort.abort()

    this.#timer?.cancel()
    const delays = jobs.flatMap(({ verification }) =>
      verification?.next ? [millis(verification.next) - clock.now()] : [],
    )
    // What is due but blocked begins with the commit that unblocks it.
    const delayMs = delays.reduce((min, ms) => (ms > -1000 ? Math.min(min, Math.max(ms, 100)) : min), SCHEDULE_POLL_MS)
    if (delays.length > 0) this.#timer = clock.after(delayMs, () => this.#loop.kick())
  }

  #begin(jobId: string, run: BackupRun): void {
    const abort = new AbortController()
    const done = this.#execute(jobId, run, abort.signal).finally(() => {
      this.#executions.delete(operationId(run))
      this.#loop.kick()
    })
    this.#executions.set(operationId(run), { abort, done, progress: null })
  }

  /** If the outcome cannot be stored, the run stays in progress, and the next pass asks the node again. */
  async #execute(jobId: string, run: BackupRun, cancelled: AbortSignal): Promise<void> {
    const { store, clock, logger } = this.modules
    const stopping = this.#stopping.signal
    const signal = AbortSignal.any([cancelled, stopping])
    const fields = { volume: volumeOfJob(jobId) ?? undefined, target: run.target, nodeId: run.nodeId }
    try {
      const outcome: Parameters<typeof endVerification>[3] = await this.#verify(jobId, run, signal).then(
        ({ snapshots, imageCount, dataWarnings }) => ({ snapshot: snapshots[0] ?? null, imageCount, dataWarnings }),
        (e: unknown) => {
          signal.throwIfAborted()
          return { error: ShoalError.from(e).message }
        },
      )
      await store.update((tx) => endVerification(tx, jobId, run.id, outcome, clock.now()))
      if (outcome.error) logger.warn('backup verification failed', { ...fields, error: outcome.error })
      else logger.info('backup verified', fields)
    } catch (e) {
      logger.debug('backup verification interrupted', { ...fields, error: ShoalError.from(e).message })
      // If the node cannot be reached, it ends the operation by itself.
      if (cancelled.aborted) await this.#call(run, { cancel: {} }, stopping).catch(() => {})
      else await clock.sleep(RECONNECT_DELAY_MS, stopping).catch(() => {})
    }
  }

  async #verify(jobId: string, run: BackupRun, signal: AbortSignal): Promise<BackupResult> {
    const { store, clock } = this.modules
    const volume = volumeOfJob(jobId)
    const access = accessOf(store.view(), findTarget(store.view(), run.target))
    const repository = volume === null ? stateRepository(access, '') : volumeRepository(access, volume)
    const job = jobOf(store.view(), jobId)
    const last = job.lastBackup?.target === run.target ? job.lastBackup : null
    const list = (): Promise<BackupResult> => this.#call(run, { id: newObjectId(), repository, list: {} }, signal)
    const what = `${volume === null ? "the swarm's state" : `volume ${volume}`} on target ${run.target}`
    const ordered =
      volume === null
        ? inJobOrder((await list()).snapshots, job, clock.now())
        : await listAndRecord(this.modules, { name: volume, target: run.target }, list)
    // The last backup is verified also if a repair has made it.
    const wanted = run.snapshot ?? ordered.at(-1)
    const snapshot = chooseSnapshot(ordered, { atMs: 0, id: wanted ? backupId(wanted) : '' }, what)
    const lastMs = last?.snapshot?.timeMs ?? 0
    // An older backup must not pass in place of the last one.
    if (!run.snapshot && sequenceOf(snapshot) < sequenceOf(last?.snapshot))
      throw notFound('noBackup', `the backup of ${timeText(lastMs)} has disappeared from target ${run.target}`)
    const imageCount = snapshot.timeMs === lastMs ? (last?.imageCount ?? 0) : 0
    const verify =
      volume === null
        ? VerifyOperation.create({ snapshot, images: imageRepository(access), imageCount })
        : volumeVerification(store.view(), volume, snapshot, clock.now())
    return this.#call(run, { repository, verify }, signal)
  }

  #call(run: BackupRun, fields: Partial<BackupOperation>, signal: AbortSignal): Promise<BackupResult> {
    const operation = BackupOperation.create({ id: operationId(run), ...fields })
    return callNode(this.modules, {
      nodeId: run.nodeId,
      operation: () => operation,
      signal,
      onProgress: (progress) => {
        const execution = this.#executions.get(operationId(run))
        if (execution) execution.progress = progress
      },
    })
  }
}

/** In a group's backup, each member has its own verify command. */
function volumeVerification(view: ReadView, volume: string, snapshot: BackupSnapshot, nowMs: number): VerifyOperation {
  const catalog = new VolumeCatalog(view)
  const memberCommands = snapshot.members.flatMap((member) => {
    const command = verifyCommandOf(catalog, member, nowMs)
    return command ? { member, ...command } : []
  })
  const own = snapshot.group === '' ? verifyCommandOf(catalog, volume, nowMs) : null
  return VerifyOperation.create({ snapshot, memberCommands, ...own })
}

/** The verify command runs with the image and the limits of the service that has its label. A volume without a service has no image. */
function verifyCommandOf(
  catalog: VolumeCatalog,
  volume: string,
  nowMs: number,
): Pick<VerifyOperation, 'command' | 'image' | 'user' | 'resources'> | null {
  const { verifyCommand } = catalog.policy(volume, nowMs)
  const uses = catalog.index.services(volume)
  const { container, resources = null } =
    (uses.find(({ use }) => VERIFY_COMMAND_LABEL in use.labels) ?? uses[0])?.task.spec ?? {}
  if (verifyCommand.length === 0 || !container) return null
  return { command: [...verifyCommand], image: container.image, user: container.user, resources }
}
