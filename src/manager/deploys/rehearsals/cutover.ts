// The state machine of a cutover (docs/internals/rehearsals.md). Pure.
//
//   closing ─> stopping ─> taking point ─> updating ─> syncing ─> released
//                 ^                           │           │
//                 │                           v           │ a failover
//                 │      rolling back <─ restoring        │
//                 └───────────────────────────────────────┘

import {
  Cutover,
  CutoverState,
  type Deployment,
  type DeploymentStep,
  PhaseState,
  RestorePointRequest,
  type ServiceSpec,
  StepAction,
  StepState,
  type Volume,
} from '#proto'
import type { PhaseName } from '../../../common/api/project-plan.js'
import { conflict } from '../../../common/index.js'
import { DEFAULT_POINT_RETENTION_MS, pointRetentionMs } from '../../../common/rules/restore-points.js'
import { isGroup } from '../../../common/rules/volume-kind.js'
import { closeRoutes, closureStatus } from '../../gateway/closures.js'
import { HOLD_DRAIN_MAX_MS } from '../../gateway/options.js'
import { clusterMs, hostnameOf, isLostNode, runsOnce } from '../../objects/index.js'
import { activeCutover, deploymentPart, hasSameCopies } from '../../project-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import {
  awaitsPointReport,
  isHomeWorking,
  memberNames,
  pointReport,
  pointsOf,
  type StopPlan,
  standbyStatus,
  stopWriters,
  VolumeIndex,
  volumeName,
} from '../../volume-model/index.js'
import { requireRestorable } from '../../volumes/begin-point-restore.js'
import { withPhase } from '../projects/phases.js'
import { specsWith } from '../projects/removals.js'
import { deploysRelease } from '../stacks/deploy-points.js'
import { revisionsOf } from '../stacks/revisions.js'
import { stepsOf } from '../stacks/steps.js'
import { advanceRestore } from './cutover-restore.js'
import { markVolumes, volumesOf, withCutover, withState } from './cutover-state.js'
import { earlyStartText } from './late-services.js'
import { lostWriter } from './lost-writers.js'
import { withRehearsal } from './rehearsal-result.js'
import { networkIdsOf, restoredVolumes, restoreObstacle, unrestoredVolumes } from './restore-obstacles.js'

const { PHASE_PENDING, PHASE_RUNNING, PHASE_SUCCEEDED, PHASE_FAILED } = PhaseState
/** How long the gateways may take to confirm, and the tasks to stop, in ms. */
const CLOSE_TIMEOUT_MS = 30_000
const STOP_TIMEOUT_MS = 10 * 60_000
/** How long a home that has restarted may take to report the point, in ms. No service has changed until then. */
const REPORT_TIMEOUT_MS = 60_000
/** How long requests wait for a standby that is slow, or fails to receive, in ms. */
const STANDBY_TIMEOUT_MS = 30_000

/** The specifications that a deployment writes. */
export const newSpecsOf = (view: ReadView, deployment: Deployment): ServiceSpec[] =>
  stepsOf(view, deployment).flatMap(({ action, spec }) => (action === StepAction.STEP_KEEP ? [] : (spec ?? [])))

/** Closes the stack. The plan has promised that, so a new obstacle fails the deployment. @throws conflict */
export function beginCutover(tx: Transaction, deployment: Deployment, id: string): void {
  const { stack } = deployment
  const specs = newSpecsOf(tx, deployment)
  const obstacle = restoreObstacle(tx, stack, specs, deployment.project!.rehearsal!.hasSetting)
  if (obstacle)
    throw conflict(
      'restoreUnavailable',
      `a failed update could not be undone with its data any more, since ${obstacle}`,
    )
  const volumes = restoredVolumes(tx, stack, specs)
  const next = specsWith(tx, stack, stepsOf(tx, deployment), 'spec')
  for (const volume of volumes) requireRestorable(tx, volume)
  const cutover = Cutover.create({
    id,
    since: tx.now,
    volumes: volumes.map(copyOf),
    networkIds: networkIdsOf(tx, stack, specs),
    unrestoredVolumes: unrestoredVolumes(tx, stack, next),
  })
  const message = [earlyStartText(deployment), 'Holding the requests, and stopping the services']
    .filter(Boolean)
    .join('\n')
  tx.update('deployment', withPhase(withRehearsal(deployment, { cutover }), 'stop', { message }))
  closeRoutes(tx)
}

const copyOf = (volume: Volume): Cutover['volumes'][number] => ({ name: volumeName(volume), copyId: volume.copyId })

/** Fails the deployment before it has changed a service. Its end opens the routes and starts the tasks. */
export const failedToStop = (deployment: Deployment, cause: string): Deployment =>
  withPhase(deployment, 'stop', { state: PHASE_FAILED, message: `${cause}\nNo service and no data was changed.` })

/** Plans the stop of the tasks that the cutover declares in its present state. */
export const stopForCutover = (view: ReadView, deployment: Deployment): StopPlan =>
  stopWriters(view, [deploymentPart(view, deployment, 'cutover')])

/** Whether the point has to wait until the services that keep running have written their data. Their clients have stopped then. */
export function awaitsFlush(view: ReadView, deployment: Deployment): boolean {
  const cutover = activeCutover(deployment)
  return (
    cutover?.state === CutoverState.CUTOVER_STOPPING &&
    !cutover.isFlushed &&
    deployment.project!.rehearsal!.keptServices.length > 0 &&
    stopForCutover(view, deployment).running.length === 0
  )
}

/** Returns the steps that have to run again, since a volume has failed over after the checks. */
export function stepsToRepeat(view: ReadView, deployment: Deployment): DeploymentStep[] {
  const cutover = activeCutover(deployment)
  if (cutover?.state !== CutoverState.CUTOVER_SYNCING || hasSameCopies(view, cutover)) return []
  return stepsOf(view, deployment)
    .filter(({ state, action }) => state !== StepState.STEP_PENDING && action !== StepAction.STEP_REMOVE)
    .map((step) => {
      const isChange = step.action !== StepAction.STEP_KEEP
      const isForced = isChange && runsOnce(step.spec!)
      return {
        ...step,
        state: StepState.STEP_PENDING,
        action: isChange ? StepAction.STEP_UPDATE : step.action,
        isForced,
      }
    })
}

/** Returns why the data of a cutover that is updating has to be restored, whatever its services do; "" if it need not. */
export function interruptionOf(view: ReadView, deployment: Deployment): string {
  const cutover = activeCutover(deployment)!
  if (!hasSameCopies(view, cutover)) return "the stack's data has failed over or was replaced"
  const lost = lostWriter(view, deployment)
  if (lost) return `a task of ${lost.serviceAnnotations?.name} was lost with its host or daemon during the update`
  // A cancel has arrived while the update was about to be repeated.
  return cutover.isForced ? 'it was cancelled' : ''
}

/** Makes the transition that is due in the phase "stop", "release" or "restore". Returns the deployment to store. */
export function advanceCutover(tx: Transaction, deployment: Deployment, newId: () => string): Deployment {
  const cutover = activeCutover(deployment)!
  const elapsedMs = clusterMs(tx.now) - clusterMs(cutover.since)
  switch (cutover.state) {
    case CutoverState.CUTOVER_CLOSING:
      return awaitGateways(tx, deployment, elapsedMs)
    case CutoverState.CUTOVER_STOPPING:
      return awaitWriters(tx, deployment, elapsedMs)
    case CutoverState.CUTOVER_TAKING_POINT:
      return awaitPoint(tx, deployment, elapsedMs)
    case CutoverState.CUTOVER_UPDATING:
      if (interruptionOf(tx, deployment)) return deployment
      markVolumes(tx, deployment, { id: cutover.id, isCommitted: true })
      return withState(tx, deployment, CutoverState.CUTOVER_SYNCING)
    case CutoverState.CUTOVER_SYNCING:
      return hasSameCopies(tx, cutover) ? awaitStandbys(tx, deployment, elapsedMs) : repeat(tx, deployment, newId())
    case CutoverState.CUTOVER_RESTORING:
      return stopForCutover(tx, deployment).running.length > 0 ? deployment : advanceRestore(tx, deployment, newId)
    default:
      return deployment
  }
}

function awaitGateways(tx: Transaction, deployment: Deployment, elapsedMs: number): Deployment {
  const { open, isDrained } = closureStatus(tx, deployment.id)
  if (open.length > 0 && elapsedMs > CLOSE_TIMEOUT_MS)
    return failedToStop(
      deployment,
      `the gateway on ${open.map(hostnameOf).join(', ')} has not confirmed that it holds the requests: see \`shoal status\``,
    )
  if (open.length > 0 || (!isDrained && elapsedMs < HOLD_DRAIN_MAX_MS)) return deployment
  return withState(tx, deployment, CutoverState.CUTOVER_STOPPING)
}

function awaitWriters(tx: Transaction, deployment: Deployment, elapsedMs: number): Deployment {
  const cutover = activeCutover(deployment)!
  const [index, volumes] = [new VolumeIndex(tx), volumesOf(tx, deployment)]
  const [running] = stopForCutover(tx, deployment).running
  if (cutover.isRepeated) {
    if (running || !volumes.every((volume) => isHomeWorking(index, volume))) return deployment
  } else if (!hasSameCopies(tx, cutover) || !volumes.every((volume) => isHomeWorking(index, volume)))
    return failedToStop(deployment, "the home of the stack's data has failed: see `shoal status`")
  else if (running)
    return elapsedMs < STOP_TIMEOUT_MS
      ? deployment
      : failedToStop(deployment, `timeout: a task of ${running.serviceAnnotations?.name} has not stopped`)
  if (awaitsFlush(tx, deployment)) return deployment

  const base = revisionsOf(tx, deployment.stack).find(({ number }) => number === deployment.baseRevision)
  for (const volume of volumes) {
    const request = RestorePointRequest.create({
      id: cutover.id,
      stack: deployment.stack,
      revisionId: base?.id ?? '',
      deploymentId: deployment.id,
      retentionMs: pointRetentionMs(volume.spec?.annotations?.labels) || DEFAULT_POINT_RETENTION_MS,
      isBeforeRelease: deploysRelease(tx, deployment),
      isForCutover: true,
      members: isGroup(volume) ? memberNames(tx, volume) : [],
      createdAt: tx.now,
      dueAt: tx.now,
    })
    const pointRequests = [...volume.pointRequests, request]
    tx.update('volume', { ...volume, pointRequests, cutover: { id: cutover.id, isCommitted: false } })
  }
  return withState(tx, withCutover(deployment, { volumes: volumes.map(copyOf) }), CutoverState.CUTOVER_TAKING_POINT)
}

function awaitPoint(tx: Transaction, deployment: Deployment, elapsedMs: number): Deployment {
  const { id, isRepeated } = activeCutover(deployment)!
  const lacking = volumesOf(tx, deployment).filter((volume) => !pointsOf(tx, volume).some((point) => point.id === id))
  if (lacking.some(({ pointRequests }) => pointRequests.some((request) => request.id === id))) return deployment
  const index = new VolumeIndex(tx)
  const isUnknown = (volume: Volume): boolean => isHomeWorking(index, volume) && awaitsPointReport(index, volume)
  if (lacking.some(isUnknown) && elapsedMs < REPORT_TIMEOUT_MS) return deployment
  const [volume] = lacking
  if (volume && !isRepeated) {
    const report = pointReport(tx, volume)
    const cause = report?.handledRequestIds.includes(id) ? report.warning : 'got no restore point in time'
    return failedToStop(deployment, `volume ${volumeName(volume)} ${cause}`)
  }
  const message = 'Stopped the services, and took a restore point'
  const next = withPhase(deployment, 'stop', { state: PHASE_SUCCEEDED, message })
  return withState(tx, next, CutoverState.CUTOVER_UPDATING)
}

/** Opens the routes once no automatic failover could bring back the earlier revision's data. */
function awaitStandbys(tx: Transaction, deployment: Deployment, elapsedMs: number): Deployment {
  const { id, isForced } = activeCutover(deployment)!
  const index = new VolumeIndex(tx)
  const behind = volumesOf(tx, deployment).filter((volume) => {
    const status = standbyStatus(tx, volume)
    return status?.hasSnapshot && status.cutoverId !== id
  })
  const isGivenUp = (volume: Volume): boolean =>
    isHomeWorking(index, volume) &&
    (isForced || isLostNode(tx.get('node', volume.standby!.nodeId)) || elapsedMs > STANDBY_TIMEOUT_MS)
  const names = behind.map(volumeName).join(', ')
  if (!behind.every(isGivenUp))
    return withPhase(deployment, 'release', { message: `Waiting until the standby of ${names} has the new data` })
  const marked = new Set(behind.map((volume) => volume.id))
  for (const volume of volumesOf(tx, deployment)) {
    const standby = volume.standby && { ...volume.standby, pendingCutoverId: marked.has(volume.id) ? id : '' }
    tx.update('volume', { ...volume, standby, cutover: null })
  }
  const message = names
    ? `Released the requests, although the standby of ${names} still has the data from before the deploy. Until it has the new data, it does not take over by itself: see \`shoal status\``
    : 'Released the requests'
  const next = withPhase(deployment, 'release', { state: PHASE_SUCCEEDED, message })
  return withState(tx, next, CutoverState.CUTOVER_RELEASED)
}

/**
 * Begins the update again after a failover. The new home may have the data from before the update or from after it, and the
 * new revision has already started on both.
 */
function repeat(tx: Transaction, deployment: Deployment, id: string): Deployment {
  if (stepsToRepeat(tx, deployment).length > 0) return deployment
  const message = "The stack's data has failed over, so the update runs again"
  const next = (['services', 'check', 'release'] satisfies PhaseName[]).reduce(
    (changed, name) => withPhase(changed, name, { state: PHASE_PENDING, message: '', startedAt: null }),
    withPhase(withCutover(deployment, { id, isRepeated: true, isForced: false }), 'stop', {
      state: PHASE_RUNNING,
      message,
    }),
  )
  const restoreObstacle = 'it had failed over during the update, and points do not follow a failover'
  return withState(tx, withRehearsal(next, { restoreObstacle, keptServices: [] }), CutoverState.CUTOVER_STOPPING)
}
