// The leader's next decision, from the store and the time alone (docs/internals/maintenance.md). Pure.
import {
  MaintenanceKind,
  type MaintenanceOperation,
  type MaintenanceStep,
  type Node,
  OperationState,
  StartMaintenanceRequest,
  StepPhase,
} from '#proto'
import { isServing } from '../gateway/gateway-nodes.js'
import { CLOCK_CORRECTION_MS, correctedDue, millis, nextDue, parseScheduleText } from '../objects/index.js'
import type { MaintenanceDraft } from './draft.js'
import { READY_TIMEOUT_MS, SCHEDULE_CATCH_UP_MS } from './options.js'
import { planOperation, rankOf } from './plan.js'
import { clusterBlockers, hasDataPath, servicesOn, summary, versionOf } from './readiness.js'
import { advanceDrain, advanceReboot, beginDrain } from './reboot-steps.js'
import {
  advanceDownloads,
  advanceInstallation,
  advanceManualStep,
  beginInstallation,
  completeUpgrade,
} from './upgrade-steps.js'
import { verifyStep } from './verify-step.js'

type Advance = (draft: MaintenanceDraft, step: MaintenanceStep, node: Node) => void

/** At most one step is in one of these phases. */
const ACTIVE_PHASES: Readonly<Partial<Record<StepPhase, Advance>>> = {
  [StepPhase.STEP_INSTALLING]: advanceInstallation,
  [StepPhase.STEP_MANUAL]: advanceManualStep,
  [StepPhase.STEP_DRAINING]: advanceDrain,
  [StepPhase.STEP_REBOOTING]: advanceReboot,
  [StepPhase.STEP_VERIFYING]: verifyStep,
}

export function advance(draft: MaintenanceDraft, newId: () => string): void {
  const { operation, unfinalized } = draft.state
  const isRollbackPaused =
    operation?.kind === MaintenanceKind.KIND_ROLLBACK && operation.state === OperationState.OPERATION_PAUSED
  if (operation?.state === OperationState.OPERATION_RUNNING) advanceOperation(draft)
  else if (!isRollbackPaused && unfinalized?.finalizeMs && draft.nowMs >= unfinalized.finalizeMs)
    draft.setUnfinalized(null)
  advanceSchedule(draft, newId)
}

/** Makes the operation the cluster's present one. */
export function begin(draft: MaintenanceDraft, operation: MaintenanceOperation, id: string): void {
  draft.recordProgress({ ...operation, id })
  advanceOperation(draft)
}

export function advanceOperation(draft: MaintenanceDraft): void {
  for (const step of draft.operation.steps)
    if (step.phase < StepPhase.STEP_DONE && draft.node(step.nodeId) === null)
      draft.endStep(step, StepPhase.STEP_SKIPPED, 'it was removed from the swarm')
  const { steps, kind, isCancelRequested } = draft.operation
  const active = steps.find((step) => step.phase in ACTIVE_PHASES)
  const isUpgrade = kind !== MaintenanceKind.KIND_REBOOT
  if (active && !(isCancelRequested && active.phase === StepPhase.STEP_MANUAL))
    ACTIVE_PHASES[active.phase]!(draft, active, draft.node(active.nodeId)!)
  else if (steps.every((step) => step.phase >= StepPhase.STEP_DONE)) {
    if (isUpgrade) completeUpgrade(draft)
    draft.end(OperationState.OPERATION_COMPLETED)
  } else if (isCancelRequested) endCancelled(draft)
  else if (!isUpgrade || !advanceDownloads(draft)) beginNextStep(draft)
}

/** An upgrade that has changed no node leaves nothing to roll back or to finalize. */
export function endCancelled(draft: MaintenanceDraft): void {
  draft.end(OperationState.OPERATION_CANCELLED)
  const { kind, steps } = draft.operation
  const { unfinalized } = draft.state
  if (kind !== MaintenanceKind.KIND_UPGRADE || unfinalized?.finalizeMs !== 0) return
  const hasChanged = (nodeId: string, previous: string): boolean => {
    const node = draft.node(nodeId)
    return node !== null && versionOf(node) !== previous
  }
  // After a failed installation, a node may have the new package without reporting its version.
  const mayHaveInstalled = (step: MaintenanceStep): boolean =>
    hasChanged(step.nodeId, step.fromVersion) || (!step.isManual && step.phase === StepPhase.STEP_FAILED)
  const hasInstalledEarlier = Object.entries(unfinalized.previousVersions).some(([id, from]) => hasChanged(id, from))
  if (!hasInstalledEarlier && !steps.some(mayHaveInstalled)) draft.setUnfinalized(null)
}

function beginNextStep(draft: MaintenanceDraft): void {
  const { view } = draft
  const { steps, kind } = draft.operation
  const blockers = summary(clusterBlockers(view, draft.operation))
  if (blockers !== '') {
    draft.waitOrPause(blockers, READY_TIMEOUT_MS)
    return
  }
  // Ranked again, since leadership may have moved. Manual steps hold up as few others as possible.
  const rank = (step: MaintenanceStep): number => rankOf(draft.node(step.nodeId)!, kind) * 2 + Number(step.isManual)
  const step = steps.filter((s) => s.phase < StepPhase.STEP_DONE).reduce((a, b) => (rank(b) < rank(a) ? b : a))
  const node = draft.node(step.nodeId)!
  draft.updateStep(step, {
    services: servicesOn(view, node.id),
    wasServingGateway: isServing(view, node),
    hadDataPath: hasDataPath(node),
  })
  if (kind === MaintenanceKind.KIND_REBOOT) beginDrain(draft, step, node)
  else beginInstallation(draft, step)
}

function advanceSchedule(draft: MaintenanceDraft, newId: () => string): void {
  const { view } = draft
  const nowMs = millis(draft.now)
  const rebootSchedule = view.cluster()?.spec?.rebootSchedule ?? ''
  const { nextRebootMs: dueMs, operation } = draft.state
  const isChanged = rebootSchedule !== draft.state.rebootSchedule
  if (!isChanged && dueMs === 0) return
  if (!isChanged && nowMs < dueMs) {
    const correctedMs = correctedDue(parseScheduleText(rebootSchedule), dueMs, nowMs, CLOCK_CORRECTION_MS)
    if (correctedMs !== dueMs) draft.state = { ...draft.state, nextRebootMs: correctedMs }
    return
  }
  const nextRebootMs = rebootSchedule === '' ? 0 : (nextDue(parseScheduleText(rebootSchedule), nowMs) ?? 0)
  draft.state = { ...draft.state, rebootSchedule, nextRebootMs }
  const isBusy = operation !== null && operation.state <= OperationState.OPERATION_PAUSED
  if (isChanged || isBusy || nowMs - dueMs > SCHEDULE_CATCH_UP_MS) return
  // What prevents the reboot pauses it before its first node, which is alerted.
  const plan = planOperation(
    view,
    StartMaintenanceRequest.create({ kind: MaintenanceKind.KIND_REBOOT, ifRequired: true }),
  )
  if (plan.operation.steps.length > 0) begin(draft, plan.operation, newId())
}
