import { type BackupJob, type BackupRun, type BackupSnapshot, JobResult } from '#proto'
import { sequenceOf } from '../../common/rules/backup-sequence.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { copyKey, millis, partlyLoadedCopyId, volumeJobId } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { findVolume, saveVolume } from '../volume-model/index.js'
import { withMoveEnded } from '../volumes/move-plan.js'
import { INCOMPLETE_COPIES_MAX } from './options.js'

/** Whether a restore has left the volume empty or with a part of its data. Such a volume is not backed up. */
export const isPartlyLoaded = (job: BackupJob): boolean => partlyLoadedCopyId(job) !== ''

/** Why a partly loaded volume is not backed up, with the remedy. */
export const partlyLoadedMessage = (volume: string): string =>
  `a failed restore has left volume ${volume} incomplete, so it is not backed up: restore it again, or repair its data and run "shoal backup run --resume ${volume}"`

/** The job of a volume whose data counts as complete again. */
export const withoutPartialLoad = (job: BackupJob): BackupJob => ({
  ...job,
  partlyLoadedCopyId: '',
  runs: job.runs.map((run) => (run.result === JobResult.RUN_FAILED ? withoutEmptied(run) : run)),
})

/** The same once the operator has repaired the present copy. */
export function withRepairedCopy(view: ReadView, name: string, job: BackupJob): BackupJob {
  const volume = findVolume(view, name)
  const repaired = volume && copyKey(volume.id, volume.generation)
  return { ...withoutPartialLoad(job), incompleteCopies: job.incompleteCopies.filter((key) => key !== repaired) }
}

const withoutEmptied = (run: BackupRun): BackupRun =>
  run.restore?.isEmptied ? { ...run, restore: { ...run.restore, isEmptied: false } } : run

/**
 * Returns the job whose last run, a restore, has just ended. One that has failed or was cancelled does not go on to
 * replace the data.
 */
export function afterRestore(tx: Transaction, name: string, job: BackupJob, nowMs: number): BackupJob {
  const run = job.runs.at(-1)!
  if (run.result === JobResult.RUN_COMPLETE)
    return { ...job, partlyLoadedCopyId: '', shrinkage: endsShrinkage(job, run, name) ? null : job.shrinkage }
  const volume = findVolume(tx, name)
  if (volume?.copyId === run.id) {
    if (!run.restore?.isEmptied) return { ...job, partlyLoadedCopyId: '' }
    const incompleteCopies = [...job.incompleteCopies, copyKey(volume.id, volume.generation)]
    return { ...job, partlyLoadedCopyId: run.id, incompleteCopies: incompleteCopies.slice(-INCOMPLETE_COPIES_MAX) }
  }
  for (const moving of tx.list('volume'))
    if (moving.move?.id === run.id) saveVolume(tx, withMoveEnded(moving, run.error, nowMs))
  // The object was created for the switch. Without a home, it would let the next task start on an empty volume.
  // A group stays as long as it has members.
  const isCreated = volume?.generation === 0 && [volume.move?.copyId, volume.lastMove?.copyId].includes(run.id)
  if (isCreated && !isGroup(volume)) tx.remove('volume', volume.id)
  return { ...job, runs: job.runs.with(-1, withoutEmptied(run)) }
}

/** `BackupJob.failedRestore` after a restore has ended. The restore of one member does not make up for that of another. */
export function failedRestoreAfter({ id, failedRestore }: BackupJob, run: BackupRun): BackupRun | null {
  const { volume, members } = run.restore!
  const isOwnData = members.length > 0 ? members.every((m) => m.name === m.volume) : volumeJobId(volume) === id
  if (run.result === JobResult.RUN_FAILED) return isOwnData && run.snapshot ? run : failedRestore
  const isRestored = (name: string): boolean => members.length === 0 || members.some((m) => m.name === name)
  return failedRestore?.restore?.members.every(({ name }) => isRestored(name)) ? null : failedRestore
}

/** The failed restore that the operator has yet to repeat or cancel. That of an earlier volume of the name does not count. */
export function outstandingRestore(view: ReadView, name: string): BackupRun | null {
  const run = view.get('backupJob', volumeJobId(name))?.failedRestore
  const createdMs = millis(findVolume(view, name)?.meta?.createdAt ?? null)
  return run && createdMs <= millis(run.ended) ? run : null
}

/** The restore of one member may leave the one that has shrunk as it is. */
const endsShrinkage = (job: BackupJob, { snapshot, restore }: BackupRun, name: string): boolean =>
  !isShrunken(job, snapshot) && (restore?.members.length === 0 || restore?.volume === name)

/** Whether the backup is the one that has shrunk, or a later one. */
export const isShrunken = ({ shrinkage }: BackupJob, backup: BackupSnapshot | null): boolean =>
  shrinkage !== null &&
  backup !== null &&
  sequenceOf(backup) >= Math.max(shrinkage.timeMs, sequenceOf(shrinkage.previous) + 1)

/** A partly loaded copy stays so when it is moved. Other data, as after `volume adopt`, is backed up again. */
export function followPartialLoad(view: ReadView, name: string, job: BackupJob): BackupJob {
  const copyId = partlyLoadedCopyId(job)
  if (copyId === '') return job
  const volume = findVolume(view, name)
  const isSameData = volume && [copyId, volume.lastMove?.copyId, volume.lastFailover?.copyId].includes(volume.copyId)
  return isSameData ? { ...job, partlyLoadedCopyId: volume.copyId } : withoutPartialLoad(job)
}
