// The phase of a deployment that gives a copy its data (docs/internals/copies.md, "The phase").
import {
  type Deployment,
  PhaseState,
  type PlannedCopy,
  PointSource,
  ProjectCopyState,
  type RestorePoint,
  RestorePointRequest,
  type Volume,
  VolumeMove,
} from '#proto'
import { timeText } from '../../../common/clock.js'
import { conflict, humanSize, secondsText } from '../../../common/index.js'
import { moveFields } from '../../../common/rules/move-kind.js'
import { isGroup } from '../../../common/rules/volume-kind.js'
import { clusterMs, hostnameOf, isLostNode } from '../../objects/index.js'
import { phaseNamed } from '../../project-policy/index.js'
import { checkVolumeQuota } from '../../quotas/copy-check.js'
import type { ReadView, Transaction } from '../../store/index.js'
import {
  asGroup,
  asMember,
  awaitsPointReport,
  newVolume,
  pointReport,
  VolumeIndex,
  volumeObject,
} from '../../volume-model/index.js'
import { transferOf } from '../../volumes/move-plan.js'
import { pointRestoreStatus } from '../../volumes/point-restore-plan.js'
import {
  copyOf,
  dataOfStack,
  hostnamesForCopy,
  isBeingCleared,
  lostNodeOf,
  lostNodeText,
  updateCopy,
} from '../projects/copy-record.js'
import type { PhaseContext, PhaseStep } from '../projects/phase-contract.js'
import { servicesOf } from '../stacks/steps.js'
import { authorizeCopy, takenName } from './data-plan.js'
import { requestRehearsalPoint } from './rehearsal-point.js'
import { sourceSpaceObstacle } from './source-space.js'

/** How long the home may take to report the restore point, in ms. */
const POINT_TIMEOUT_MS = 90_000

const running = (message: string, copy?: PlannedCopy): PhaseStep => ({
  state: PhaseState.PHASE_RUNNING,
  message,
  ...(copy && { project: { copy } }),
})

const failure = ({ project }: Deployment, cause: string): Error =>
  conflict('copyFailed', `failed to copy the data of ${project!.copy!.source}: ${cause}`)

/** Fails the phase with a size that would do, if the source's home had no space for the point. */
function requireSourceSpace(view: ReadView, deployment: Deployment): void {
  const lack = sourceSpaceObstacle(view, deployment.project!.copy!)
  if (lack) throw failure(deployment, lack)
}

/** Takes the restore point, has the former services and data removed, and waits for the transfer. @throws if the phase fails */
export function advanceCopy({ tx, deployment, caller, newId }: PhaseContext): PhaseStep {
  const { stack } = deployment
  const planned = deployment.project!.copy!
  const copy = copyOf(tx, stack)
  if (!copy || copy.state === ProjectCopyState.PROJECT_COPY_REMOVING) throw failure(deployment, 'the copy was removed')
  if (planned.moveId !== '') return awaitTransfer(tx, deployment, newId)
  authorizeCopy(tx, caller(), planned)

  const source = volumeObject(tx, planned.volume)
  if (planned.volume !== '' && !source) throw failure(deployment, `${planned.volume} was removed`)
  const taking = `Taking a restore point of ${planned.volume}`
  if (source && planned.pointId === '')
    return running(taking, { ...planned, pointId: requestPoint(tx, source, deployment, newId()) })
  const point = source && pointOf(tx, source, deployment)
  if (source && !point) return running(taking)

  const { volumes, copies } = dataOfStack(tx, stack)
  if (isBeingCleared(copy) || servicesOf(tx, stack).length + volumes.length + copies.length > 0) {
    const lost = lostNodeOf(tx, stack)
    if (lost) throw failure(deployment, `the present copy cannot be removed: ${lostNodeText(hostnameOf(lost))}`)
    updateCopy(tx, stack, { state: ProjectCopyState.PROJECT_COPY_CLEARING })
    return running(`Removing the services and the data of ${stack}${copy.error && `: ${copy.error}`}`)
  }
  const { nodeId, opens: isOpen } = planned
  const state = point ? ProjectCopyState.PROJECT_COPY_EMPTY : ProjectCopyState.PROJECT_COPY_READY
  const hostnames = hostnamesForCopy(tx, { source: planned.source, stack })
  updateCopy(tx, stack, { source: planned.source, isOpen, nodeId, state, hostnames, dataMs: point?.createdMs ?? 0 })
  if (!source || !point) return { state: PhaseState.PHASE_SUCCEEDED, message: '' }
  const moveId = beginTransfer(tx, deployment, { source, point }, newId)
  return running(copyingText(tx, planned), { ...planned, moveId })
}

/**
 * Requests a restore point for a copy, and returns its id. The home keeps the point for as long as the request is
 * stored, which is until this phase ends.
 */
function requestPoint(
  tx: Transaction,
  source: Volume,
  { id: deploymentId, stack, project }: Deployment,
  id: string,
): string {
  const members = Object.keys(project!.copy!.members)
  const times = { createdAt: tx.now, dueAt: tx.now }
  const request = RestorePointRequest.create({ id, stack, deploymentId, members, ...times, isForCopy: true })
  tx.update('volume', { ...source, pointRequests: [...source.pointRequests, request] })
  return id
}

/**
 * Returns the restore point to copy, or null while the home is still taking it. @throws if the point can no longer be
 * copied
 */
function pointOf(tx: Transaction, source: Volume, deployment: Deployment): RestorePoint | null {
  const { pointId, isNewPoint, volume } = deployment.project!.copy!
  if (isLostNode(tx.get('node', source.home))) throw failure(deployment, `node ${source.homeHostname} went down`)
  const report = pointReport(tx, source)
  const point = report?.points.find(({ id }) => id === pointId)
  const request = source.pointRequests.find(({ id }) => id === pointId)
  if (point && (request || !isNewPoint)) return point
  requireSourceSpace(tx, deployment)
  if (!request && awaitsPointReport(new VolumeIndex(tx), source)) return null
  if (!request)
    throw failure(deployment, `the restore point has expired, or ${volume} was moved or restored: try again`)
  if (report?.handledRequestIds.includes(pointId))
    throw failure(deployment, `${volume} got no restore point: ${report.error || 'it is low on space'}`)
  if (clusterMs(tx.now) - clusterMs(request.createdAt) > POINT_TIMEOUT_MS)
    throw failure(deployment, `${source.homeHostname} has not taken a restore point in time: see \`shoal status\``)
  return null
}

/** Creates the copy's volumes, with the move that fills them from the point. Returns the move's id. */
function beginTransfer(
  tx: Transaction,
  deployment: Deployment,
  { source, point }: { readonly source: Volume; readonly point: RestorePoint },
  newId: () => string,
): string {
  const planned = deployment.project!.copy!
  const { destination, labels, members, nodeId, volume } = planned
  const taken = takenName(tx, deployment.stack, planned)
  if (taken) throw failure(deployment, `another volume has the name ${taken}`)
  const { id, createdMs } = point
  const move = VolumeMove.create({
    id: newId(),
    copyId: newId(),
    target: nodeId,
    attempt: 1,
    ...moveFields({ type: 'copy' }),
    point: PointSource.create({
      id,
      createdMs,
      volume,
      nodeId: source.home,
      hostname: source.homeHostname,
      renamed: members,
    }),
    isFromPoint: true,
  })
  const created = newVolume(newId(), destination, labels)
  tx.create('volume', { ...(isGroup(source) ? asGroup(created) : created), move })
  for (const name of Object.values(members))
    tx.create('volume', asMember(newVolume(newId(), name, labels), destination))
  checkVolumeQuota(tx, deployment.stack)
  return move.id
}

function awaitTransfer(tx: Transaction, deployment: Deployment, newId: () => string): PhaseStep {
  const { stack, project } = deployment
  const planned = project!.copy!
  const volume = volumeObject(tx, planned.destination)
  const error = volume?.lastMove?.id === planned.moveId && volume.lastMove.error
  if (error) {
    requireSourceSpace(tx, deployment)
    throw failure(deployment, error)
  }
  const { State, Message } = pointRestoreStatus(tx, volume, planned.moveId)
  if (State === 'running') return running(progressText(tx, deployment, volume!))
  if (State === 'failed') throw failure(deployment, volume?.home ? `node ${volume.homeHostname} went down` : Message)
  updateCopy(tx, stack, { state: ProjectCopyState.PROJECT_COPY_READY })
  requestRehearsalPoint(tx, deployment, newId())
  const message = `Copied the data that ${planned.source} had at ${timeText(copyOf(tx, stack)!.dataMs)}`
  return { state: PhaseState.PHASE_SUCCEEDED, message }
}

/** Adds the bytes and the time that is left. While the target reports none, the phase keeps its message. */
function progressText(view: ReadView, deployment: Deployment, destination: Volume): string {
  const planned = deployment.project!.copy!
  const progress = transferOf(view.get('node', planned.nodeId), destination)?.progress
  if (!progress) return phaseNamed(deployment, 'copy')?.message || copyingText(view, planned)
  const { copiedBytes, totalBytes, remainingMs } = progress
  const left = remainingMs > 0 ? `, about ${secondsText(remainingMs)} left` : ''
  return `${copyingText(view, planned)}: ${humanSize(copiedBytes, 3)} of ${humanSize(totalBytes, 3)}${left}`
}

function copyingText(view: ReadView, { volume, nodeId }: PlannedCopy): string {
  const node = view.get('node', nodeId)
  return `Copying ${volume} to ${node ? hostnameOf(node) : nodeId}`
}
