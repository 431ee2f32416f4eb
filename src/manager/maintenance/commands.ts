// What operators ask of the leader. Pure.
import {
  MaintenanceKind,
  type MaintenanceOperation,
  OperationState,
  type StartMaintenanceRequest,
  type UnfinalizedUpgrade,
} from '#proto'
import { conflict } from '../../common/index.js'
import { compareShoalVersions } from '../../common/shoal-version.js'
import { hostnameOf } from '../objects/index.js'
import { advanceOperation, begin, endCancelled } from './advance.js'
import type { MaintenancePlan } from './contract.js'
import type { MaintenanceDraft } from './draft.js'
import { planOperation, requireUnfinalized, runningOperation } from './plan.js'
import { summary, versionOf } from './readiness.js'

/** @throws conflict `maintenanceBlocked` */
export function requireUnblocked({ blockers }: MaintenancePlan): void {
  if (blockers.length > 0) throw conflict('maintenanceBlocked', summary(blockers))
}

/** A paused operation is resumed by a new plan, which leaves out what is done. */
export function start(draft: MaintenanceDraft, request: StartMaintenanceRequest, id: string): MaintenanceOperation {
  const plan = planOperation(draft.view, request)
  requireUnblocked(plan)
  if (runningOperation(draft.view) === null) begin(draft, plan.operation, id)
  return draft.operation
}

export function cancel(draft: MaintenanceDraft, isReboot: boolean): MaintenanceOperation {
  const { operation } = draft.state
  const isUnfinished = operation !== null && operation.state <= OperationState.OPERATION_PAUSED
  if (!isUnfinished || isReboot !== (operation.kind === MaintenanceKind.KIND_REBOOT))
    throw conflict('noOperation', `no ${isReboot ? 'reboot' : 'upgrade'} is in progress or paused`)
  if (operation.state === OperationState.OPERATION_PAUSED) endCancelled(draft)
  else {
    draft.updateOperation({ isCancelRequested: true })
    advanceOperation(draft)
  }
  return draft.operation
}

export function finalize(draft: MaintenanceDraft): UnfinalizedUpgrade {
  const { view } = draft
  const upgrade = requireUnfinalized(view, 'finalize')
  const running = runningOperation(view)
  if (running && running.kind !== MaintenanceKind.KIND_REBOOT)
    throw conflict('upgradeIncomplete', `"${running.command}" is in progress: wait until it ends`)
  // A node that has joined since a complete upgrade does not count.
  const old = view.list('node').filter((node) => compareShoalVersions(versionOf(node), upgrade.version) < 0)
  const { operation } = draft.state
  const resume = operation?.version === upgrade.version ? operation.command : `shoal swarm upgrade ${upgrade.version}`
  if (upgrade.finalizeMs === 0 && old.length > 0)
    throw conflict(
      'upgradeIncomplete',
      `${upgrade.version} is not on ${summary(old.map(hostnameOf), ', ')} yet: run ${resume}, or shoal swarm upgrade --rollback`,
    )
  draft.setUnfinalized(null)
  if (operation?.state === OperationState.OPERATION_PAUSED && operation.kind !== MaintenanceKind.KIND_REBOOT)
    draft.end(OperationState.OPERATION_CANCELLED)
  return upgrade
}
