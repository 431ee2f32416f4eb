// The phase of a deployment that converts data.
import {
  type Caller,
  type Deployment,
  MovePhase,
  MoveVolumeRequest,
  PhaseState,
  type PlannedConversion,
  TaskState,
  type Volume,
  VolumeState,
} from '#proto'
import { labelledSizeBytes, ShoalError } from '../../../common/index.js'
import { clusterMs, hostnameOf, isJob, isWanted, millis, stateOf } from '../../objects/index.js'
import { phaseNamed } from '../../project-policy/index.js'
import { checkCopyQuota } from '../../quotas/copy-check.js'
import { isRestricted } from '../../stack-policy/index.js'
import { authorizeConversion } from '../../stack-policy/volume-copies.js'
import type { ReadView, Transaction } from '../../store/index.js'
import {
  currentCopy,
  findVolume,
  groupChange,
  needsConversion,
  VolumeIndex,
  wantedSizeBytes,
} from '../../volume-model/index.js'
import { beginMove } from '../../volumes/begin-move.js'
import { cancelMove } from '../../volumes/commands.js'
import { nameOf } from '../stacks/steps.js'
import { conversionText } from './conversions.js'
import type { PhaseContext, PhaseStep } from './phase-contract.js'

/** How long the home may take to use its new copy, and the tasks of a takeover to run on it, in ms. */
const RESTART_TIMEOUT_MS = 5 * 60_000

/** Returns the volume that a move is requested for. */
const movedName = ({ name, regrouped }: PlannedConversion): string => regrouped[0] ?? name

/** Checks that the user may convert the volumes. @throws forbidden */
export function authorizeConversions(view: ReadView, caller: Caller | null, all: readonly PlannedConversion[]): void {
  if (!isRestricted(caller)) return
  for (const conversion of all) {
    authorizeConversion(view, caller, { name: movedName(conversion), node: conversion.nodeId })
    checkCopyQuota(view, caller, movedName(conversion), 'conversion')
  }
}

/** Begins all conversions, and waits for them. The tasks that they stop stay pending. */
export function advanceConversions({ tx, deployment, caller, newId }: PhaseContext): PhaseStep {
  const conversions = deployment.project!.conversions.map((conversion) =>
    conversion.moveId ? conversion : begin(tx, conversion, { caller, newId, deployment }),
  )
  const statuses = conversions.map((conversion) => statusOf(tx, deployment, conversion))
  const status =
    statuses.find(({ state }) => state === PhaseState.PHASE_FAILED) ??
    statuses.find(({ state }) => state === PhaseState.PHASE_RUNNING) ??
    statuses[0]!
  return { ...status, project: { conversions } }
}

function isNeeded(view: ReadView, { name, regrouped, labels }: PlannedConversion): boolean {
  const index = new VolumeIndex(view)
  if (regrouped.some((volume) => groupChange(index, volume))) return true
  const [volume, sizeBytes] = [findVolume(view, name), labelledSizeBytes(labels)]
  // A volume without a home gets one with the move.
  if (!volume) return regrouped.length === 0
  return sizeBytes !== null && needsConversion(currentCopy(index, volume), sizeBytes)
}

function begin(
  tx: Transaction,
  conversion: PlannedConversion,
  { caller, newId, deployment }: Omit<PhaseContext, 'tx'>,
): PlannedConversion {
  const { name, labels, nodeId } = conversion
  const [volume, sizeBytes] = [findVolume(tx, name), labelledSizeBytes(labels)]
  // The reconciler first gives the volume the size that the deployment has planned.
  const lacksLabel =
    volume?.home && sizeBytes !== null && !conversion.regrouped.includes(name) && wantedSizeBytes(volume) !== sizeBytes
  if (!isNeeded(tx, conversion) || lacksLabel) return conversion
  try {
    authorizeConversions(tx, caller(), [conversion])
    const request = MoveVolumeRequest.create({ name: movedName(conversion), nodeId })
    return { ...conversion, moveId: beginMove(tx, request, newId).id }
  } catch (cause) {
    const { kind, code, message } = ShoalError.from(cause)
    if (code === 'volumeMoving') return conversion
    throw new ShoalError(kind, code, failureText(deployment, conversion, message), {}, { cause })
  }
}

const isAfterServices = (deployment: Deployment): boolean =>
  phaseNamed(deployment, 'services')?.state === PhaseState.PHASE_SUCCEEDED

const failureText = (deployment: Deployment, { name }: PlannedConversion, cause: string): string =>
  isAfterServices(deployment)
    ? `the stack is deployed, but ${name} is not converted: ${cause}\nRun \`shoal deploy\` again to finish.`
    : `failed to convert ${name}: ${cause}\nNo service was changed, and the data is in its old copy.`

function statusOf(tx: Transaction, deployment: Deployment, conversion: PlannedConversion): PhaseStep {
  const { moveId, nodeId } = conversion
  const node = tx.get('node', nodeId)
  const host = node ? hostnameOf(node) : nodeId
  const running = (text: string): PhaseStep => ({
    state: PhaseState.PHASE_RUNNING,
    message: `Converting ${conversionText(conversion, host)}: ${text}`,
  })
  const failed = (message: string): PhaseStep => ({ state: PhaseState.PHASE_FAILED, message })
  if (moveId === '')
    return isNeeded(tx, conversion) ? running('waiting to begin') : { state: PhaseState.PHASE_SUCCEEDED, message: '' }

  const volumes = tx.list('volume')
  const moving = volumes.find(({ move, queuedMove }) => (move?.id ?? queuedMove?.id) === moveId)
  if (moving?.move?.phase === MovePhase.MOVE_SWITCHING)
    return running('stopping the tasks and copying the last changes')
  if (moving) {
    const blockedMs = clusterMs(tx.now) - clusterMs(moving.move?.blockedStop?.since ?? tx.now)
    if (blockedMs > (deployment.options?.timeoutMs ?? Number.POSITIVE_INFINITY))
      cancelMove(tx, movedName(conversion), millis(tx.now), `timeout: ${moving.move!.blockedStop!.cause}`)
    return running(moving.move?.blockedStop?.cause ?? 'copying while the tasks run')
  }
  const ended = volumes.find(({ lastMove }) => lastMove?.id === moveId)?.lastMove
  // A group that was to be new is removed when its move fails.
  if (ended?.error || (!ended && isNeeded(tx, conversion)))
    return failed(failureText(deployment, conversion, ended?.error ?? 'another move has followed it'))
  const waiting = restartObstacle(tx, deployment, findVolume(tx, conversion.name))
  if (waiting === '') {
    const message = `Converted and verified ${conversion.name}; the old copy stays on ${host} until \`shoal volume prune --retired\``
    return { state: PhaseState.PHASE_SUCCEEDED, message }
  }
  if (clusterMs(tx.now) - clusterMs(ended?.ended ?? tx.now) < RESTART_TIMEOUT_MS)
    return running(`waiting until ${waiting}`)
  return failed(
    `${conversion.name} is converted, but the time is up for waiting until ${waiting}: see \`shoal status\`. Its old copy is a retired one on ${host}`,
  )
}

/**
 * Returns what a converted volume still waits for, or "". A conversion before the phase "services" does not wait for
 * tasks, since that phase does.
 */
function restartObstacle(view: ReadView, deployment: Deployment, volume: Volume | null): string {
  if (!volume) return ''
  if (volume.state !== VolumeState.VOLUME_CREATED) return `${volume.homeHostname} uses the new copy`
  if (!isAfterServices(deployment)) return ''
  const starting = new VolumeIndex(view)
    .services(nameOf(volume.spec))
    .find(
      ({ service }) =>
        !isJob(service) &&
        view.tasksOfService(service.id).some((t) => isWanted(t) && stateOf(t) < TaskState.TASK_RUNNING),
    )
  return starting ? `service ${nameOf(starting.service.spec)} runs again` : ''
}
