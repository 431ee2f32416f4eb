// Keeps the files, the dumps and the swarm's state of a backup to one release (docs/internals/operations.md). Pure.
import type { BackupRun } from '#proto'
import { claimHolders } from '../derived-state/index.js'
import {
  awaitsState,
  clusterMs,
  millis,
  type Operation,
  type OperationClaim,
  RELEASE_CHANGES,
  stackOf,
  timestamp,
} from '../objects/index.js'
import { deploymentParts } from '../project-policy/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { VolumeIndex } from '../volume-model/index.js'
import { activeRun, jobOf, saveJob, updateRun, volumeOfJob } from './jobs.js'

/** How long after its beginning a deploy without a cutover holds up backups, in ms. It may never end. */
const ROLLOUT_WAIT_MS = 3_600_000

/** Identifies one attempt of a run on its node, which keeps the result of each id. */
export const attemptId = ({ id, repeats }: BackupRun): string => (repeats > 0 ? `${id}-repeat${repeats}` : id)

/** Whether a later attempt has replaced this one of a run. */
export const isReplacedAttempt = (view: ReadView, jobId: string, { id, repeats }: BackupRun): boolean =>
  jobOf(view, jobId).runs.some((stored) => stored.id === id && stored.repeats !== repeats)

/** Returns the operations that a backup of the volume has to wait for. `run` is null for one that has yet to begin. */
export function backupBlockers(tx: Transaction, volume: string, run: BackupRun | null): Operation[] {
  const writers = new VolumeIndex(tx).services(volume).filter(({ use }) => use.isWritable)
  const stacks = writers.map(({ service }): OperationClaim => `stack/${stackOf(service.spec)}`)
  return claimHolders(tx, 'backup', [`volume/${volume}`, ...stacks]).filter(({ kind, id }) => {
    if (kind !== 'rollout') return true
    const { createdAt } = tx.get('deployment', id)!.meta!
    // `backup run` does not wait for a deploy in progress, whose own job may have run the command.
    if (run && !run.due && millis(createdAt) <= millis(run.started)) return false
    return clusterMs(tx.now) - clusterMs(createdAt) < ROLLOUT_WAIT_MS
  })
}

/**
 * Finds the backups that a deploy has begun to overlap with, and has them repeated after it. A dump is interrupted. Files
 * are saved to the end, so that frequent deploys cannot keep a long backup from ever being stored.
 */
export function repeatOverlappedBackups(tx: Transaction, nowMs: number): void {
  const isReleaseChange = ({ kind }: Operation): boolean => RELEASE_CHANGES.includes(kind)
  const mayOverlap = deploymentParts(tx).some(isReleaseChange)
  for (const job of tx.list('backupJob')) {
    const [volume, run] = [volumeOfJob(job.id), activeRun(job)]
    if (volume === null || run?.restore || run?.repair || run?.waitingFor) continue
    const overlaps = (): boolean => mayOverlap && backupBlockers(tx, volume, run).some(isReleaseChange)
    if (run) {
      if (!run.isOutdated && overlaps()) updateRun(tx, job.id, run.id, { isOutdated: true })
      if (run.snapshot) repeatIfOutdated(tx, job.id, run)
    } else if (job.schedule && awaitsState(tx, job) && overlaps()) saveJob(tx, { ...job, next: timestamp(nowMs) })
  }
}

/** Restarts a run if a deploy has overlapped with it. Returns whether it did. */
export function repeatIfOutdated(tx: Transaction, jobId: string, { id }: BackupRun): boolean {
  const run = activeRun(jobOf(tx, jobId))
  if (run?.id !== id || !run.isOutdated) return false
  const again = { isOutdated: false, repeats: run.repeats + 1, snapshot: null, dumpFailures: [], disruptedTaskIds: [] }
  updateRun(tx, jobId, run.id, { ...again, waitingFor: 'a deploy has interrupted it' })
  return true
}
