// Verifications in the store. Pure. They are kept apart from a job's other runs, and never delay a backup or a restore.

import { type BackupJob, type BackupRun, BackupVerification, JobResult, type Node, NodeState } from '#proto'
import { conflict } from '../../common/index.js'
import { sequenceOf } from '../../common/rules/backup-sequence.js'
import { equal, hostnameOf, millis, nextDue, timestamp } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { activeRun, backupId, isOnNode, jobOf, saveJob, stateJobId, volumeOfJob } from './jobs.js'
import { RUNS_KEPT, STATE_VERIFY_INTERVAL_MS, VERIFY_ATTEMPTS_MAX } from './options.js'
import { newRun, type PlanContext, storedDue } from './schedules.js'
import { VolumeCatalog } from './volume-catalog.js'

/** The error of a verification that a user has ended. */
export const CANCELLED = 'cancelled'

export function activeVerification(job: BackupJob | null): BackupRun | null {
  const last = job?.verification?.runs.at(-1)
  return last?.result === JobResult.RUN_UNDER_WAY ? last : null
}

/** The last verification that has a result. A failure stands if only earlier backups have passed since. */
export function lastVerification(job: BackupJob | null): BackupRun | null {
  const runs = job?.verification?.runs ?? []
  const ended = runs.filter((run) => run.result !== JobResult.RUN_UNDER_WAY && run.error !== CANCELLED)
  const resolves = (later: BackupRun, failed: BackupRun): boolean =>
    later.error === '' && (later.target !== failed.target || sequenceOf(later.snapshot) >= sequenceOf(failed.snapshot))
  const open = ended.findLast((run, i) => run.error !== '' && !ended.slice(i + 1).some((later) => resolves(later, run)))
  return open ?? ended.at(-1) ?? null
}

/**
 * The backup that retention has to spare, since later ones may not pass; or "". After a single verification that
 * passed, it would stay without end, so it takes a schedule or a failure.
 */
export function verifiedBackupId(job: BackupJob | null): string {
  const snapshot = job?.verification?.lastSuccess?.snapshot
  return snapshot && (job.verification!.schedule || lastVerification(job)?.error) ? backupId(snapshot) : ''
}

/** Whether a backup of the job is in progress. Its retention may remove the files that a verification reads. */
export const isBackingUp = (job: BackupJob): boolean => activeRun(job)?.restore === null && isOnNode(activeRun(job))

function save(tx: Transaction, jobId: string, change: Partial<BackupVerification>): void {
  const job = jobOf(tx, jobId)
  saveJob(tx, { ...job, verification: BackupVerification.create({ ...job.verification, ...change }) })
}

/** Adds a verification. Without `fields.snapshot` it is of the latest backup. @throws conflict `runInProgress` */
export function beginVerification(
  tx: Transaction,
  ctx: PlanContext,
  jobId: string,
  node: Node | null,
  fields: Partial<BackupRun>,
): BackupRun {
  const job = jobOf(tx, jobId)
  const volume = volumeOfJob(jobId)
  if (activeVerification(job))
    throw conflict(
      'runInProgress',
      `a verification of ${volume === null ? "the swarm's state" : `volume ${volume}`} is in progress: see "shoal backup runs"`,
    )
  if (node) requireVerifyNode(node)
  const run = newRun(ctx, node ?? defaultNode(tx, ctx, volume), { ...fields, isVerification: true })
  save(tx, jobId, { runs: [...(job.verification?.runs ?? []), run].slice(-RUNS_KEPT) })
  return run
}

function requireVerifyNode(node: Node): void {
  if (node.status?.state === NodeState.NODE_DOWN) throw conflict('nodeDown', `node ${hostnameOf(node)} is down`)
}

/** The volume's node, which has restic, the target and the service's image; else the leader's. */
function defaultNode(view: ReadView, ctx: PlanContext, volume: string | null): Node | null {
  const own = volume === null ? [] : new VolumeCatalog(view).authorizedNodes(volume).map((id) => view.get('node', id))
  const usable = own.find((node) => node?.status?.state === NodeState.NODE_READY)
  return usable ?? view.get('node', ctx.selfId)
}

/** Makes the verifications follow the volumes' labels, and begins those that are due. */
export function reconcileVerifications(tx: Transaction, ctx: PlanContext): void {
  const catalog = new VolumeCatalog(tx)
  for (const job of tx.list('backupJob')) {
    const volume = volumeOfJob(job.id)
    if (volume === null) continue
    const schedule = scheduleOf(catalog, job, volume, ctx.nowMs)
    if (!schedule) {
      if (job.verification?.schedule) save(tx, job.id, { schedule: null, next: null })
      continue
    }
    const following = nextDue(schedule, ctx.nowMs)
    const next = following === null ? null : timestamp(following)
    const stored = equal(schedule, job.verification?.schedule) ? job.verification?.next : null
    const due = stored ? storedDue(schedule, stored, ctx.nowMs) : next
    // One that is due before the first backup waits for it.
    const begins = due !== null && millis(due) <= ctx.nowMs && job.lastBackup !== null && !activeVerification(job)
    save(tx, job.id, { schedule, next: begins ? next : due })
    if (!begins) continue
    beginVerification(tx, ctx, job.id, null, { target: job.lastBackup!.target, due })
    verifyStateIfDue(tx, ctx, job.lastBackup!.target)
  }
}

function scheduleOf(
  catalog: VolumeCatalog,
  job: BackupJob,
  volume: string,
  nowMs: number,
): BackupVerification['schedule'] {
  try {
    return job.isSuspended || !catalog.hasOwnBackups(volume) ? null : catalog.policy(volume, nowMs).verifySchedule
  } catch {
    // The job has the label's error, which is a problem in `shoal status`.
    return null
  }
}

/** A rebuild also needs the swarm's state and the images. */
function verifyStateIfDue(tx: Transaction, ctx: PlanContext, target: string): void {
  const job = jobOf(tx, stateJobId(target))
  const last = lastVerification(job)
  const isRecent = last?.error === '' && ctx.nowMs - millis(last.started) < STATE_VERIFY_INTERVAL_MS
  if (job.lastBackup && !activeVerification(job) && !isRecent)
    beginVerification(tx, ctx, job.id, null, { target, due: timestamp(ctx.nowMs) })
}

/** Stores the result. After a failure that a backup in the meantime may have caused, the verification is repeated. */
export function endVerification(
  tx: Transaction,
  jobId: string,
  runId: string,
  outcome: Partial<Pick<BackupRun, 'error' | 'snapshot' | 'imageCount' | 'dataWarnings'>>,
  nowMs: number,
): void {
  const job = jobOf(tx, jobId)
  const run = activeVerification(job)
  if (run?.id !== runId) return
  const earlier = job.verification!.runs.slice(0, -1)
  const hasOverlapped = job.runs.some((r) => !r.restore && (!r.ended || millis(r.ended) > millis(run.started)))
  if (outcome.error && outcome.error !== CANCELLED && hasOverlapped && run.retries + 1 < VERIFY_ATTEMPTS_MAX) {
    save(tx, jobId, { runs: [...earlier, { ...run, retries: run.retries + 1, started: timestamp(nowMs) }] })
    return
  }
  const result = outcome.error ? JobResult.RUN_FAILED : JobResult.RUN_COMPLETE
  const latest = job.lastBackup?.target === run.target ? job.lastBackup.snapshot : null
  const snapshot = run.snapshot ?? (outcome.error === CANCELLED ? null : latest)
  const ended = { ...run, snapshot, ...outcome, result, ended: timestamp(nowMs) }
  save(tx, jobId, { runs: [...earlier, ended], lastSuccess: outcome.error ? job.verification!.lastSuccess : ended })
}

/** Returns whether a verification was in progress. */
export function cancelVerification(tx: Transaction, jobId: string, nowMs: number): boolean {
  const run = activeVerification(jobOf(tx, jobId))
  if (run) endVerification(tx, jobId, run.id, { error: CANCELLED }, nowMs)
  return run !== null
}

/** For a target that is removed. A verification that is in progress there ends. */
export function forgetVerifications(tx: Transaction, target: string): void {
  for (const { id, verification } of tx.list('backupJob')) {
    if (!verification) continue
    const { runs, lastSuccess } = verification
    save(tx, id, {
      runs: runs.filter((run) => run.target !== target),
      lastSuccess: lastSuccess?.target === target ? null : lastSuccess,
    })
  }
}

/** The job for a swarm that is restored from its saved state: no verification is in progress or due. */
export function withoutPendingVerification(job: BackupJob): BackupJob {
  if (!job.verification) return job
  const runs = job.verification.runs.filter((run) => run.result !== JobResult.RUN_UNDER_WAY)
  return { ...job, verification: { ...job.verification, runs, next: null } }
}
