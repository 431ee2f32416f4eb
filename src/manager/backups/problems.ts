import { type BackupJob, type BackupRun, JobResult } from '#proto'
import { timeText } from '../../common/index.js'
import { discarding, type RemedyStep, remedy, step } from '../../common/rules/remedy.js'
import { lastBackupOf, millis, restorableBackupOf } from '../objects/index.js'
import type { Problem, ProblemRule, Subject } from '../problems/contract.js'
import { restoreObstacle } from '../problems/missing-nodes.js'
import { nodeFailure, problemKey, serviceOutage } from '../problems/problem-key.js'
import type { ReadView } from '../store/index.js'
import { homeName } from '../volume-model/index.js'
import { isPartlyLoaded, outstandingRestore } from './failed-restores.js'
import { isCombined } from './group-restores.js'
import { activeRun, shortId, volumeOfJob } from './jobs.js'
import { FAILURE_SHOWN_MS, OVERDUE_MS, SLOW_LOAD_MS } from './options.js'
import { replicaWithLaterBackup } from './replicas.js'
import { shrinkageRemedy, shrinkageText } from './shrinkage.js'
import { VolumeCatalog } from './volume-catalog.js'

/** Backups that failed, have shrunk, are overdue or cannot run, and restores that failed or wait. */
export const backupProblems: ProblemRule = (view, nowMs) => {
  const catalog = new VolumeCatalog(view)
  return view.list('backupJob').flatMap((job) => {
    const volume = volumeOfJob(job.id)
    if (volume !== null && homeName(view, volume) !== volume) return []
    const last = volume === null ? job.lastBackup : lastBackupOf(view, volume)
    const failedRestore =
      volume !== null && job.failedRestore && catalog.exists(volume) ? outstandingRestore(view, volume) : null
    const isLost = volume !== null && restorableBackupOf(view, volume) === null
    const ofRuns = problemOf({ ...job, lastBackup: last, runs: reportedRuns(view, job) }, nowMs, isLost)
    const isReported = ofRuns?.kind.startsWith('restore_') || activeRun(job)?.restore
    const outstanding = failedRestore && !isReported ? outstandingProblem(job, failedRestore, volume!) : []
    const isSuperseded = ({ kind, sinceMs }: Problem): boolean =>
      ['backup_failed', 'backup_unreliable'].includes(kind) &&
      (replicaWithLaterBackup(catalog.index, volume ?? '', sinceMs) !== null ||
        (last !== job.lastBackup && millis(last!.ended) > (sinceMs ?? 0)))
    const problems = [ofRuns ? withCauses(ofRuns, job, { view, catalog }) : [], outstanding, dataProblems(job, nowMs)]
      .flat()
      .filter((p) => !isSuperseded(p))
    if (problems.length === 0 || volume === null || job.schedule || job.error !== '') return problems
    // A volume that was removed needs no backups. One that a restore was to create has never existed.
    if (catalog.exists(volume)) return problems
    const hasExisted = job.runs.findLast((run) => run.restore)?.restore?.needsHome ?? false
    return problems.filter((p) => p.kind === 'restore_waiting' || (p.kind === 'restore_failed' && !hasExisted))
  })
}

/**
 * Damage is a problem of its own, which covers repairs and the retention that it has stopped. A restore from a target
 * that was removed cannot be repeated, so it matters only if it has left the volume partly loaded.
 */
function reportedRuns(view: ReadView, job: BackupJob): BackupRun[] {
  return job.runs.flatMap((run, i) => {
    if (run.repair || run.isAcknowledged) return []
    if (run.restore && run.ended && !isPartlyLoaded(job) && !view.get('backupTarget', run.target)) return []
    const repairs = job.runs.slice(i).filter((later) => later.repair && later.dataWarnings.length > 0)
    return [...job.damage, ...repairs].some(({ target }) => target === run.target) ? { ...run, warning: '' } : run
  })
}

/** A run fails with its node, or cannot begin without the one that has the data. A restore may keep services down. */
function withCauses(
  problem: Problem,
  job: BackupJob,
  { view, catalog }: { readonly view: ReadView; readonly catalog: VolumeCatalog },
): Problem {
  const volume = volumeOfJob(job.id)
  const nodeIds = [
    ...job.runs.slice(-2).map((run) => run.nodeId),
    ...(volume === null ? [] : catalog.dataNodes(volume)),
  ]
  const isOutage = problem.kind === 'restore_waiting' || (problem.kind === 'restore_failed' && isPartlyLoaded(job))
  const users = isOutage ? catalog.index.services(problem.subject.name) : []
  const aliases = users.map(({ service }) => serviceOutage(service.spec?.annotations?.name ?? ''))
  // The restore that replaces a lost host can fail for its own reasons.
  const causes = problem.kind.startsWith('restore_') ? job.runs.slice(-1).map((run) => run.nodeId) : nodeIds
  // A restore on another node would leave the services down.
  const missing = problem.kind === 'restore_waiting' && restoreObstacle(view, catalog.index, problem.subject.name)
  if (missing)
    return { ...problem, remedy: missing.remedy, remedySteps: missing.remedySteps, causedBy: [problemKey(missing)] }
  return { ...problem, causedBy: causes.flatMap(nodeFailure), aliases }
}

/** Backups that succeeded, but may lack data. */
function dataProblems({ id, shrinkage, lastBackup, schedule }: BackupJob, nowMs: number): Problem[] {
  const name = volumeOfJob(id)
  if (name === null) return []
  const subject: Subject = { type: 'volume', name }
  const problems: Problem[] = []
  if (shrinkage)
    problems.push({
      kind: 'backup_shrunk',
      subject,
      sinceMs: shrinkage.timeMs,
      cause: `has a backup that ${shrinkageText(shrinkage)}`,
      ...shrinkageRemedy(shrinkage, name),
    })
  if (lastBackup?.dataWarnings.length && (schedule || nowMs - millis(lastBackup.ended) < FAILURE_SHOWN_MS))
    problems.push({
      kind: 'backup_unreliable',
      subject,
      cause: `was backed up, but ${lastBackup.dataWarnings.join('; ')}`,
      ...remedy('fix the cause', step`then: shoal backup run ${name}`),
    })
  return problems
}

/** Without the flag, a second attempt would restore the latest backup, which may be the one that the operator has avoided. */
const snapshotFlag = (restore: BackupRun | undefined): string[] =>
  restore?.snapshot ? ['--snapshot', shortId(restore.snapshot)] : []

function restoreArguments(run: BackupRun | undefined, name: string): string[] {
  if (run && isCombined(run, name)) return [name]
  const { volume = name, mayReplace = false, members = [] } = run?.restore ?? {}
  if (volume !== name && run?.snapshot?.group === volume && members.length > 0)
    return [...snapshotFlag(run), volume, '--into', name, ...(mayReplace ? [] : ['--create'])]
  const destination = volume === name ? name : (members[0]?.name ?? name)
  return [
    ...snapshotFlag(run),
    volume,
    ...(volume === destination ? [] : [mayReplace ? '--into' : '--as', destination]),
  ]
}

/** The step that repeats a restore. One that creates a volume discards nothing. */
function restoreStep(lead: string, run: BackupRun | undefined, name: string): RemedyStep {
  const words = restoreArguments(run, name)
  const restore = step`${lead}: shoal volume restore ${words}`
  return words.includes('--as') || words.includes('--create') ? restore : discarding('the present data', restore)
}

/** Proposes the same restore again, unless its backup is still damaged after a repair, and only the repair's own restores. */
function restoreRemedy(job: BackupJob, run: BackupRun, name: string): [string, RemedyStep] {
  const damage = job.damage.find(({ target }) => target === run.target)
  const saved = job.restorable.find(
    ({ target, snapshot, lostMs }) => target === run.target && snapshot?.isForRepair && lostMs === 0,
  )?.snapshot
  const isDamaged = (snapshot: BackupRun['snapshot']): boolean =>
    snapshot !== null && (damage?.backupIds.includes(shortId(snapshot)) ?? false)
  if (!saved || isDamaged(saved) || !isDamaged(run.snapshot)) return ['fix the cause', restoreStep('then', run, name)]
  return [
    'that backup is damaged',
    restoreStep('for the data as the repair found it', { ...run, snapshot: saved }, name),
  ]
}

const restoreFailed = (job: BackupJob, run: BackupRun, name: string, alternative?: RemedyStep): Problem => ({
  kind: 'restore_failed',
  subject: { type: 'volume', name },
  sinceMs: millis(run.ended),
  cause: `was not restored${run.hostname && ` on ${run.hostname}`}: ${run.error}`,
  ...remedy(...restoreRemedy(job, run, name), alternative),
})

/** A failed restore that later runs have not made up for. */
const outstandingProblem = (job: BackupJob, run: BackupRun, name: string): Problem =>
  restoreFailed(job, run, name, step`or keep the present data: shoal backup cancel ${name}`)

/** The most urgent problem of a job's runs. `isLost`: none of its backups is known to restore. */
function problemOf(job: BackupJob, nowMs: number, isLost: boolean): Problem | null {
  const volume = volumeOfJob(job.id)
  const subject: Subject = volume === null ? { type: 'swarm', name: '' } : { type: 'volume', name: volume }
  const lastBackup = job.lastBackup
    ? `last backup: ${timeText(millis(job.lastBackup.ended))}${isLost ? ', lost or damaged' : ''}`
    : 'it has no backup'
  const active = activeRun(job)
  const last = job.runs.findLast((run) => run !== active)

  if (active?.restore && active.nodeId === '')
    return {
      ...{ kind: 'restore_waiting', subject, sinceMs: millis(active.started) },
      cause: 'is not restored yet: no node meets the placement of its services',
      ...remedy(
        'join or label a node',
        discarding('the present data', step`or choose one: shoal volume restore --force --node NODE ${subject.name}`),
      ),
    }
  if (active?.restore?.isEmptied && nowMs - millis(active.started) > SLOW_LOAD_MS)
    return {
      ...{ kind: 'restore_waiting', subject, sinceMs: millis(active.started) },
      cause: 'is not restored yet: its tasks get no traffic until the restore command has finished',
      ...remedy('wait', step`or if the command hangs: shoal backup cancel ${subject.name}`),
    }
  if (isPartlyLoaded(job) && !active?.restore) {
    const restore = job.runs.findLast((run) => run.restore)
    return {
      kind: 'restore_failed',
      subject,
      sinceMs: millis((restore ?? job.runs[0])?.ended ?? null),
      cause: `was not restored${restore ? ` on ${restore.hostname}: ${restore.error}` : ''}; its tasks get no traffic, and its backups are suspended`,
      ...remedy(
        'fix the cause',
        restoreStep('then', restore, subject.name),
        step`or repair the data, then: shoal backup run --resume ${subject.name}`,
      ),
    }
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
      ...remedy(step`a backup, restore or move is still in progress: shoal backup runs`),
    }
  if (!last) return null

  // A restore does not make up for a failed backup.
  const failed = [last, job.runs.findLast((run) => run !== active && !run.restore)].find((run) => {
    if (!run || (run.result !== JobResult.RUN_FAILED && run.warning === '')) return false
    if ((job.isSuspended && run.due) || (run.restore && active?.restore)) return false
    const lasts = !run.restore && (job.schedule !== null || volume === null)
    return lasts || nowMs - millis(run.ended) < FAILURE_SHOWN_MS
  })
  if (!failed) return null
  const sinceMs = millis(failed.ended)
  const where = failed.hostname && ` on ${failed.hostname}`
  if (failed.restore) return restoreFailed(job, failed, subject.name)
  const rerun = remedy('fix the cause', step`then: shoal backup run ${volume ?? []}`)
  if (failed.warning !== '')
    return {
      kind: 'backup_retention_failed',
      subject,
      sinceMs,
      ...rerun,
      cause: `was backed up, but ${failed.warning}`,
    }
  const cause = `was not backed up to ${failed.target}${where}: ${failed.error} (${lastBackup})`
  return { kind: 'backup_failed', subject, sinceMs, ...rerun, cause }
}
