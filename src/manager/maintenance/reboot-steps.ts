// The steps of a reboot. Pure.

import { MaintenanceAction, type MaintenanceStep, type Node, NodeAvailability, StepPhase, UpdateOrder } from '#proto'
import { claimHolders, claimText } from '../derived-state/index.js'
import { whyAddressInUse } from '../gateway/address-states.js'
import {
  holdsNode,
  isDrained,
  isWanted,
  type OperationClaim,
  STOP_BLOCKED_MS,
  stackOf,
  stopRefusal,
} from '../objects/index.js'
import { volumeName } from '../volume-model/index.js'
import type { MaintenanceDraft } from './draft.js'
import { PHASE_TIMEOUT_MS } from './options.js'
import { assessReboot } from './plan.js'
import { bootIdOf, nodeText, summary, whyNotReady } from './readiness.js'
import { RebootImpacts } from './reboot-impact.js'
import { resultOf, waitOrFail } from './verify-step.js'

/** The impact is assessed again, since earlier steps and operators have moved tasks. */
export function beginDrain(draft: MaintenanceDraft, step: MaintenanceStep, node: Node): void {
  const { view } = draft
  const impact = new RebootImpacts(view).of(node)
  const { isSkipped, note } = assessReboot(view, node, impact, draft.operation)
  if (isSkipped) {
    draft.endStep(step, StepPhase.STEP_SKIPPED, note)
    return
  }
  const stacks = view
    .tasksOfNode(node.id)
    .filter(holdsNode)
    .map((task): OperationClaim => `stack/${stackOf({ annotations: task.serviceAnnotations })}`)
  const [deploy] = claimHolders(view, 'reboot', stacks)
  if (deploy) {
    draft.waitOrPause(claimText(deploy), PHASE_TIMEOUT_MS)
    return
  }
  if (impact.refusal) {
    draft.waitOrPause(`node ${step.hostname} cannot be rebooted: ${impact.refusal.message}`, STOP_BLOCKED_MS)
    return
  }
  draft.enter(step, StepPhase.STEP_DRAINING, {
    note,
    bootId: bootIdOf(node),
    volumeIds: impact.moves.map(({ id }) => id),
  })
  if (isDrained(node)) return
  // A drain would take the tasks that have to stay away from their data.
  if (impact.keepsTasks) draft.setAvailability(step, NodeAvailability.PAUSE, null)
  else draft.setAvailability(step, NodeAvailability.DRAIN, UpdateOrder.START_FIRST)
  for (const [taskId, order] of impact.evictions)
    if (impact.keepsTasks || order === UpdateOrder.STOP_FIRST) draft.replaceTask(view.get('task', taskId)!, order)
}

export function advanceDrain(draft: MaintenanceDraft, step: MaintenanceStep, node: Node): void {
  const { view } = draft
  if (node.spec?.availability !== (step.setAvailability ?? NodeAvailability.DRAIN)) {
    draft.fail(step, 'its availability was changed during the drain. It was not rebooted')
    return
  }
  const leaving = view
    .tasksOfNode(node.id)
    .filter((task) => holdsNode(task) && (isDrained(node) || task.replace !== null || !isWanted(task)))
  const services = new Set(
    leaving.flatMap((task) => view.get('service', task.serviceId)?.spec?.annotations?.name ?? []),
  )
  const reason =
    whyVolumesRemain(draft, step) ??
    (services.size > 0
      ? `tasks of ${summary([...services], ', ')} have not left the node`
      : whyNoReboot(draft, node)) ??
    whyAddressInUse(view, node, draft.now)
  if (reason !== null) {
    waitOrFail(draft, step, reason, `${reason}. It was not rebooted`)
    return
  }
  // The tasks that stay are replaced as soon as the node is back, and only an active node gets their replacements.
  if (!isDrained(node)) draft.restoreAvailability(step)
  draft.sendRequest(step, { action: MaintenanceAction.MAINTENANCE_REBOOT, bootId: step.bootId })
  draft.enter(step, StepPhase.STEP_REBOOTING)
}

/** The volume reconciler moves them. */
function whyVolumesRemain({ view }: MaintenanceDraft, { nodeId, volumeIds }: MaintenanceStep): string | null {
  const volume = volumeIds.map((id) => view.get('volume', id)).find((v) => v?.home === nodeId)
  if (!volume) return null
  const error = volume.move ? '' : volume.lastMove?.error
  return `volume ${volumeName(volume)} has not moved to its standby${error ? ` (${error})` : ''}`
}

/** Another node or gateway may have failed during the drain. */
function whyNoReboot({ view, operation }: MaintenanceDraft, node: Node): string | null {
  const notReady = view.list('node').flatMap((other) => whyNotReady(other) ?? [])
  if (notReady.length > 0) return summary(notReady)
  const refusal = stopRefusal(view, view.tasksOfNode(node.id))
  if (refusal) return refusal.message
  const { downtime } = new RebootImpacts(view).of(node)
  return downtime.length > 0 && !operation.allowDowntime ? `the reboot would stop ${summary(downtime, ', ')}` : null
}

export function advanceReboot(draft: MaintenanceDraft, step: MaintenanceStep, node: Node): void {
  const result = resultOf(node)
  const hasRebooted = bootIdOf(node) !== step.bootId
  if (result !== null && result.error !== '') draft.fail(step, nodeText(result.error))
  else if (result === null || !hasRebooted || whyNotReady(node) !== null) {
    const failure = whyNotReady(node) ? 'it has not returned. Check the host and its shoald' : 'it has not rebooted'
    waitOrFail(draft, step, '', failure)
  } else {
    draft.restoreAvailability(step)
    draft.clearRequest(step)
    draft.enter(step, StepPhase.STEP_VERIFYING)
  }
}
