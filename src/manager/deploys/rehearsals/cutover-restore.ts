// Returns the data of a cutover to its restore point, and refuses what would interrupt that. Pure.

import { CutoverState, type Deployment, PhaseState, type Volume } from '#proto'
import { conflict } from '../../../common/index.js'
import { isRestorePending } from '../../../common/rules/move-kind.js'
import { NO_VERSION } from '../../../common/rules/source-label.js'
import { clusterMs } from '../../objects/index.js'
import { activeCutover, closingDeployment, needsCompletion, phaseNamed } from '../../project-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import {
  isHomeWorking,
  pointReport,
  pointsOf,
  VolumeIndex,
  volumeName,
  volumeObject,
  wantVersion,
} from '../../volume-model/index.js'
import { restoredMembers, writeInPlace } from '../../volumes/begin-point-restore.js'
import { pointRestoreStatus } from '../../volumes/point-restore-plan.js'
import { isOpen, withPhase } from '../projects/phases.js'
import { markVolumes, volumesOf, withCutover, withState } from './cutover-state.js'
import { withRehearsal } from './rehearsal-result.js'

/** How often a restore is attempted on a home that works. */
const ATTEMPTS_MAX = 5
/** The time between the attempts, in ms. It lets a fault pass, such as a disk that is full for a moment. */
const ATTEMPT_INTERVAL_MS = 10_000

/** Whether a failure or a cancel now has to restore the data. Once the checks have passed, the update is completed instead. */
export const isRestorable = (deployment: Deployment): boolean =>
  needsCompletion(deployment) && activeCutover(deployment)!.state <= CutoverState.CUTOVER_UPDATING

/** Whether the home of one of the cutover's volumes has failed. The cutover may then wait for ever. */
export function hasLostHome(view: ReadView, deployment: Deployment): boolean {
  const index = new VolumeIndex(view)
  return volumesOf(view, deployment).some((volume) => !isHomeWorking(index, volume))
}

/** Whether the undo of a cutover cannot restore the data, or waits for a home. */
export function isUndoBlocked(view: ReadView, deployment: Deployment): boolean {
  const cutover = activeCutover(deployment)
  if (cutover?.state !== CutoverState.CUTOVER_RESTORING) return false
  const index = new VolumeIndex(view)
  return cutover.restoreError !== '' || unrestoredVolumes(view, deployment).some((volume) => isUnknown(index, volume))
}

/** Says how to cancel a deployment that has closed its stack. */
export function cancelRemedy(closing: Deployment): string {
  const { stack } = closing
  if (!needsCompletion(closing)) return `cancel it with \`shoal stack cancel ${stack}\``
  return isRestorable(closing) && !activeCutover(closing)!.isRepeated
    ? `undo it with \`shoal stack cancel ${stack}\``
    : `end its waits with \`shoal stack cancel --force ${stack}\``
}

export const blockedUndoText = (stack: string): string =>
  `stack ${stack} is closed until the data of a failed deploy is restored: see \`shoal status\`, or start the earlier revision on what that deploy has left with \`shoal stack rollback --keep-data ${stack}\``

/** @throws conflict `cutoverInProgress` if the stack has a deployment that must not be superseded */
export function requireNoCutover(view: ReadView, stack: string): void {
  const closing = closingDeployment(view, stack)
  if (!closing || !needsCompletion(closing)) return
  if (isUndoBlocked(view, closing)) throw conflict('cutoverInProgress', blockedUndoText(stack))
  throw conflict(
    'cutoverInProgress',
    `a rehearsed deploy is updating stack ${stack} and its data: wait for it with \`shoal stack wait ${stack}\`, or ${cancelRemedy(closing)}`,
  )
}

/** Begins to undo a cutover. Returns the deployment to store. */
export function beginRestore(
  tx: Transaction,
  deployment: Deployment,
  { error, isInterrupted }: { readonly error: string; readonly isInterrupted: boolean },
): Deployment {
  // Otherwise the home would install the new files on the restored data.
  for (const { volume: name, previousVersion } of deployment.paths) {
    const volume = volumeObject(tx, name)
    const revertedVersion = volume?.source?.version ?? ''
    if (volume)
      wantVersion(tx, volume, { version: previousVersion || NO_VERSION, revertedVersion, isProvisional: true })
  }
  const project = deployment.project!
  const phases = project.phases.map((phase) => {
    const state = phase.state === PhaseState.PHASE_RUNNING ? PhaseState.PHASE_FAILED : PhaseState.PHASE_SKIPPED
    return isOpen(phase) ? { ...phase, state, message: '' } : phase
  })
  const failed = withRehearsal(
    { ...deployment, error, project: { ...project, phases } },
    { isInterrupted: isInterrupted || project.rehearsal!.isInterrupted || hasLostHome(tx, deployment) },
  )
  const phase = {
    state: PhaseState.PHASE_RUNNING,
    startedAt: tx.now,
    message: 'Restoring the data from before the deploy',
  }
  return withState(tx, withPhase(failed, 'restore', phase), CutoverState.CUTOVER_RESTORING)
}

/**
 * Restores the volumes, whose tasks have stopped. Returns the deployment to store. If a volume cannot be restored, the stack stays
 * closed until an operator replaces its data or accepts it.
 */
export function advanceRestore(tx: Transaction, deployment: Deployment, newId: () => string): Deployment {
  const { id, restoreId, restoreAttempts, restoreError, keepsData } = activeCutover(deployment)!
  const index = new VolumeIndex(tx)
  const open = unrestoredVolumes(tx, deployment)
  const [absent] = open.filter((volume) => isUnknown(index, volume))
  if (absent && keepsData) return endRestore(tx, deployment, restoreError || `${absent.homeHostname} was not available`)
  if (absent) {
    const message = isHomeWorking(index, absent)
      ? `Waiting until ${absent.homeHostname} reports the restore points of volume ${volumeName(absent)}`
      : `Waiting until ${absent.homeHostname} returns, or volume ${volumeName(absent)} fails over: see \`shoal status\``
    return withPhase(deployment, 'restore', { message })
  }
  const replaced = volumesOf(tx, deployment).filter((volume) => isReplaced(deployment, volume))
  if ([...open, ...replaced].some((volume) => volume.move || isRestorePending(volume))) return deployment
  if (open.length === 0)
    return endRestore(
      tx,
      deployment,
      replaced[0] ? `volume ${volumeName(replaced[0])} was replaced during the deploy` : '',
    )

  const pointOf = (volume: Volume) => pointsOf(tx, volume).find((point) => point.id === id)
  const obstacleOf = (volume: Volume): string | null => {
    const name = volumeName(volume)
    if (!pointOf(volume)) return `volume ${name} has lost its restore point`
    if (restoreAttempts < ATTEMPTS_MAX) return null
    return `the restore of volume ${name} has failed: ${pointRestoreStatus(tx, volume, restoreId).Message}`
  }
  const [obstacle = ''] = open.flatMap((volume) => obstacleOf(volume) ?? [])
  if (obstacle && keepsData) return endRestore(tx, deployment, obstacle)
  if (obstacle)
    return withPhase(withCutover(deployment, { restoreError: obstacle }), 'restore', {
      message: `The stack stays closed, since ${obstacle}: see \`shoal status\``,
    })
  const elapsedMs = clusterMs(tx.now) - clusterMs(phaseNamed(deployment, 'restore')?.startedAt)
  if (restoreAttempts > 0 && elapsedMs < restoreAttempts * ATTEMPT_INTERVAL_MS) return deployment
  const moveId = newId()
  for (const volume of open) {
    const source = { volume, point: pointOf(volume)! }
    writeInPlace(tx, source, moveId, { members: restoredMembers(tx, source).pairs.map(({ to }) => to) })
  }
  return withCutover(deployment, { restoreId: moveId, restoreAttempts: restoreAttempts + 1, restoreError: '' })
}

/** Returns the volumes that still have what the new revision has written. */
function unrestoredVolumes(view: ReadView, deployment: Deployment): Volume[] {
  const { id } = activeCutover(deployment)!
  return volumesOf(view, deployment).filter(
    (volume) =>
      hasOwnCopy(deployment, volume) && !(volume.pointRestore?.point?.id === id && volume.pointRestore.isApplied),
  )
}

const hasOwnCopy = (deployment: Deployment, volume: Volume): boolean =>
  activeCutover(deployment)!.volumes.some(({ copyId }) => copyId === volume.copyId)

/** Whether an operator has given the volume other data. A standby has only ever received the data from before the update. */
const isReplaced = (deployment: Deployment, volume: Volume): boolean =>
  !hasOwnCopy(deployment, volume) && volume.lastFailover?.copyId !== volume.copyId

/** Whether the volume's home is absent, or has not reported its points. */
const isUnknown = (index: VolumeIndex, volume: Volume): boolean =>
  !isHomeWorking(index, volume) || !pointReport(index.view, volume)

/** Lets the services roll back. `obstacle` says why the data is not that of the point; "" if it is. */
function endRestore(tx: Transaction, deployment: Deployment, obstacle: string): Deployment {
  markVolumes(tx, deployment, null)
  const next = obstacle
    ? withPhase(withRehearsal(deployment, { restoreObstacle: obstacle }), 'restore', {
        state: PhaseState.PHASE_FAILED,
        message: '',
      })
    : withPhase(deployment, 'restore', {
        state: PhaseState.PHASE_SUCCEEDED,
        message: 'Restored the data from before the deploy',
      })
  return withState(tx, withCutover(next, { restoreError: '' }), CutoverState.CUTOVER_ROLLING_BACK)
}
