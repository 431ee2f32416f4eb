import { BackupJob, type BackupRun, type BackupSnapshot, ConfirmedLabels, JobResult } from '#proto'
import { invalid, notFound, timeText } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { repositoryName } from '../../common/rules/backup-members.js'
import {
  activeBackupRun as activeRun,
  equal,
  isSameRepository,
  millis,
  restorableEntries,
  restorableFromRun,
  STATE_JOB,
  stateJobId,
  timestamp,
  VOLUME_JOB,
  volumeJobId,
} from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { afterRestore, failedRestoreAfter } from './failed-restores.js'
import { ATTEMPTS_MAX, LOCK_EXPIRY_MS, RETRY_DELAY_MS, RUNS_KEPT } from './options.js'

/** The volume of a job; null if it is that of the swarm's state. */
export const volumeOfJob = (jobId: string): string | null =>
  jobId.startsWith(VOLUME_JOB) ? jobId.slice(VOLUME_JOB.length) : null
export const targetOfStateJob = (jobId: string): string => jobId.slice(STATE_JOB.length)

/** Returns the job as it is stored, or a new one. */
export const jobOf = (view: Pick<ReadView, 'get'>, id: string): BackupJob =>
  view.get('backupJob', id) ?? BackupJob.create({ id, confirmed: ConfirmedLabels.create() })

export { activeRun, stateJobId }

/** Whether the run has a node, and nothing to wait for. */
export const isOnNode = (run: BackupRun | null): boolean => run !== null && run.nodeId !== '' && run.waitingFor === ''

/** Whether a restore reads the volume's repository, from which a backup's retention would remove data. */
export const isRestoreSource = (view: ReadView, volume: string): boolean =>
  view.list('backupJob').some((job) => restoreSources(activeRun(job)).includes(volume))

/** The volumes and groups whose repositories a run restores from. */
export function restoreSources(run: Pick<BackupRun, 'restore' | 'snapshot'> | null): string[] {
  if (!run?.restore) return []
  const { volume, members } = run.restore
  const sources = members.length > 0 ? members : [{ volume, snapshot: run.snapshot }]
  return sources.map((source) => repositoryName(source.snapshot, source.volume))
}

/** The ID of a backup as users see it. It does not change with a pin. */
export const backupId = ({ id, firstId }: BackupSnapshot): string => firstId || id
export const shortId = (backup: BackupSnapshot): string => backupId(backup).slice(0, 8)

/** Whether `id` is the beginning of the backup's ID, or of restic's. */
export const hasId = (backup: BackupSnapshot, id: string): boolean =>
  [backup.id, backup.firstId].some((own) => own.startsWith(id.toLowerCase()))

/** Writes the job if it has changed. */
export function saveJob(tx: Transaction, job: BackupJob): void {
  const stored = tx.get('backupJob', job.id)
  if (!stored) tx.create('backupJob', job)
  else if (!equal(stored, { ...job, meta: stored.meta })) tx.update('backupJob', { ...job, meta: stored.meta })
}

export const withRun = (job: BackupJob, run: BackupRun): BackupJob => ({
  ...job,
  runs: [...job.runs, run].slice(-RUNS_KEPT),
})

/** Whether the hosts that a rebuild has replaced may have left locks that have not expired yet. */
export const mayHaveStaleLocks = ({ rebuiltMs, lastBackup }: BackupJob, nowMs: number): boolean =>
  nowMs < rebuiltMs + LOCK_EXPIRY_MS && millis(lastBackup?.ended ?? null) < rebuiltMs

/** Changes a run that is in progress. Returns null if it has ended meanwhile. */
export function updateRun(tx: Transaction, jobId: string, runId: string, change: Partial<BackupRun>): BackupRun | null {
  const job = jobOf(tx, jobId)
  const run = activeRun(job)
  if (run?.id !== runId) return null
  const changed = { ...run, ...change }
  saveJob(tx, { ...job, runs: [...job.runs.slice(0, -1), changed] })
  return changed
}

/** How a run ended. Without `error` it succeeded. */
export type Outcome = Partial<
  Pick<
    BackupRun,
    | 'error'
    | 'warning'
    | 'dataWarnings'
    | 'shrinkage'
    | 'snapshot'
    | 'addedBytes'
    | 'suspendedMs'
    | 'imageCount'
    | 'imageErrors'
  >
> & {
  /** Whether a scheduled backup that failed is repeated soon. */
  readonly isRetryable?: boolean
  /** Whether the operator has ended the run, or replaced it by another. */
  readonly isCancelled?: boolean
}

/** Ends a run. After a volume's backup, the swarm's state is due on the same target. */
export function endRun(tx: Transaction, jobId: string, runId: string, outcome: Outcome, nowMs: number): void {
  const { isRetryable, isCancelled, ...fields } = outcome
  const result = outcome.error ? JobResult.RUN_FAILED : JobResult.RUN_COMPLETE
  const run = updateRun(tx, jobId, runId, { ...fields, waitingFor: '', result, ended: timestamp(nowMs) })
  if (!run) return
  const job = jobOf(tx, jobId)
  if (run.restore) {
    const failedRestore = isCancelled ? null : failedRestoreAfter(job, run)
    saveJob(tx, afterRestore(tx, volumeOfJob(jobId)!, { ...job, failedRestore }, nowMs))
    return
  }
  if (run.repair) {
    if (!run.error && job.shrinkage && run.repair.removedIds.includes(backupId(job.shrinkage.previous!)))
      saveJob(tx, { ...job, shrinkage: null })
    if (volumeOfJob(jobId) === null && needsNewBackup(run)) requestStateBackup(tx, run.target, nowMs)
    return
  }
  if (!outcome.error) {
    // With `backup run`, the operator accepts the present data.
    const failedRestore = run.due || run.isForRepair ? job.failedRestore : null
    const restorable = volumeOfJob(jobId) === null ? [] : restorableAfter(job, run)
    saveJob(tx, { ...job, lastBackup: run, restorable, failedRestore, shrinkage: shrinkageAfter(job, run) })
    recordMembers(tx, run)
    if (volumeOfJob(jobId) !== null) requestStateBackup(tx, run.target, nowMs)
    return
  }
  const failures = job.runs.length - 1 - job.runs.findLastIndex((r) => r.result !== JobResult.RUN_FAILED)
  const retryMs = nowMs + RETRY_DELAY_MS
  if (isRetryable && run.due && failures < ATTEMPTS_MAX && (job.next === null || retryMs < millis(job.next)))
    saveJob(tx, { ...job, next: timestamp(retryMs) })
}

/** Whether a repair has found damage, which a new backup may have to make up for. */
export const needsNewBackup = ({ repair, error, dataWarnings }: BackupRun): boolean =>
  Boolean(repair?.readsData) && error === '' && dataWarnings.length > 0

/** Returns `BackupJob.restorable` after a backup has succeeded. A repair's backup replaces no entry. */
function restorableAfter(job: BackupJob, run: BackupRun): BackupJob['restorable'] {
  const entries = restorableEntries(job)
  if (!run.snapshot || run.isForRepair) return entries
  const added = restorableFromRun(run)
  return [...entries.filter((entry) => !isSameRepository(entry, added)), added]
}

function recordMembers(tx: Transaction, run: BackupRun): void {
  const { group = '', members = [] } = run.snapshot ?? {}
  for (const member of group === '' ? [] : members) {
    const job = jobOf(tx, volumeJobId(member))
    saveJob(tx, {
      ...job,
      restorable: restorableAfter(job, run),
      groupBackups: [...job.groupBackups.filter((r) => r.snapshot?.group !== group), run],
    })
  }
}

/**
 * Returns the job's report of a shrunk backup after a run. Further backups of the small size do not end the report, and
 * a further drop still names the largest one.
 */
function shrinkageAfter({ shrinkage: known }: BackupJob, run: BackupRun): BackupJob['shrinkage'] {
  if (!known) return run.shrinkage
  const sizeBytes = run.snapshot?.sizeBytes ?? 0
  const previous = known.previous!
  const isSameVolume = run.snapshot?.hasHome || run.snapshot?.hostname === previous.hostname
  const hasRecovered = isSameVolume && sizeBytes >= (known.sizeBytes + previous.sizeBytes) / 2
  return hasRecovered ? run.shrinkage : known
}

function requestStateBackup(tx: Transaction, target: string, nowMs: number): void {
  const job = jobOf(tx, stateJobId(target))
  if (job.next === null || millis(job.next) > nowMs) saveJob(tx, { ...job, next: timestamp(nowMs) })
}

/**
 * Returns the job as a restored swarm needs it. The runs that were in progress when the state was saved have long
 * ended, and a restore must not happen a second time. Only those that wait for a node go on.
 */
export function withoutStaleRun(job: BackupJob): BackupJob {
  const run = activeRun(job)
  return run && run.nodeId !== '' ? { ...job, runs: job.runs.slice(0, -1) } : job
}

/** Whether a backup was made by `atMs`, which is 0 for no limit. Times count in whole seconds, as they are shown. */
export const isMadeUpTo = ({ timeMs }: BackupSnapshot, atMs: number): boolean =>
  atMs === 0 || Math.floor(timeMs / 1000) * 1000 <= atMs

/** Whether a backup can be chosen without its ID. A repair has saved whatever the volume had, perhaps destroyed data. */
export const isDefaultCandidate = (backup: BackupSnapshot, atMs: number): boolean =>
  !backup.isForRepair && isMadeUpTo(backup, atMs)

/**
 * The backup with this id, or else the latest up to `atMs` (0: the latest) that no repair has made.
 *
 * @param all oldest first
 * @param what for messages: "volume db on target main"
 */
export function chooseSnapshot(
  all: readonly BackupSnapshot[],
  { atMs, id = '' }: { readonly atMs: number; readonly id?: string },
  what: string,
): BackupSnapshot {
  if (all.length === 0) throw notFound('noBackup', `there is no backup of ${what}`)
  if (id !== '') {
    const found = all.filter((s) => hasId(s, id))
    if (found.length > 1) throw invalid('ambiguousBackup', `several backups of ${what} begin with ${id}`)
    if (!found[0])
      throw notFound('noBackup', `there is no backup ${printable(id, 80)} of ${what}: see "shoal backup ls"`)
    return found[0]
  }
  const candidates = all.filter((s) => isDefaultCandidate(s, 0))
  if (candidates.length === 0)
    throw notFound(
      'noBackup',
      `the only backups of ${what} were made by a repair, the last of the data at ${timeText(all.at(-1)!.timeMs)}: choose that with --snapshot ${shortId(all.at(-1)!)}`,
    )
  if (atMs === 0) return candidates.at(-1)!
  // A time refers to the times that are listed, even if a clock was wrong.
  const byTime = candidates.toSorted((a, b) => a.timeMs - b.timeMs)
  const chosen = byTime.findLast((s) => isMadeUpTo(s, atMs))
  if (chosen) return chosen
  throw notFound(
    'noBackup',
    `there is no backup of ${what} up to ${timeText(atMs)}: the oldest is of ${timeText(byTime[0]!.timeMs)}`,
  )
}
