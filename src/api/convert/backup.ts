import {
  type BackupJob,
  type BackupListing,
  type BackupRun,
  type BackupTarget,
  type BackupVerification,
  JobResult,
  type Timestamp,
} from '#proto'
import type { BackupFields, WithOtherFields } from '../../common/api/filtered-json.js'
import { millisOf, rfc3339 } from '../../common/index.js'
import { isDamaged } from '../../common/rules/backup-damage.js'
import { repositoryName } from '../../common/rules/backup-members.js'
import {
  backupId,
  backupStatus,
  damageOf,
  dumpFailureText,
  isPartlyLoaded,
  lastVerification,
  shrinkageRemedy,
  shrinkageText,
  stateJobId,
  volumeJobId,
  volumeOfJob,
} from '../../manager/index.js'

const millis = (t: Timestamp | null): number => (t ? millisOf(t.seconds, t.nanos) : 0)
const time = (t: Timestamp | null): string | undefined => (t ? rfc3339(millis(t)) : undefined)

export const targetJson = (target: BackupTarget, isFirst: boolean): object => ({
  Name: target.id,
  Location: target.url,
  Credentials: target.credentialsSecret,
  ReadOnly: target.isReadOnly,
  AllImages: target.includesAllImages,
  Default: isFirst,
})

export function snapshotsJson(
  { volume, target, snapshots }: BackupListing,
  jobs: readonly BackupJob[],
): WithOtherFields<BackupFields>[] {
  return snapshots.map((s) => {
    const name = repositoryName(s, volume)
    const job = jobs.find(({ id }) => id === (name === '' ? stateJobId(target) : volumeJobId(name))) ?? null
    // A verification says nothing about a later backup.
    const [last, success] = [lastVerification(job), job?.verification?.lastSuccess].map((run) =>
      run?.target === target && s.timeMs <= Math.max(millis(run.started), run.snapshot?.timeMs ?? 0) ? run : null,
    )
    return {
      ID: backupId(s),
      Volume: name,
      Members: s.group === '' ? undefined : s.members,
      Dumps:
        s.dumps.length === 0
          ? undefined
          : s.dumps.map((dump) => ({
              Service: dump.service,
              ID: dump.id,
              Size: dump.sizeBytes,
              Status: isDamaged(damageOf(job, target), dump) ? 'damaged' : dump.hasShrunk ? 'shrunk' : 'ok',
            })),
      Target: target,
      CreatedAt: rfc3339(s.timeMs),
      Size: s.sizeBytes,
      Mode: s.mode,
      Node: s.hostname,
      Manual: s.isManual,
      ForRepair: s.isForRepair || undefined,
      Pinned: s.isPinned,
      Status: backupStatus(damageOf(job, target), s),
      LastVerified: time(success?.ended ?? null),
      VerificationError: last?.error || undefined,
    }
  })
}

export const jobJson = (job: BackupJob): WithOtherFields<BackupFields> => ({
  Volume: volumeOfJob(job.id) ?? '',
  Schedule: job.schedule ? { Cron: job.schedule.cron, TimeZone: job.schedule.timeZone } : undefined,
  Next: time(job.next),
  Error: job.error || undefined,
  Suspended: suspensionOf(job),
  Runs: job.runs.map((run) => runJson(run, volumeOfJob(job.id) ?? '')),
  Verification: job.verification ? verificationJson(job.verification) : undefined,
})

const verificationJson = ({ schedule, next, runs, lastSuccess }: BackupVerification): object => ({
  Schedule: schedule ? { Cron: schedule.cron, TimeZone: schedule.timeZone } : undefined,
  Next: time(next),
  LastVerified: time(lastSuccess?.ended ?? null),
  Runs: runs.map((run) => runJson(run)),
})

function suspensionOf(job: BackupJob): string | undefined {
  if (isPartlyLoaded(job)) return 'a restore has failed'
  return job.isSuspended ? 'no service uses the volume' : undefined
}

/** Returns all warnings about a run that succeeded. */
export function warningsOf({ shrinkage, dataWarnings, warning }: BackupRun, volume: string): string[] {
  const shrunk = shrinkage ? `the backup ${shrinkageText(shrinkage)}; ${shrinkageRemedy(shrinkage, volume).remedy}` : ''
  return [shrunk, ...dataWarnings, warning].filter((text) => text !== '')
}

/** A run that has saved the swarm's state or a group's files is complete, but may have failed to save images or dumps. */
export function errorOf({ error, imageErrors, dumpFailures }: BackupRun): string {
  if (error !== '') return error
  if (dumpFailures.length > 0) return `the files were backed up, but ${dumpFailures.map(dumpFailureText).join('; ')}`
  return imageErrors.length > 0 ? `images were not backed up: ${imageErrors.join('; ')}` : ''
}

export const runJson = (run: BackupRun, volume = ''): object => ({
  Kind: run.isVerification
    ? 'verify'
    : run.restore
      ? 'restore'
      : run.repair?.removedIds.length
        ? 'remove'
        : run.repair
          ? 'repair'
          : 'backup',
  Due: time(run.due),
  StartedAt: time(run.started),
  EndedAt: time(run.ended),
  Result:
    run.result === JobResult.RUN_UNDER_WAY ? 'running' : run.result === JobResult.RUN_COMPLETE ? 'complete' : 'failed',
  WaitingFor: run.waitingFor || undefined,
  Target: run.target,
  Node: run.hostname,
  Snapshot: run.snapshot
    ? { ID: backupId(run.snapshot), CreatedAt: rfc3339(run.snapshot.timeMs), Size: run.snapshot.sizeBytes }
    : undefined,
  Members: run.restore?.members.length ? run.restore.members.map(({ name }) => name) : undefined,
  Added: run.addedBytes,
  Paused: run.suspendedMs * 1e6,
  Images: run.imageCount || undefined,
  Error: errorOf(run) || undefined,
  Warning: warningsOf(run, volume).join('; ') || undefined,
})

/** Returns the backups and targets that a restore uses and its request does not name, as flags. Members may have several. */
export function chosenBackupFlags(
  request: { readonly snapshot: string; readonly target: string },
  run: BackupRun,
): string[] {
  const sources = run.restore?.members.length ? run.restore.members : [run]
  const flags = sources.flatMap(({ snapshot, target }) => [
    ...(request.snapshot === '' && snapshot ? [`--snapshot ${backupId(snapshot)}`] : []),
    ...(request.target === '' ? [`--target ${target}`] : []),
  ])
  return [...new Set(flags)]
}
