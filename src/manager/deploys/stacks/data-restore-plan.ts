// Decides what a rollback does next while it restores data (docs/internals/restore-points.md, "With a rollback"). Pure.
import type { Deployment, DeploymentStep, Timestamp } from '#proto'
import {
  changedServiceIds,
  clusterMs,
  deploymentPart,
  isJob,
  isRunning,
  isWanted,
  millis,
} from '../../objects/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { findVolume, stopWriters, VolumeIndex } from '../../volume-model/index.js'
import { cancelMove } from '../../volumes/commands.js'
import { pointRestoreStatus } from '../../volumes/point-restore-plan.js'
import { isWaiting, stepsOf } from './steps.js'

/** How long the changed services wait for the unchanged ones on the restored volumes, such as a database, in ms. */
const START_WAIT_MS = 20_000

export type DataRestorePlan =
  | { readonly type: 'wait' }
  | { readonly type: 'write'; readonly writes: readonly ((tx: Transaction) => void)[] }
  | { readonly type: 'applySteps'; readonly steps: readonly DeploymentStep[] }
  | { readonly type: 'fail'; readonly error: string }

const WAIT: DataRestorePlan = { type: 'wait' }

export function planDataRestore(view: ReadView, deployment: Deployment, now: Timestamp): DataRestorePlan {
  const restore = deployment.dataRestore!
  const statuses = restore.volumes.map((name) => ({
    name,
    ...pointRestoreStatus(view, findVolume(view, name), restore.id),
  }))
  const error = statuses
    .flatMap(({ name, State, Message }) => (State === 'failed' ? `volume ${name}: ${Message}` : []))
    .join('\n')
  const isLate =
    clusterMs(now) - clusterMs(deployment.meta?.createdAt) > (deployment.options?.timeoutMs ?? Number.POSITIVE_INFINITY)
  if (!restore.committedAt) {
    if (error) return { type: 'fail', error: `${error}\nNo service was changed.` }
    const cancel = (tx: Transaction): void => {
      const name = restore.volumes[0]!
      if (findVolume(tx, name)?.move?.id === restore.id) cancelMove(tx, name, millis(now), 'timeout')
    }
    return isLate ? { type: 'write', writes: [cancel] } : WAIT
  }

  const steps = stepsOf(view, deployment).filter(isWaiting)
  if (steps.length > 0) return { type: 'applySteps', steps }
  const { writes, running } = stopWriters(view, [deploymentPart(view, deployment, 'dataRollback')])
  if (writes.length + running.length > 0) return { type: 'write', writes }
  if (error) return { type: 'fail', error }
  const pending = statuses.find(({ State }) => State === 'running')
  if (pending) return isLate ? { type: 'fail', error: `timeout: volume ${pending.name} is still being restored` } : WAIT

  // A revision has no dependencies, and a task that fails for lack of its database would fail the rollback.
  const index = new VolumeIndex(view)
  const changed = changedServiceIds(view, deployment)
  const isStarting = restore.volumes
    .flatMap((name) => index.services(name))
    .filter(({ service }) => !changed.includes(service.id) && !isJob(service))
    .some(({ service }) => view.tasksOfService(service.id).some((task) => isWanted(task) && !isRunning(task)))
  if (isStarting && !isLate && clusterMs(now) - clusterMs(restore.committedAt) < START_WAIT_MS) return WAIT
  const complete = { ...deployment, dataRestore: { ...restore, isComplete: true } }
  return { type: 'write', writes: [(tx) => tx.update('deployment', complete)] }
}
