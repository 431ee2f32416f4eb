// Corrects the times that a leader has stored while its clock was ahead: their periods begin again. Pure.
import { OperationState } from '#proto'
import { isInFuture } from '../objects/index.js'
import type { MaintenanceDraft } from './draft.js'
import { FINALIZE_DELAY_MS, PHASE_TIMEOUT_MS } from './options.js'

export function correctTimes(draft: MaintenanceDraft): void {
  const { nowMs } = draft
  const { operation, unfinalized } = draft.state
  if (unfinalized && isInFuture(unfinalized.finalizeMs - FINALIZE_DELAY_MS, nowMs))
    draft.setUnfinalized({ ...unfinalized, finalizeMs: nowMs + FINALIZE_DELAY_MS })
  if (operation?.state !== OperationState.OPERATION_RUNNING) return
  if (isInFuture(operation.changedMs, nowMs)) draft.updateOperation({ changedMs: nowMs })
  for (const step of operation.steps) {
    if (isInFuture(step.stableSinceMs, nowMs)) draft.updateStep(step, { stableSinceMs: nowMs })
    if (isInFuture(step.deadlineMs - PHASE_TIMEOUT_MS, nowMs)) draft.restartTimeout(step)
  }
}
