import type { BackupJob } from '#proto'
import { timeText } from '../../common/index.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { millis } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { nodeFailure } from '../problems/problem-key.js'
import { volumeOfJob } from './jobs.js'
import { FAILURE_SHOWN_MS } from './options.js'
import { lastVerification } from './verifications.js'

/** Backups whose last verification has failed. Later backups share their data, so they do not end the problem. */
export const verificationProblems: ProblemRule = (view, nowMs) =>
  view.list('backupJob').flatMap((job) => problemOf(job, nowMs) ?? [])

function problemOf(job: BackupJob, nowMs: number): Problem | null {
  const failed = lastVerification(job)
  if (!failed?.error) return null
  const volume = volumeOfJob(job.id)
  const { schedule, lastSuccess } = job.verification!
  const isScheduled = volume === null || job.schedule !== null || schedule !== null
  if (!isScheduled && nowMs - millis(failed.ended) >= FAILURE_SHOWN_MS) return null
  const before = lastSuccess ? `last verified: ${timeText(millis(lastSuccess.ended))}` : 'never verified'
  return {
    kind: 'backup_verification_failed',
    subject: volume === null ? { type: 'swarm', name: '' } : { type: 'volume', name: volume },
    causedBy: nodeFailure(failed.nodeId),
    sinceMs: millis(failed.ended),
    cause: `has a backup on ${failed.target} that failed verification on ${failed.hostname}: ${failed.error} (${before})`,
    ...remedy('fix the cause', step`then: shoal backup verify ${volume ?? []}`),
  }
}
