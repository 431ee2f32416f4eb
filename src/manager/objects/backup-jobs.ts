import { type BackupJob, type BackupRun, JobResult, type VolumeCopy } from '#proto'
import { millisOf } from '../../common/index.js'
import type { ReadView } from '../store/index.js'

export const VOLUME_JOB = 'volume/'

export const volumeJobId = (volume: string): string => VOLUME_JOB + volume

/** The last backup that has the volume, its own or a group's; null if there is none. */
export function lastBackupOf(view: Pick<ReadView, 'get'>, volume: string): BackupRun | null {
  const { lastBackup = null, groupBackups = [] } = view.get('backupJob', volumeJobId(volume)) ?? {}
  const endedMs = ({ ended }: BackupRun): number => (ended ? millisOf(ended.seconds, ended.nanos) : 0)
  return groupBackups.reduce((last, run) => (last && endedMs(last) > endedMs(run) ? last : run), lastBackup)
}

/** The time of the data in that backup, in ms since 1970; null if there is none. */
export const lastBackupMs = (view: Pick<ReadView, 'get'>, volume: string): number | null =>
  lastBackupOf(view, volume)?.snapshot?.timeMs ?? null

/** The copy that a failed restore has left; "" if there is none. An older leader records it in the run alone. */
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

/** The backup or restore that has not ended yet. */
export function activeBackupRun(job: BackupJob | null): BackupRun | null {
  const last = job?.runs.at(-1)
  return last?.result === JobResult.RUN_UNDER_WAY ? last : null
}

export const BACKUP_REPLICAS_LABEL = 'shoal.backup.replicas'
