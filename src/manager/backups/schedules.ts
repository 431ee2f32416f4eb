import {
  type BackupJob,
  BackupRun,
  type BackupTarget,
  JobResult,
  type Node,
  type Schedule,
  type StartedRun,
  type Timestamp,
} from '#proto'
import { conflict, ShoalError } from '../../common/index.js'
import { correctedDue, equal, hostnameOf, millis, nextDue, timestamp, volumeJobId } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { BACKUP_LABEL, homeName } from '../volume-model/index.js'
import { admit, reconcileAdmissions } from './admission.js'
import { withConfirmedCopies } from './confirmation.js'
import { followPartialLoad, isPartlyLoaded, partlyLoadedMessage } from './failed-restores.js'
import {
  activeRun,
  endRun,
  isRestoreSource,
  jobOf,
  saveJob,
  stateJobId,
  targetOfStateJob,
  updateRun,
  volumeOfJob,
  withRun,
} from './jobs.js'
import {
  CLOCK_SKEW_MS,
  STATE_DELAY_MAX_MS,
  STATE_FIRST_DELAY_MS,
  STATE_INTERVAL_MS,
  STATE_RETRY_MS,
  UNSCHEDULED_JOBS_MAX,
} from './options.js'
import type { Policy } from './policy.js'
import { chooseReplica, NO_HEALTHY_REPLICA, replicaVolumes } from './replicas.js'
import { findTarget } from './targets.js'
import { VolumeCatalog } from './volume-catalog.js'

/** What a plan needs besides the store. */
export interface PlanContext {
  readonly nowMs: number
  readonly newId: () => string
  /** The node that saves the swarm's state: the leader's. */
  readonly selfId: string
}

/** @throws notFound `noBackupTarget`; conflict `targetReadOnly` */
export function writableTarget(view: ReadView, name: string): BackupTarget {
  const target = findTarget(view, name)
  if (target.isReadOnly)
    throw conflict(
      'targetReadOnly',
      `backup target ${target.id} is read-only: add another, or add it again without --read-only`,
    )
  return target
}

/** Whether a backup or restore keeps another backup of the volume from beginning. */
export const isBusy = (view: ReadView, volume: string): boolean =>
  activeRun(jobOf(view, volumeJobId(volume))) !== null || isRestoreSource(view, volume)

export const newRun = (ctx: PlanContext, node: Node | null, fields: Partial<BackupRun>): BackupRun =>
  BackupRun.create({
    id: ctx.newId(),
    started: timestamp(ctx.nowMs),
    nodeId: node?.id ?? '',
    hostname: node ? hostnameOf(node) : '',
    ...fields,
  })

/**
 * Begins a volume's backup, or with shoal.backup.replicas=one that of a healthy replica's. If that is not possible, the run
 * that it returns has failed and says why.
 */
export function beginBackup(
  tx: Transaction,
  catalog: VolumeCatalog,
  ctx: PlanContext,
  request: Partial<BackupRun> & {
    readonly volume: string
    readonly node: Node | null
    /** An operator has named the volume, so any node that has it may back it up. */
    readonly isNamed?: boolean
  },
): StartedRun {
  const { volume: asked, node: chosen, isNamed = false, ...fields } = request
  const replicas = isNamed ? [] : replicaVolumes(catalog.index, asked)
  const healthy = replicas.length > 0 ? chooseReplica(tx, catalog, replicas) : asked
  const volume = healthy ?? asked
  const jobId = volumeJobId(volume)
  let node: Node | null = null
  let error = ''
  try {
    if (healthy === null) throw conflict('noHealthyReplica', NO_HEALTHY_REPLICA)
    requireComplete(tx, volume)
    node = catalog.sourceNode(volume, chosen, isNamed)
  } catch (e) {
    error = ShoalError.from(e).message
  }
  const run = newRun(ctx, node, fields)
  saveJob(tx, withRun(jobOf(tx, jobId), run))
  if (error !== '') endRun(tx, jobId, run.id, { error, isRetryable: true }, ctx.nowMs)
  else admit(tx, catalog, { volume, run }, ctx.nowMs)
  return { jobId, run: jobOf(tx, jobId).runs.at(-1)! }
}

/** @throws conflict `volumePartlyLoaded` */
export function requireComplete(view: ReadView, volume: string): void {
  if (isPartlyLoaded(jobOf(view, volumeJobId(volume))))
    throw conflict('volumePartlyLoaded', partlyLoadedMessage(volume))
}

/**
 * Makes the jobs follow the volumes' labels, and begins the runs that are due. A run that was due while there was no
 * leader, or while the last one was in progress, begins late; several such runs become one. Pure.
 */
export function reconcileJobs(tx: Transaction, ctx: PlanContext): void {
  const catalog = new VolumeCatalog(tx)
  const jobs = tx.list('backupJob').flatMap((job) => volumeOfJob(job.id) ?? [])
  const stored = jobs.filter((volume) => catalog.hasOwnBackups(volume))
  for (const volume of jobs) if (!catalog.hasOwnBackups(volume)) stopJob(tx, volume, ctx.nowMs)
  reconcileAdmissions(tx, catalog, ctx.nowMs)
  for (const volume of new Set([...catalog.names().filter((name) => catalog.hasBackupLabels(name)), ...stored])) {
    placeRestore(tx, catalog, volume)
    followSchedule(tx, catalog, ctx, volume)
  }
  for (const target of tx.list('backupTarget')) scheduleStateBackup(tx, ctx, target)
  for (const job of tx.list('backupJob')) if (volumeOfJob(job.id) === null) beginStateBackup(tx, ctx, job)
  removeOldJobs(tx)
}

/** The job of a member only records its backups. */
function stopJob(tx: Transaction, volume: string, nowMs: number): void {
  const [id, group] = [volumeJobId(volume), homeName(tx, volume)]
  const run = activeRun(jobOf(tx, id))
  if (run && !run.repair && group !== volume) {
    const command = run.restore ? `shoal volume restore ${volume}` : `shoal backup run ${group}`
    endRun(tx, id, run.id, { error: `the volume has joined group ${group} meanwhile: run "${command}"` }, nowMs)
  }
  const unscheduled = { schedule: null, next: null, error: '', isScheduledByService: false, isSuspended: false }
  saveJob(tx, { ...jobOf(tx, id), ...unscheduled, shrinkage: null })
}

function followSchedule(tx: Transaction, catalog: VolumeCatalog, ctx: PlanContext, volume: string): void {
  const stored = withConfirmedCopies(catalog.index, volume, jobOf(tx, volumeJobId(volume)))
  const job = withService(catalog, volume, followPartialLoad(tx, volume, stored))
  let policy: Policy | null = null
  let target: BackupTarget | null = null
  let error = ''
  try {
    policy = job.isSuspended ? null : catalog.policy(volume, ctx.nowMs)
    target = policy?.schedule ? writableTarget(tx, policy.target) : null
  } catch (e) {
    error = ShoalError.from(e).message
  }
  const schedule = policy?.schedule ?? null
  if (!schedule || !target) {
    if (job.meta || error !== '' || job.isSuspended) saveJob(tx, { ...job, schedule, next: null, error })
    return
  }
  const following = nextDue(schedule, ctx.nowMs)
  const next = following === null ? null : timestamp(following)
  const due = equal(schedule, job.schedule) && job.next ? storedDue(schedule, job.next, ctx.nowMs) : next
  const isDue = due !== null && millis(due) <= ctx.nowMs
  const replicas = isDue ? replicaVolumes(catalog.index, volume) : []
  const hasBegun = replicas.some((name) =>
    jobOf(tx, volumeJobId(name)).runs.some(
      (run) => run.due && millis(run.started) >= millis(due) && millis(run.started) <= ctx.nowMs,
    ),
  )
  const isBlocked = (): boolean =>
    [volume, ...replicas].some((name) => isBusy(tx, name)) || isPartlyLoaded(job) || catalog.isMoving(volume)
  const begins = isDue && !hasBegun && !isBlocked()
  saveJob(tx, { ...job, schedule, next: begins || hasBegun ? next : due, error })
  if (begins) beginBackup(tx, catalog, ctx, { volume, node: null, target: target.id, due })
}

/** A stored due time, corrected if a leader's clock was ahead. */
export const storedDue = (schedule: Schedule, next: Timestamp, nowMs: number): Timestamp =>
  timestamp(correctedDue(schedule, millis(next), nowMs, CLOCK_SKEW_MS))

/** The volume keeps its labels when its service is removed, so the job has to record where they came from. */
function withService(catalog: VolumeCatalog, volume: string, job: BackupJob): BackupJob {
  if (catalog.index.services(volume).length > 0)
    return { ...job, isScheduledByService: catalog.isScheduledByService(volume), isSuspended: false }
  if (!catalog.exists(volume)) return { ...job, isScheduledByService: false, isSuspended: false }
  const hasSchedule = job.isScheduledByService || Boolean(catalog.labels(volume)[BACKUP_LABEL]?.trim())
  return { ...job, isSuspended: hasSchedule && catalog.isServiceGone(volume) }
}

/** After a rebuild, a restore waits until there is a node that its services can run on. */
function placeRestore(tx: Transaction, catalog: VolumeCatalog, volume: string): void {
  const job = jobOf(tx, volumeJobId(volume))
  const run = activeRun(job)
  if (!run?.restore || run.nodeId !== '') return
  const node = catalog.chooseNode(volume, job.lastBackup?.hostname ?? '')
  if (node) updateRun(tx, job.id, run.id, { nodeId: node.id, hostname: hostnameOf(node) })
}

/** The swarm's state is due a day after it was last saved, if no volume's backup makes it due before. */
function scheduleStateBackup(tx: Transaction, ctx: PlanContext, target: BackupTarget): void {
  const job = jobOf(tx, stateJobId(target.id))
  // A later time comes from a clock that was ahead.
  const isScheduled = job.next !== null && millis(job.next) <= ctx.nowMs + STATE_INTERVAL_MS
  if (target.isReadOnly || isScheduled || activeRun(job)) return
  const last = job.runs.findLast((run) => !run.repair)
  const hasFailed = last?.result === JobResult.RUN_FAILED || Boolean(last?.imageErrors.length)
  const intervalMs = hasFailed ? STATE_RETRY_MS : STATE_INTERVAL_MS
  const dueMs = last ? Math.min(millis(last.started), ctx.nowMs) + intervalMs : 0
  saveJob(tx, { ...job, next: timestamp(Math.max(dueMs, ctx.nowMs + STATE_FIRST_DELAY_MS)) })
}

function beginStateBackup(tx: Transaction, ctx: PlanContext, job: BackupJob): void {
  const target = targetOfStateJob(job.id)
  if (job.next === null || millis(job.next) > ctx.nowMs || activeRun(job)) return
  const hasOtherBackups = tx.list('backupJob').some((other) => {
    const run = activeRun(other)
    return run?.target === target && !run.restore && !run.repair && run.waitingFor === ''
  })
  if (hasOtherBackups && ctx.nowMs < millis(job.next) + STATE_DELAY_MAX_MS) return
  saveJob(tx, withRun({ ...job, next: null }, newRun(ctx, tx.get('node', ctx.selfId), { target, due: job.next })))
}

function removeOldJobs(tx: Transaction): void {
  const lastMs = ({ runs, groupBackups }: BackupJob): number =>
    Math.max(...[runs, groupBackups].map((all) => millis(all.at(-1)?.started ?? null)))
  const unscheduled = tx
    .list('backupJob')
    .filter((job) => volumeOfJob(job.id) !== null && !job.schedule && job.error === '' && !activeRun(job))
    .filter((job) => !job.isScheduledByService && !job.isSuspended && !isPartlyLoaded(job) && job.damage.length === 0)
    .sort((a, b) => lastMs(b) - lastMs(a))
  for (const [i, job] of unscheduled.entries())
    if (
      (job.runs.length + job.groupBackups.length === 0 && !job.verification?.runs.length) ||
      i >= UNSCHEDULED_JOBS_MAX
    )
      tx.remove('backupJob', job.id)
}
