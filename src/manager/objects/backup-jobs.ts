import { type BackupJob, type BackupRun, JobResult, RestorableBackup, type VolumeCopy } from '#proto'
import { millisOf } from '../../common/index.js'
import { backupStatus } from '../../common/rules/backup-damage.js'
import type { ReadView } from './store-contract.js'

export const VOLUME_JOB = 'volume/'

export const volumeJobId = (volume: string): string => VOLUME_JOB + volume

export const STATE_JOB = 'swarm/'

/** Returns the id of the job that saves the swarm's state to a target. */
export const stateJobId = (target: string): string => STATE_JOB + target

const endedMs = ({ ended }: BackupRun): number => (ended ? millisOf(ended.seconds, ended.nanos) : 0)

/**
 * Returns the last run that has saved the volume, its own or a group's, or null if there is none. Its backup may be
 * lost by now.
 */
export function lastBackupOf(view: Pick<ReadView, 'get'>, volume: string): BackupRun | null {
  const { lastBackup = null, groupBackups = [] } = view.get('backupJob', volumeJobId(volume)) ?? {}
  return groupBackups.reduce((last, run) => (last && endedMs(last) > endedMs(run) ? last : run), lastBackup)
}

/** Returns the entry of `BackupJob.restorable` for a backup run that has succeeded. */
export const restorableFromRun = (run: BackupRun): RestorableBackup =>
  RestorableBackup.create({
    target: run.target,
    group: run.snapshot?.group ?? '',
    snapshot: run.snapshot,
    savedMs: endedMs(run),
  })

export const isSameRepository = (a: RestorableBackup, b: RestorableBackup): boolean =>
  a.target === b.target && a.group === b.group

/** Returns `BackupJob.restorable`, completed from the last runs for the repositories that have no stored entry. */
export function restorableEntries({ restorable, lastBackup, groupBackups }: BackupJob): RestorableBackup[] {
  const fromRuns = [lastBackup, ...groupBackups].flatMap((run) => (run?.snapshot ? restorableFromRun(run) : []))
  return [...restorable, ...fromRuns.filter((entry) => !restorable.some((stored) => isSameRepository(stored, entry)))]
}

/**
 * Returns the volume's newest backup that is known to restore, on any target. A repair's counts only if there is no
 * other.
 */
export function restorableBackupOf(view: Pick<ReadView, 'get'>, volume: string): RestorableBackup | null {
  const job = view.get('backupJob', volumeJobId(volume))
  if (!job) return null
  const isIntact = ({ target, group, snapshot, lostMs }: RestorableBackup): boolean => {
    const damage = view.get('backupJob', volumeJobId(group || volume))?.damage.find((d) => d.target === target)
    return lostMs === 0 && backupStatus(damage ?? null, snapshot!) === 'ok'
  }
  const intact = restorableEntries(job)
    .filter(isIntact)
    .sort((a, b) => a.savedMs - b.savedMs)
  return intact.findLast(({ snapshot }) => !snapshot!.isForRepair) ?? intact.at(-1) ?? null
}

/** Whether the volume was backed up, and not all of its backups are known to be lost. They may need a repair. */
export function mayHaveBackup(view: Pick<ReadView, 'get'>, volume: string): boolean {
  const job = view.get('backupJob', volumeJobId(volume))
  if (!job?.restorable.length) return lastBackupOf(view, volume) !== null
  return restorableEntries(job).some(({ lostMs }) => lostMs === 0)
}

/**
 * Returns the time of the data in the newest backup that is known to restore, in ms since 1970, or null if there is
 * none.
 */
export const lastBackupMs = (view: Pick<ReadView, 'get'>, volume: string): number | null =>
  restorableBackupOf(view, volume)?.snapshot?.timeMs ?? null

/**
 * Returns the copy that a failed restore has left, or "" if there is none. An older leader records it in the run alone.
 */
export function partlyLoadedCopyId({ partlyLoadedCopyId: recorded, runs }: BackupJob): string {
  const last = runs.at(-1)
  const hasFailed = last?.result === JobResult.RUN_FAILED && last.restore?.isEmptied === true
  return recorded || (hasFailed ? last.id : '')
}

/** Names a copy in `BackupJob.incompleteCopies`. */
export const copyKey = (volumeId: string, generation: number): string => `${volumeId}/${generation}`

/** Whether a failed restore has left this copy empty or partly loaded. */
export const isIncompleteCopy = (view: Pick<ReadView, 'get'>, { name, volumeId, generation }: VolumeCopy): boolean =>
  view.get('backupJob', volumeJobId(name))?.incompleteCopies.includes(copyKey(volumeId, generation)) ?? false

/** Returns the backup or restore that has not ended yet. */
export function activeBackupRun(job: BackupJob | null): BackupRun | null {
  const last = job?.runs.at(-1)
  return last?.result === JobResult.RUN_UNDER_WAY ? last : null
}

export const BACKUP_REPLICAS_LABEL = 'shoal.backup.replicas'
