// The steps of an upgrade or a rollback. Pure.
import {
  MaintenanceAction,
  MaintenanceKind,
  type MaintenanceStep,
  type Node,
  OperationState,
  StepPhase,
  UnfinalizedUpgrade,
} from '#proto'
import { isManager } from '../objects/index.js'
import type { MaintenanceDraft } from './draft.js'
import { DOWNLOADS_MAX, FINALIZE_DELAY_MS } from './options.js'
import { nodeText, versionOf, whyNotReady } from './readiness.js'
import { resultOf, waitOrFail } from './verify-step.js'

/** Has every node download its packages. Returns whether that is still going on, or has failed. */
export function advanceDownloads(draft: MaintenanceDraft): boolean {
  const inPhase = (phase: StepPhase): MaintenanceStep[] =>
    draft.operation.steps.filter((step) => step.phase === phase && !step.isManual)
  for (const step of inPhase(StepPhase.STEP_DOWNLOADING)) {
    const result = resultOf(draft.node(step.nodeId)!)
    if (result === null) waitOrFail(draft, step, '', 'it has not downloaded the packages. Nothing was installed')
    else if (result.error !== '') draft.fail(step, `nothing was installed: ${nodeText(result.error)}`)
    else draft.endStep(step, StepPhase.STEP_DOWNLOADED)
    if (draft.operation.state !== OperationState.OPERATION_RUNNING) return true
  }
  const free = DOWNLOADS_MAX - inPhase(StepPhase.STEP_DOWNLOADING).length
  for (const step of inPhase(StepPhase.STEP_PENDING).slice(0, free)) {
    sendRequest(draft, step, MaintenanceAction.MAINTENANCE_DOWNLOAD)
    draft.enter(step, StepPhase.STEP_DOWNLOADING)
  }
  return inPhase(StepPhase.STEP_DOWNLOADING).length > 0
}

function sendRequest(draft: MaintenanceDraft, step: MaintenanceStep, action: MaintenanceAction): void {
  const previous = draft.state.unfinalized?.previousVersions[step.nodeId] ?? step.fromVersion
  const rollbackVersion = draft.operation.noRollback ? '' : previous
  draft.sendRequest(step, { action, version: step.toVersion, rollbackVersion, packageDigest: step.packageDigest })
}

export function beginInstallation(draft: MaintenanceDraft, step: MaintenanceStep): void {
  if (!step.isManual) sendRequest(draft, step, MaintenanceAction.MAINTENANCE_INSTALL)
  draft.enter(step, step.isManual ? StepPhase.STEP_MANUAL : StepPhase.STEP_INSTALLING)
  const { kind, version, noRollback } = draft.operation
  const present = draft.state.unfinalized
  if (noRollback) draft.setUnfinalized(null)
  else if (kind === MaintenanceKind.KIND_ROLLBACK) draft.setUnfinalized({ ...present!, finalizeMs: 0 })
  else {
    const previousVersions = { [step.nodeId]: step.fromVersion, ...present?.previousVersions }
    const features = present?.features ?? commonFeatures(draft.view.list('node').filter(isManager))
    draft.setUnfinalized(UnfinalizedUpgrade.create({ version, previousVersions, features }))
  }
}

function commonFeatures(managers: readonly Node[]): string[] {
  const [first = [], ...others] = managers.map((node) => node.description?.features ?? [])
  return first.filter((feature) => others.every((features) => features.includes(feature)))
}

export function advanceInstallation(draft: MaintenanceDraft, step: MaintenanceStep, node: Node): void {
  const result = resultOf(node)
  if (result === null) {
    const failure = whyNotReady(node)
      ? 'it has not returned. See journalctl -u shoal-upgrade -u shoald there; after a power failure, run dpkg --configure -a'
      : 'the installation has not ended. See journalctl -u shoal-upgrade there'
    waitOrFail(draft, step, '', failure)
  } else if (result.error !== '') draft.fail(step, nodeText(result.error))
  else {
    draft.clearRequest(step)
    beginVerification(draft, step)
  }
}

/** The note told the operator what to do for the installation, so it no longer applies. */
function beginVerification(draft: MaintenanceDraft, step: MaintenanceStep): void {
  draft.enter(step, StepPhase.STEP_VERIFYING, { note: '' })
}

export function advanceManualStep(draft: MaintenanceDraft, step: MaintenanceStep, node: Node): void {
  if (versionOf(node) === step.toVersion) beginVerification(draft, step)
  else waitOrFail(draft, step, '', `it still runs ${versionOf(node) || 'another version'}, and ${step.note}`)
}

/** Called when all steps have ended. */
export function completeUpgrade(draft: MaintenanceDraft): void {
  const { unfinalized } = draft.state
  const { kind, version, steps } = draft.operation
  if (kind === MaintenanceKind.KIND_ROLLBACK) {
    // The rollback can be repeated for a node that was down.
    const isLeft = ({ nodeId, phase }: MaintenanceStep): boolean =>
      phase === StepPhase.STEP_SKIPPED && draft.node(nodeId) !== null && !!unfinalized?.previousVersions[nodeId]
    draft.setUnfinalized(steps.some(isLeft) ? { ...unfinalized!, finalizeMs: 0 } : null)
  } else if (unfinalized?.version === version && unfinalized.finalizeMs === 0)
    draft.setUnfinalized({ ...unfinalized, finalizeMs: draft.nowMs + FINALIZE_DELAY_MS })
}
