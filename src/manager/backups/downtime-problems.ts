import { type Task, TaskReadiness } from '#proto'
import { humanDuration, isKind } from '../../common/index.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { isLostNode, isReady, isRunning, statusMs } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { nodeFailure, serviceOutage } from '../problems/problem-key.js'
import { activeRun, volumeOfJob } from './jobs.js'
import { DOWNTIME_FACTOR, DOWNTIME_MARGIN_MS, SUSPEND_DEFAULT_MS } from './options.js'
import { VolumeCatalog } from './volume-catalog.js'

const isSuspended = (task: Task): boolean =>
  isRunning(task) && task.status?.readiness === TaskReadiness.READINESS_SUSPENDED

/** Services with a task that a backup keeps from getting requests for far longer than expected. */
export const downtimeProblems: ProblemRule = (view, nowMs, clusterNowMs = nowMs) => {
  const catalog = new VolumeCatalog(view)
  // A task may mount several volumes. The one that is being backed up counts, or else the longest limit.
  const suspensions = new Map<Task, { volume: string; limitMs: number; isActive: boolean }[]>()
  for (const job of view.list('backupJob')) {
    const volume = volumeOfJob(job.id)
    if (volume === null) continue
    for (const { task } of catalog.index.tasks(volume)) {
      if (!isSuspended(task) || isLostNode(view.get('node', task.nodeId))) continue
      const usualMs = job.lastBackup?.suspendedMs || Infinity
      const limitMs = Math.min(maxPauseMs(catalog, volume, nowMs), DOWNTIME_FACTOR * usualMs) + DOWNTIME_MARGIN_MS
      suspensions.getOrInsert(task, []).push({ volume, limitMs, isActive: Boolean(activeRun(job)) })
    }
  }
  const problems = new Map<string, Problem>()
  for (const [task, all] of suspensions) {
    const { volume, limitMs, isActive } = all.sort(
      (a, b) => Number(b.isActive) - Number(a.isActive) || b.limitMs - a.limitMs,
    )[0]!
    if (clusterNowMs - statusMs(task) <= limitMs) continue
    const name = task.serviceAnnotations?.name ?? task.serviceId
    const isCritical = view.tasksOfService(task.serviceId).filter(isReady).every(isSuspended)
    problems.set(name, {
      kind: 'backup_downtime',
      subject: { type: 'service', name },
      cause: `a task gets no requests since the backup of volume ${volume}, which should take ${humanDuration(limitMs).toLowerCase()} at most`,
      ...remedy(
        isActive
          ? step`to resume it now: shoal backup cancel ${volume}`
          : step`the backup has ended: see shoal service logs ${name}`,
      ),
      isCritical,
      causedBy: nodeFailure(task.nodeId),
      aliases: isCritical ? [serviceOutage(name)] : [],
    })
  }
  return [...problems.values()]
}

function maxPauseMs(catalog: VolumeCatalog, volume: string, nowMs: number): number {
  try {
    return catalog.policy(volume, nowMs).suspendMaxMs
  } catch (e) {
    // A wrong label is the problem `backup_misconfigured`.
    if (isKind(e, 'invalid')) return SUSPEND_DEFAULT_MS
    throw e
  }
}
