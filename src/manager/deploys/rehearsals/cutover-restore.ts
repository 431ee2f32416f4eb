// Returns the data of a cutover to its restore point, and refuses what would interrupt that. Pure.

import { CutoverState, type Deployment, PhaseState, type Volume } from '#proto'
import { conflict } from '../../../common/index.js'
import { isRestorePending } from '../../../common/rules/move-kind.js'
import { NO_VERSION } from '../../../common/rules/source-label.js'
import { activeCutover, closingDeployment, clusterMs, needsCompletion, phaseNamed } from '../../objects/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import {
  isHomeWorking,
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

/** @throws conflict `cutoverInProgress` if the stack has a deployment that must not be superseded */
export function requireNoCutover(view: ReadView, stack: string): void {
  const closing = closingDeployment(view, stack)
  if (!closing || !needsCompletion(closing)) return
  const cancel =
    isRestorable(closing) && !activeCutover(closing)!.isRepeated
      ? `undo it with \`shoal stack cancel ${stack}\``
      : `end its waits with \`shoal stack cancel --force ${stack}\``
  throw conflict(
    'cutoverInProgress',
    `a rehearsed deploy is updating stack ${stack} and its data: wait for it with \`shoal stack wait ${stack}\`, or ${cancel}`,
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

/** Restores the volumes, whose tasks have stopped. Returns the deployment to store. */
export function advanceRestore(tx: Transaction, deployment: Deployment, newId: () => string): Deployment {
  const { id, volumes, restoreId, restoreAttempts } = activeCutover(deployment)!
  const index = new VolumeIndex(tx)
  const hasOwnCopy = (volume: Volume): boolean => volumes.some(({ copyId }) => copyId === volume.copyId)
  const isRestored = (volume: Volume): boolean =>
    hasOwnCopy(volume)
      ? volume.pointRestore?.point?.id === id && volume.pointRestore.isApplied
      : // The standby has only ever received the data from before the update.
        volume.lastFailover?.copyId === volume.copyId
  const open = volumesOf(tx, deployment).filter((volume) => !isRestored(volume))
  const lost = open.find((volume) => hasOwnCopy(volume) && !isHomeWorking(index, volume))
  if (lost) {
    const message = `Waiting until ${lost.homeHostname} returns, or volume ${volumeName(lost)} fails over: see \`shoal status\``
    return withPhase(deployment, 'restore', { message })
  }
  if (open.some((volume) => volume.move || isRestorePending(volume))) return deployment

  const pointOf = (volume: Volume) => pointsOf(tx, volume).find((point) => point.id === id)
  const obstacleOf = (volume: Volume): string | null => {
    const name = volumeName(volume)
    if (!hasOwnCopy(volume)) return `volume ${name} was replaced during the deploy`
    if (!pointOf(volume)) return `volume ${name} has lost its restore point: see \`shoal timeline\``
    if (restoreAttempts < ATTEMPTS_MAX) return null
    return `the restore of volume ${name} has failed: ${pointRestoreStatus(tx, volume, restoreId).Message}`
  }
  const [obstacle] = open.flatMap((volume) => obstacleOf(volume) ?? [])
  if (open.length > 0 && !obstacle) {
    const elapsedMs = clusterMs(tx.now) - clusterMs(phaseNamed(deployment, 'restore')?.startedAt)
    if (restoreAttempts > 0 && elapsedMs < restoreAttempts * ATTEMPT_INTERVAL_MS) return deployment
    const moveId = newId()
    for (const volume of open) {
      const source = { volume, point: pointOf(volume)! }
      writeInPlace(tx, source, moveId, { members: restoredMembers(tx, source).pairs.map(({ to }) => to) })
    }
    return withCutover(deployment, { restoreId: moveId, restoreAttempts: restoreAttempts + 1 })
  }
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
  return withState(tx, next, CutoverState.CUTOVER_ROLLING_BACK)
}
