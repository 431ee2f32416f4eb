import { type BackupJob, JobResult } from '#proto'
import { timeText } from '../../common/index.js'
import { millis } from '../objects/index.js'
import type { Problem, ProblemRule, Subject } from '../problems/contract.js'
import { activeRun, isPartlyLoaded, volumeOfJob } from './jobs.js'
import { FAILURE_SHOWN_MS, OVERDUE_MS } from './options.js'

/** Backups that failed, are overdue or cannot run, and restores that failed or wait. */
export const backupProblems: ProblemRule = (view, nowMs) =>
  view.list('backupJob').flatMap((job) => problemOf(job, nowMs) ?? [])

function problemOf(job: BackupJob, nowMs: number): Problem | null {
  const volume = volumeOfJob(job.id)
  const subject: Subject = volume === null ? { type: 'swarm', name: '' } : { type: 'volume', name: volume }
  const rerun = `shoal backup run${volume === null ? '' : ` ${volume}`}`
  const lastBackup = job.lastBackup ? `last backup: ${timeText(millis(job.lastBackup.ended))}` : 'it has no backup'
  const active = activeRun(job)
  const last = job.runs.findLast((run) => run !== active)

  if (active?.restore && active.nodeId === '')
    return {
      ...{ kind: 'restore_waiting', subject, sinceMs: millis(active.started) },
      cause: 'is not restored yet: no node meets the placement of its services',
      remedy: `join or label a node, or choose one: shoal volume restore --force --node NODE ${volume}`,
    }
  if (job.error !== '')
    return {
      kind: 'backup_misconfigured',
      subject,
      cause: `is not backed up: ${job.error}`,
      remedy: 'fix the label or the target',
    }
  if (job.next && millis(job.next) + OVERDUE_MS < nowMs && !isPartlyLoaded(job))
    return {
      ...{ kind: 'backup_overdue', subject, sinceMs: millis(job.next) },
      cause: `has a backup overdue since ${timeText(millis(job.next))} (${lastBackup})`,
      remedy: 'a backup, restore or move is still in progress: shoal backup runs',
    }
  if (!last || active?.restore) return null

  // A restore does not make up for a failed backup.
  const failed = [last, job.runs.findLast((run) => run !== active && !run.restore)].find((run) => {
    if (!run || (run.result !== JobResult.RUN_FAILED && run.warning === '')) return false
    const lasts = run.restore ? isPartlyLoaded(job) : job.schedule !== null || volume === null
    return lasts || nowMs - millis(run.ended) < FAILURE_SHOWN_MS
  })
  if (!failed) return null
  const sinceMs = millis(failed.ended)
  const where = failed.hostname && ` on ${failed.hostname}`
  if (failed.restore)
    return {
      ...{ kind: 'restore_failed', subject, sinceMs },
      cause: `was not restored${where}: ${failed.error}${isPartlyLoaded(job) ? '; its scheduled backups are suspended' : ''}`,
      remedy: `fix the cause, then: shoal volume restore ${failed.restore.volume}${failed.restore.volume === volume ? '' : ` --as ${volume}`}`,
    }
  const remedy = `fix the cause, then: ${rerun}`
  if (failed.warning !== '')
    return { kind: 'backup_retention_failed', subject, sinceMs, remedy, cause: `was backed up, but ${failed.warning}` }
  const cause = `was not backed up to ${failed.target}${where}: ${failed.error} (${lastBackup})`
  return { kind: 'backup_failed', subject, sinceMs, remedy, cause }
}
