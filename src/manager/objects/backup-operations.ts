// Declares the backups in progress (docs/internals/operations.md). Pure.
import type { BackupJob, BackupRun, Timestamp } from '#proto'
import { remedy, step } from '../../common/rules/remedy.js'
import { activeBackupRun, stateJobId, VOLUME_JOB } from './backup-jobs.js'
import type { Operation, OperationStep } from './operation-contract.js'
import type { ReadView } from './store-contract.js'
import { clusterMs, millis } from './time.js'

type View = Pick<ReadView, 'get' | 'list'>

/** A scheduled backup is overdue after this long, in ms, or after this many times as long as the last one if that is more. */
const BACKUP_LIMIT_MIN_MS = 3 * 3_600_000
const BACKUP_TIME_FACTOR = 3

/** A volume's backup runs from its admission until the swarm's state has been saved after it. One that waits claims nothing. */
export function* backupOperations(view: View): Iterable<Operation> {
  for (const job of view.list('backupJob')) {
    if (!job.id.startsWith(VOLUME_JOB)) continue
    const subject = job.id.slice(VOLUME_JOB.length)
    const run = activeBackupRun(job)
    const isSaving = run !== null && !run.restore && !run.repair && run.waitingFor === ''
    if (!isSaving && !awaitsState(view, job)) continue
    yield {
      id: (isSaving ? run : job.lastBackup!).id,
      kind: 'backup',
      subject,
      state: 'running',
      message: `volume ${subject} is being backed up`,
      claims: [`volume/${subject}`],
      ...(isSaving && run.due && job.lastBackup && { step: backupStep(subject, run, job.lastBackup) }),
    }
  }
}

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
