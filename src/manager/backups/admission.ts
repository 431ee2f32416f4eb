// When a backup is sent to its node: not during a deploy, one replica of a service at a time, and never below shoal.min-available. Pure.

import type { BackupRun, Task } from '#proto'
import { ShoalError } from '../../common/index.js'
import { type RemedyStep, remedy, step } from '../../common/rules/remedy.js'
import { hasMinAvailable, hostnameOf, millis, stopRefusal, volumeJobId } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { serviceFailure } from '../problems/problem-key.js'
import type { ReadView, Transaction } from '../store/index.js'
import { findVolume } from '../volume-model/index.js'
import { backupBlockers, repeatOverlappedBackups } from './deploy-overlap.js'
import { activeRun, endRun, isRestoreSource, updateRun, volumeOfJob } from './jobs.js'
import { BLOCKED_MS } from './options.js'
import { VolumeCatalog } from './volume-catalog.js'

interface Backup {
  readonly volume: string
  readonly run: BackupRun
}

/** The backups of volumes that have not ended, the oldest first. */
const activeBackups = (view: ReadView): Backup[] =>
  view
    .list('backupJob')
    .flatMap((job) => {
      const [volume, run] = [volumeOfJob(job.id), activeRun(job)]
      return volume !== null && run !== null && !run.restore && !run.repair ? [{ volume, run }] : []
    })
    .sort((a, b) => millis(a.run.started) - millis(b.run.started))

/** Admits the backups that need not wait any longer, and ends those whose tasks have become indispensable. */
export function reconcileAdmissions(tx: Transaction, catalog: VolumeCatalog, nowMs: number): void {
  repeatOverlappedBackups(tx, nowMs)
  for (const backup of activeBackups(tx)) if (backup.run.waitingFor === '') recheck(tx, catalog, backup, nowMs)
  for (const backup of activeBackups(tx)) if (backup.run.waitingFor !== '') admit(tx, catalog, backup, nowMs)
}

/** Stores why a new or waiting backup has to wait, or else the tasks that it may pause. */
export function admit(tx: Transaction, catalog: VolumeCatalog, { volume, run }: Backup, nowMs: number): void {
  const jobId = volumeJobId(volume)
  if (catalog.isMoving(volume) || isRestoreSource(tx, volume)) {
    updateRun(tx, jobId, run.id, { waitingFor: 'the volume is being moved or restored' })
    return
  }
  let place = { nodeId: run.nodeId, hostname: run.hostname }
  try {
    // The volume may have moved, or its node gone down, while the backup waited.
    const node = catalog.sourceNode(volume, findVolume(tx, volume) ? null : tx.get('node', run.nodeId), false)
    place = { nodeId: node.id, hostname: hostnameOf(node) }
  } catch (e) {
    endRun(tx, jobId, run.id, { error: ShoalError.from(e).message, isRetryable: true }, nowMs)
    return
  }
  const [blocker] = backupBlockers(tx, volume, run)
  if (blocker) {
    updateRun(tx, jobId, run.id, { waitingFor: blocker.message })
    return
  }
  const tasks = disruptedTasks(tx, catalog, { volume, run: { ...run, ...place } }, nowMs)
  const other = otherReplicaInBackup(tx, catalog, volume)
  const refusal = other || run.isForced ? null : stopRefusal(tx, tasks)
  const waitingFor = other ? `${other} is being backed up` : refusal ? `${refusal.cause}; ${override(volume).text}` : ''
  updateRun(tx, jobId, run.id, {
    ...place,
    waitingFor,
    disruptedTaskIds: waitingFor ? [] : tasks.map((task) => task.id),
  })
}

/**
 * Checks again whether a backup may stop its tasks, and cancels or updates its run. The pause comes after the first
 * pass, in which another replica may have failed.
 */
function recheck(tx: Transaction, catalog: VolumeCatalog, backup: Backup, nowMs: number): void {
  const { volume, run } = backup
  const tasks = disruptedTasks(tx, catalog, backup, nowMs)
  const refusal = run.isForced ? null : stopRefusal(tx, tasks)
  if (refusal && !refusal.isTransient)
    endRun(tx, volumeJobId(volume), run.id, { error: `cancelled, since ${refusal.cause}`, isRetryable: true }, nowMs)
  else updateRun(tx, volumeJobId(volume), run.id, { disruptedTaskIds: tasks.map((task) => task.id) })
}

const override = (volume: string): RemedyStep => step`to back up anyway: shoal backup run --force ${volume}`

/** The tasks with a minimum availability that the backup pauses or stops. */
function disruptedTasks(view: ReadView, catalog: VolumeCatalog, { volume, run }: Backup, nowMs: number): Task[] {
  const tasks = catalog
    .runningTasks(volume, run.nodeId)
    .filter((task) => hasMinAvailable(view.get('service', task.serviceId)))
  try {
    if (tasks.length === 0) return []
    const { mode } = catalog.policy(volume, nowMs)
    const hasSnapshots = catalog.index
      .copies(volume)
      .some(({ node, copy }) => node.id === run.nodeId && copy.size?.mountError === '')
    return mode === 'stop' || (mode === 'pause' && !hasSnapshots) ? tasks : []
  } catch {
    // The run fails with the label's error.
    return []
  }
}

function otherReplicaInBackup(view: ReadView, { index }: VolumeCatalog, volume: string): string | undefined {
  const own = index.services(volume).filter(({ use }) => use.isPerSlot)
  if (own.length === 0) return undefined
  const isOtherReplica = (name: string): boolean =>
    index
      .services(name)
      .some(
        ({ service, task, use }) =>
          use.isPerSlot && own.some((o) => o.service === service && o.task.slot !== task.slot),
      )
  return activeBackups(view).find((other) => other.run.waitingFor === '' && isOtherReplica(other.volume))?.volume
}

/** Backups that have waited long because their service lacks available tasks. */
export const blockedBackupProblems: ProblemRule = (view, nowMs) => {
  const catalog = new VolumeCatalog(view)
  return activeBackups(view).flatMap((backup): Problem[] => {
    const { volume, run } = backup
    if (run.waitingFor === '' || nowMs - millis(run.started) < BLOCKED_MS) return []
    const refusal = stopRefusal(view, disruptedTasks(view, catalog, backup, nowMs))
    if (!refusal || otherReplicaInBackup(view, catalog, volume)) return []
    return [
      {
        kind: 'backup_blocked',
        causedBy: catalog.index
          .services(volume)
          .flatMap(({ service }) => serviceFailure(service.spec?.annotations?.name ?? '')),
        subject: { type: 'volume', name: volume },
        cause: `is not backed up: during the pause, ${refusal.cause}`,
        ...remedy('repair the other replicas, or use shoal.backup.command', override(volume)),
      },
    ]
  })
}
