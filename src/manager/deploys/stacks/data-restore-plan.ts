// Decides what a deployment does next while it restores data (docs/internals/deployments.md, "Restores"). Pure.
import {
  type Deployment,
  type DeploymentStep,
  type RequestedRestore,
  StepAction,
  StepState,
  type Timestamp,
} from '#proto'
import { isRestorePending } from '../../../common/rules/move-kind.js'
import { clusterMs, isJob, isLostNode, millis, volumeJobId } from '../../objects/index.js'
import {
  backupRunOf,
  changedServiceIds,
  changesRelease,
  deploymentPart,
  hasDataOf,
  RESTORE_JOBS_LIMIT_MS,
  restoresOf,
} from '../../project-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { findVolume, requireDataOnStandby, stopWriters, VolumeIndex } from '../../volume-model/index.js'
import { cancelMove } from '../../volumes/commands.js'
import { pointRestoreStatus } from '../../volumes/point-restore-plan.js'
import { revisionsOf } from './revisions.js'
import { restoreSteps } from './rollback.js'
import { isWaiting, nameOf, stepsOf } from './steps.js'

export type DataRestorePlan =
  | { readonly type: 'wait' }
  | { readonly type: 'write'; readonly writes: readonly ((tx: Transaction) => void)[] }
  | { readonly type: 'storeSteps'; readonly next: Deployment; readonly steps: readonly DeploymentStep[] }
  | { readonly type: 'applySteps'; readonly steps: readonly DeploymentStep[] }
  | { readonly type: 'fail'; readonly error: string }

const WAIT: DataRestorePlan = { type: 'wait' }
const unchanged = (error: string): DataRestorePlan => ({ type: 'fail', error: `${error}\nNo service was changed.` })

export function planDataRestore(view: ReadView, deployment: Deployment, now: Timestamp): DataRestorePlan {
  const restore = deployment.dataRestore!
  if (restore.id === '' && !restore.committedAt) return awaitRequestedRestores(view, deployment, now)
  const statuses = (restore.id === '' ? [] : restore.volumes).map((name) => ({
    name,
    ...pointRestoreStatus(view, findVolume(view, name), restore.id),
  }))
  const error = statuses
    .flatMap(({ name, State, Message }) => (State === 'failed' ? `volume ${name}: ${Message}` : []))
    .join('\n')
  const isLate = elapsedMs(deployment, now) > (deployment.options?.timeoutMs ?? Number.POSITIVE_INFINITY)
  if (!restore.committedAt) {
    if (error) return unchanged(error)
    const cancel = (tx: Transaction): void => {
      const name = restore.volumes[0]!
      if (findVolume(tx, name)?.move?.id === restore.id) cancelMove(tx, name, millis(now), 'timeout')
    }
    return isLate ? { type: 'write', writes: [cancel] } : WAIT
  }

  // All services are written at once, so that no end of the deployment leaves a later release on the restored data.
  const steps = stepsOf(view, deployment)
  const unwritten = steps.filter((step) => isWaiting(step) && !step.isWritten)
  if (unwritten.length > 0) return { type: 'applySteps', steps: unwritten }
  // A rolling update would let the pending tasks of the later release start.
  const outdated = { stops: { serviceIds: changedServiceIds(view, deployment), isOutdatedOnly: true } }
  const { writes, running } = stopWriters(view, [deploymentPart(view, deployment, 'dataRestore'), outdated])
  if (writes.length + running.length > 0) return { type: 'write', writes }
  if (error) return { type: 'fail', error }
  const pending = statuses.find(({ State }) => State === 'running')
  if (pending) return isLate ? { type: 'fail', error: `timeout: volume ${pending.name} is still being restored` } : WAIT

  const delayed = delayedSteps(view, deployment, steps)
  if (delayed.length > 0)
    return { type: 'write', writes: delayed.map((step) => (tx) => tx.update('deploymentStep', step)) }
  const complete = (tx: Transaction): void => {
    tx.update('deployment', { ...deployment, dataRestore: { ...restore, isComplete: true } })
    // After a restore in place, the standby still has the replaced data.
    for (const volume of tx.get('projectRecord', deployment.stack) ? restore.volumes : [])
      requireDataOnStandby(tx, volume, deployment.id)
  }
  return { type: 'write', writes: [complete] }
}

const elapsedMs = ({ meta }: Deployment, now: Timestamp): number => clusterMs(now) - clusterMs(meta?.createdAt)

/** Waits until the restores and adoptions of a deployment have ended, and then gives it the steps for their data. */
function awaitRequestedRestores(view: ReadView, deployment: Deployment, now: Timestamp): DataRestorePlan {
  const { stack, options, project, dataRestore } = deployment
  const restores = restoresOf(view, deployment)
  const errors = restores.map((restore) => errorOfRestore(view, restore))
  const isRestoring = ({ volume }: { readonly volume: string }): boolean =>
    view.get('backupJob', volumeJobId(volume))?.runs.some(({ restore, ended }) => restore && !ended) ?? false
  if (errors.includes(null)) return WAIT
  const applied = restores.filter((_, i) => errors[i] === '')
  if (applied.length === 0) return unchanged(errors.join('\n') || 'another restore has replaced this one')
  // Jobs need all of the project's data, as in a rebuild.
  if (applied.some(changesRelease) && view.get('projectRecord', stack)!.data!.volumes.some(isRestoring)) return WAIT

  const rollbackTo = applied.findLast(({ revision }) => revision > 0)?.revision ?? 0
  const target = revisionsOf(view, stack).find(({ number }) => number === rollbackTo)
  if (rollbackTo > 0 && !target) return unchanged(`stack ${stack} no longer has revision ${rollbackTo}`)
  const steps = restoreSteps(view, { stack, target, jobs: applied.flatMap(({ jobs }) => jobs) })
  const next = {
    ...deployment,
    stepCount: steps.length,
    options: { ...options!, rollbackTo, timeoutMs: Math.ceil(elapsedMs(deployment, now)) + RESTORE_JOBS_LIMIT_MS },
    project: { ...project!, isAmendment: !target },
    dataRestore: { ...dataRestore!, committedAt: now },
  }
  return { type: 'storeSteps', next, steps }
}

/** Returns why a restore has not given its volume the data: "" if it has, and null while it is in progress. */
function errorOfRestore(view: ReadView, restore: RequestedRestore): string | null {
  const [volume, run] = [findVolume(view, restore.volume), backupRunOf(view, restore)]
  if (volume?.move?.id === restore.id || (run && !run.ended)) return null
  if (!volume || !hasDataOf(volume, restore) || (volume.pointRestore?.id === restore.id && volume.pointRestore.error))
    return `volume ${restore.volume}: ${pointRestoreStatus(view, volume, restore.id).Message}`
  if (run?.error && run.restore!.isEmptied) return `volume ${restore.volume}: ${run.error}`
  // A home that is down uses the restored data when it returns.
  return isRestorePending(volume) && !isLostNode(view.get('node', volume.home)) ? null : ''
}

/**
 * Returns the written steps whose tasks have to wait for other services, as pending again. Only a project records its
 * dependencies. In any other stack, the changed services depend on the unchanged ones on the restored volumes.
 */
function delayedSteps(view: ReadView, deployment: Deployment, steps: readonly DeploymentStep[]): DeploymentStep[] {
  const hasOrder = view.get('projectRecord', deployment.stack) || steps.some((step) => step.dependencies.length > 0)
  const index = new VolumeIndex(view)
  const users = (hasOrder ? [] : deployment.dataRestore!.volumes)
    .flatMap((name) => index.services(name))
    .flatMap(({ service }) => (isJob(service) ? [] : nameOf(service.spec)))
  const databases = steps
    .filter(({ name, action }) => action === StepAction.STEP_KEEP && users.includes(name))
    .map(({ name }) => ({ name, condition: 'service_healthy', isOptional: true }))
  return steps.flatMap((step) => {
    const dependencies = hasOrder || step.action === StepAction.STEP_KEEP ? step.dependencies : databases
    const isDelayed = step.state === StepState.STEP_APPLIED && dependencies.length > 0
    return isDelayed ? { ...step, dependencies, state: StepState.STEP_PENDING, isWritten: true } : []
  })
}
