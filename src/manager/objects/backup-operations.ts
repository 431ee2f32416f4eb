// Declares the backups in progress (docs/internals/operations.md). Pure.
import type { BackupJob, BackupRun, Timestamp } from '#proto'
import { remedy, step } from '../../common/rules/remedy.js'
import { activeBackupRun, stateJobId, VOLUME_JOB } from './backup-jobs.js'
import { type Operation, type OperationStep, volumeClaims } from './operation-contract.js'
import type { ReadView } from './store-contract.js'
import { clusterMs, millis } from './time.js'

type View = Pick<ReadView, 'get' | 'list'>

/**
 * The minimum time after which a scheduled backup is overdue, in ms, and the multiple of the last one's duration that
 * applies if it is longer.
 */
const BACKUP_LIMIT_MIN_MS = 3 * 3_600_000
const BACKUP_TIME_FACTOR = 3
/** How long after its time a backup also claims the volumes that were due with it, in ms. */
const SHARED_STATE_MS = 3_600_000

/**
 * Yields the operations of volume backups. A volume's backup runs from its admission until the swarm's state has been
 * saved after it. One that waits claims nothing.
 */
export function* backupOperations(view: View, nowMs: number): Iterable<Operation> {
  const jobs = view.list('backupJob').filter(({ id }) => id.startsWith(VOLUME_JOB))
  const nameOf = ({ id }: BackupJob): string => id.slice(VOLUME_JOB.length)
  // The state that follows a run also belongs to the backups that were due together with it.
  const byDueTime = new Map<string, string[]>()
  for (const job of jobs) {
    const last = job.lastBackup
    if (last?.due && nowMs - millis(last.due) < SHARED_STATE_MS)
      byDueTime.getOrInsert(dueKey(last), []).push(nameOf(job))
  }
  for (const job of jobs) {
    const active = activeBackupRun(job)
    const isSaving = active !== null && !active.restore && !active.repair && active.waitingFor === ''
    if (!isSaving && !awaitsState(view, job)) continue
    const [subject, run] = [nameOf(job), isSaving ? active : job.lastBackup!]
    yield {
      id: run.id,
      kind: 'backup',
      subject,
      state: 'running',
      message: `volume ${subject} is being backed up`,
      claims: volumeClaims([subject, ...(byDueTime.get(dueKey(run)) ?? [])]),
      ...(isSaving && run.due && job.lastBackup && { step: backupStep(subject, run, job.lastBackup) }),
    }
  }
}

const dueKey = ({ target, due }: BackupRun): string => `${target}/${millis(due)}`

/** Whether the job's last backup has made the swarm's state due, and that has not been saved yet. */
export function awaitsState(view: View, { lastBackup }: BackupJob): boolean {
  const job = lastBackup && view.get('backupJob', stateJobId(lastBackup.target))
  // A state that has failed is due again much later.
  const isDue = (due: Timestamp | null | undefined): boolean =>
    Boolean(due) && millis(due!) <= millis(lastBackup!.ended)
  return job !== null && (isDue(job.next) || isDue(activeBackupRun(job)?.due))
}

const backupStep = (volume: string, run: BackupRun, last: BackupRun): OperationStep => ({
  name: run.snapshot ? 'saving the dumps of a backup' : 'saving the files of a backup',
  since: run.started,
  limitMs: Math.max(BACKUP_LIMIT_MIN_MS, BACKUP_TIME_FACTOR * (clusterMs(last.ended) - clusterMs(last.started))),
  remedy: remedy(
    step`see its progress with \`shoal backup runs\``,
    step`if it hangs, run \`shoal backup cancel ${volume}\``,
  ),
})
