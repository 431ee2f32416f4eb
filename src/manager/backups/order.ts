// Backups of older versions have no sequence, so nodes list them by times that may be wrong.
import type { BackupJob, BackupSnapshot } from '#proto'
import { timeText } from '../../common/index.js'
import { backupId, shortId } from './jobs.js'

/** How far a backup's time may be ahead of this node's clock before it counts as wrong, in ms. */
const CLOCK_SKEW_MAX_MS = 3_600_000

const isMisdated = (backup: BackupSnapshot, nowMs: number): boolean =>
  backup.sequenceMin === 0 && backup.timeMs > nowMs + CLOCK_SKEW_MAX_MS

/**
 * Moves the job's last backup behind those of its earlier runs, and those that are misdated. Others stay behind it: the
 * job of a restored swarm does not know the latest backups. Pure.
 */
export function inJobOrder(listed: readonly BackupSnapshot[], job: BackupJob, nowMs: number): BackupSnapshot[] {
  const last = job.lastBackup?.snapshot
  const at = last ? listed.findIndex((s) => backupId(s) === backupId(last)) : -1
  if (at < 0) return [...listed]
  const made = new Set(job.runs.flatMap((run) => (run.snapshot && !run.restore ? backupId(run.snapshot) : [])))
  const isEarlier = (s: BackupSnapshot, i: number): boolean =>
    i < at || (i > at && (made.has(backupId(s)) || (isMisdated(s, nowMs) && !isMisdated(last!, nowMs))))
  return [...listed.filter(isEarlier), ...listed.filter((s, i) => !isEarlier(s, i))]
}

export const misdatedWarnings = (chosen: BackupSnapshot, nowMs: number): string[] =>
  isMisdated(chosen, nowMs)
    ? [
        `backup ${shortId(chosen)} is dated ${timeText(chosen.timeMs)}, in the future, so it may not be the latest: --at chooses another`,
      ]
    : []
