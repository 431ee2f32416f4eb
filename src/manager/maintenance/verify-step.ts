// The parts that the steps of upgrades and reboots have in common. Pure.
import { type MaintenanceResult, type MaintenanceStep, type Node, StepPhase } from '#proto'
import { gatewayError, isGatewayNode } from '../gateway/gateway-nodes.js'
import type { ReadView } from '../store/index.js'
import type { MaintenanceDraft } from './draft.js'
import { PHASE_TIMEOUT_MS, STABLE_MS } from './options.js'
import { degradedServices, hasDataPath, summary, versionOf, whyNotReady } from './readiness.js'

/** The node's answer to its present request; null if it has given none. */
export function resultOf({ maintenanceRequest, description }: Node): MaintenanceResult | null {
  const result = description?.maintenance?.result
  return result && result.requestId === maintenanceRequest?.id ? result : null
}

/** Waits, or pauses the operation once the phase's deadline has passed. `failure` continues "node NAME: ". */
export function waitOrFail(draft: MaintenanceDraft, step: MaintenanceStep, waiting: string, failure: string): void {
  if (draft.nowMs < (step.deadlineClusterMs || step.deadlineMs)) draft.waitFor(waiting)
  else draft.fail(step, `after ${PHASE_TIMEOUT_MS / 60_000} minutes, ${failure}`)
}

/** Ends the step when the node and the services that it ran have been ready for a while, and their tasks are stable. */
export function verifyStep(draft: MaintenanceDraft, step: MaintenanceStep, node: Node): void {
  const reason = whyNotRecovered(draft, step, node)
  if (reason !== null) {
    if (step.stableSinceMs !== 0) draft.updateStep(step, { stableSinceMs: 0 })
    waitOrFail(draft, step, reason, reason)
  } else if (step.stableSinceMs === 0) {
    draft.updateStep(step, { stableSinceMs: draft.nowMs })
    draft.waitFor('')
  } else if (draft.nowMs - step.stableSinceMs >= STABLE_MS) {
    const unstable = summary(degradedServices(draft.view, step.services, true))
    // Tasks that have run throughout are accepted, since a monitor period can be longer than the phase.
    const isLongEnough = draft.nowMs - step.stableSinceMs >= PHASE_TIMEOUT_MS
    if (unstable === '' || isLongEnough) draft.endStep(step, StepPhase.STEP_DONE)
    else draft.waitFor(unstable)
  }
}

function whyNotRecovered({ view }: MaintenanceDraft, step: MaintenanceStep, node: Node): string | null {
  const notReady = whyNotReady(node)
  if (notReady) return notReady
  if (step.toVersion !== '' && versionOf(node) !== step.toVersion)
    return `node ${step.hostname} runs ${versionOf(node)} instead of ${step.toVersion}`
  return whyDegraded(view, step, node)
}

/** What worked before the step, and does not now. */
export function whyDegraded(view: ReadView, step: MaintenanceStep, node: Node): string | null {
  // A drained node has no task that would show this.
  if (step.hadDataPath && !hasDataPath(node))
    return `node ${step.hostname} exchanges no overlay traffic (see shoal network doctor)`
  if (step.wasServingGateway && isGatewayNode(view, node) && gatewayError(view, node) !== '')
    return `the gateway of node ${step.hostname} does not serve`
  return summary(degradedServices(view, step.services)) || null
}
