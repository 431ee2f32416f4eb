import { type BackupJob, type BackupRun, JobResult, type StartedRun } from '#proto'
import { type Clock, humanSize, millisOf, timeText, unavailable } from '../common/index.js'
import { removedText } from '../common/rules/backup-removal.js'
import { type BackupApi, needsNewBackup, shortId, stateJobId, volumeOfJob } from '../manager/index.js'
import type { ProgressMessage } from '../runtime/index.js'
import { errorOf, warningsOf } from './convert/backup.js'

/** What following runs needs. */
export interface RunFollower {
  readonly backups: Pick<BackupApi, 'status'>
  readonly clock: Clock
  readonly onProgress: (message: ProgressMessage) => void
  readonly signal: AbortSignal
  /**
   * Whether to report nothing of the backup of the swarm's state, as for deployers, since its messages name other stacks' volumes.
   * It is still awaited, unless it waits for those: a deploy that overlaps with it would cause another backup.
   */
  readonly hidesState?: boolean
}

const POLL_INTERVAL_MS = 200
const STATE_NAME = 'swarm state'

/** Returns the name of a job in messages. */
export const nameOf = (jobId: string): string => volumeOfJob(jobId) ?? STATE_NAME
const runsOf = (job: BackupJob | undefined): BackupRun[] => [...(job?.runs ?? []), ...(job?.verification?.runs ?? [])]
const endedMs = ({ ended }: BackupRun): number => (ended ? millisOf(ended.seconds, ended.nanos) : 0)

/**
 * Reports the progress of runs until they have ended, and then that of saving the swarm's state. The runs go on if the
 * client leaves. `skips`: runs that are not waited for.
 *
 * @throws unavailable `runFailed`, with a line for each that failed
 */
export async function followRuns(
  follower: RunFollower,
  started: readonly StartedRun[],
  skips: (run: BackupRun) => boolean = () => false,
): Promise<void> {
  const ended = await untilEnded(
    follower,
    started.map(({ jobId, run }) => ({ jobId, find: (job) => runsOf(job).find((r) => r.id === run?.id) ?? GONE })),
    skips,
  )
  const saved = ended.filter(({ jobId, run }) =>
    volumeOfJob(jobId) === null
      ? needsNewBackup(run)
      : !run.restore && !run.repair && !run.isVerification && run.error === '',
  )
  const states = [...new Set(saved.map(({ run }) => run.target))].map((target): Wanted => {
    const afterMs = Math.max(...saved.map(({ run }) => (run.target === target ? endedMs(run) : 0)))
    const isLater = ({ started: s, repair }: BackupRun): boolean =>
      !repair && s !== null && millisOf(s.seconds, s.nanos) >= afterMs
    return { jobId: stateJobId(target), find: (job) => (job ? job.runs.find(isLater) : GONE) }
  })
  const all = [...ended, ...(await untilEnded(follower, states, skips))]
  // Warnings get lines of their own, since a terminal cuts off those of the progress.
  for (const { jobId, run } of all.filter(({ run }) => run.error === ''))
    for (const warning of warningsOf(run, nameOf(jobId)))
      follower.onProgress({ status: `WARNING: ${nameOf(jobId)}: ${warning}` })
  requireNoFailure(all)
}

/** Checks that no run has failed. @throws unavailable `runFailed`, with a line for each run that has failed */
export function requireNoFailure(runs: readonly StartedRun[]): void {
  const failures = runs.flatMap(({ jobId, run }) =>
    run && errorOf(run) ? [`${nameOf(jobId)}${run.hostname && ` on ${run.hostname}`}: ${errorOf(run)}`] : [],
  )
  if (failures.length > 0) throw unavailable('runFailed', failures.join('\n'))
}

const GONE = Symbol('gone')

interface Wanted {
  readonly jobId: string
  /** Returns the run in a job, or undefined while the run has not begun. */
  readonly find: (job: BackupJob | undefined) => BackupRun | typeof GONE | undefined
}

async function untilEnded(
  { backups, clock, onProgress, signal, hidesState }: RunFollower,
  wanted: readonly Wanted[],
  skips: (run: BackupRun) => boolean,
): Promise<{ jobId: string; run: BackupRun }[]> {
  const waiting = new Map(wanted.map((w) => [w, '']))
  const ended: { jobId: string; run: BackupRun }[] = []
  while (waiting.size > 0) {
    const jobs = new Map((await backups.status()).jobs.map((job) => [job.id, job]))
    for (const [w, shown] of waiting) {
      const run = w.find(jobs.get(w.jobId))
      if (hidesState && volumeOfJob(w.jobId) === null) {
        const isAwaited = run
          ? run !== GONE && run.result === JobResult.RUN_UNDER_WAY
          : !otherBackups(w.jobId, jobs.values()).some(({ id }) => id !== w.jobId)
        if (!isAwaited) waiting.delete(w)
        continue
      }
      if (run === GONE)
        throw unavailable('runGone', `the run of ${nameOf(w.jobId)} is no longer listed: see "shoal backup runs"`)
      const message = run ? progressOf(run) : waitingForOthers(w.jobId, jobs.values())
      if (message && JSON.stringify(message) !== shown) onProgress({ id: nameOf(w.jobId), ...message })
      if (message) waiting.set(w, JSON.stringify(message))
      if (!run) continue
      if (run.result !== JobResult.RUN_UNDER_WAY) ended.push({ jobId: w.jobId, run })
      if (run.result !== JobResult.RUN_UNDER_WAY || skips(run)) waiting.delete(w)
    }
    if (waiting.size > 0) await clock.sleep(POLL_INTERVAL_MS, signal)
  }
  return ended
}

/**
 * Returns the progress message of a state backup that waits for other backups, or null if it does not wait. The swarm's
 * state is saved once for all backups that are in progress on its target.
 */
function waitingForOthers(stateId: string, jobs: Iterable<BackupJob>): ProgressMessage | null {
  const others = otherBackups(stateId, jobs)
  return others.length > 0
    ? { status: `Waiting for the backup of ${others.map(({ id }) => nameOf(id)).join(', ')}` }
    : null
}

/** Returns the jobs with a backup in progress on the target of a state's job. */
const otherBackups = (stateId: string, jobs: Iterable<BackupJob>): BackupJob[] =>
  [...jobs].filter(({ runs }) => {
    const last = runs.at(-1)
    return (
      last?.result === JobResult.RUN_UNDER_WAY && !last.restore && !last.repair && stateJobId(last.target) === stateId
    )
  })

function progressOf(run: BackupRun): ProgressMessage {
  const { snapshot, progress } = run
  if (run.result === JobResult.RUN_FAILED) return { status: 'Failed' }
  if (run.result === JobResult.RUN_UNDER_WAY) {
    if (run.nodeId === '') return { status: 'Waiting for a node that meets the placement of its services' }
    if (run.waitingFor) return { status: `Waiting: ${run.waitingFor}` }
    if (!progress?.step) return { status: `Starting on ${run.hostname}` }
    const { step, doneBytes, totalBytes } = progress
    return doneBytes > 0
      ? { status: step, progressDetail: { current: doneBytes, total: totalBytes } }
      : { status: step }
  }
  if (run.repair?.removedIds.length) return { status: `Removed ${removedText(run.repair)} from ${run.target}` }
  if (run.repair) return { status: `Checked the repository on ${run.target}` }
  const id = snapshot && shortId(snapshot)
  const images = run.imageCount > 0 ? ` with ${run.imageCount} image${run.imageCount > 1 ? 's' : ''}` : ''
  if (run.isVerification)
    return { status: `Verified backup ${id} of ${timeText(snapshot?.timeMs ?? 0)}${images} on ${run.hostname}` }
  if (run.restore) return { status: `Restored backup ${id} of ${timeText(snapshot?.timeMs ?? 0)} on ${run.hostname}` }
  const facts = [
    humanSize(snapshot?.sizeBytes ?? 0, 3),
    `${humanSize(run.addedBytes, 3)} new`,
    ...(run.suspendedMs > 0
      ? [`${snapshot?.mode === 'stop' ? 'stopped' : 'paused'} for ${(run.suspendedMs / 1000).toFixed(1)}s`]
      : []),
  ]
  const dumps = (snapshot?.dumps ?? []).map((d) => `, with a dump of ${d.service} (${humanSize(d.sizeBytes, 3)})`)
  return { status: `Saved backup ${id} to ${run.target} (${facts.join(', ')})${images}${dumps.join('')}` }
}
