// The progress of a deployment through its phases (docs/internals/deployments.md, "Phases").

import {
  type Deployment,
  DeploymentPhase,
  DeploymentState,
  type DeploymentStep,
  PhaseState,
  type Takeover,
  TakeoverState,
} from '#proto'
import type { PhaseName } from '../../../common/api/project-plan.js'
import { truncated } from '../../../common/printable.js'
import { phaseNamed, phaseRule } from '../../project-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { recordHostPaths, updateRecord } from './record.js'

const { PHASE_PENDING, PHASE_RUNNING, PHASE_FAILED } = PhaseState
const MESSAGE_LENGTH_MAX = 2000

/** Whether the phase follows a deployment's success, and cannot change it. */
export const isFollowUp = (phase: DeploymentPhase): boolean => phaseRule(phase).continuesAfter === 'success'

/** Whether the phases that follow a success are due. Restored data needs its standby also if a service has failed. */
export const needsFollowUps = ({ state, dataRestore }: Deployment): boolean =>
  state === DeploymentState.DEPLOYMENT_SUCCEEDED ||
  (state === DeploymentState.DEPLOYMENT_FAILED && dataRestore?.isComplete === true)

export const isOpen = ({ state }: DeploymentPhase): boolean => state === PHASE_PENDING || state === PHASE_RUNNING

/** Returns the phase that is due, or the one whose failure ends the deployment. */
export const currentPhase = ({ project }: Deployment): DeploymentPhase | undefined =>
  project?.phases.find(
    (phase) => isOpen(phase) || (phase.state === PHASE_FAILED && phaseRule(phase).onFailure !== 'warn'),
  )

/** Returns the deployment with a changed phase. One that it lacks is added. */
export function withPhase(deployment: Deployment, name: PhaseName, change: Partial<DeploymentPhase>): Deployment {
  const { phases } = deployment.project!
  const old = phaseNamed(deployment, name)
  const next = { ...(old ?? DeploymentPhase.create({ name })), ...change }
  const phase = { ...next, message: truncated(next.message, MESSAGE_LENGTH_MAX) }
  const all = old ? phases.map((other) => (other === old ? phase : other)) : [...phases, phase]
  return { ...deployment, project: { ...deployment.project!, phases: all } }
}

/** Returns the takeover that the deployment has begun, while it is in the project's record. */
export function takeoverOf(view: ReadView, { id, stack }: Deployment): Takeover | null {
  const takeover = view.get('projectRecord', stack)?.takeover
  return takeover?.deploymentId === id ? takeover : null
}

/** Whether the deployment has stopped containers that have to start again if it fails. */
export function needsUndo(view: ReadView, deployment: Deployment): boolean {
  const takeover = takeoverOf(view, deployment)
  return takeover !== null && takeover.state !== TakeoverState.TAKEOVER_REMOVING
}

/** Begins to undo the takeover of a deployment, unless that has begun already. Returns the deployment to store. */
export function beginUndo(tx: Transaction, deployment: Deployment): Deployment {
  const takeover = tx.get('projectRecord', deployment.stack)!.takeover!
  if (takeover.state === TakeoverState.TAKEOVER_UNDOING) return deployment
  updateRecord(tx, deployment.stack, { takeover: { ...takeover, state: TakeoverState.TAKEOVER_UNDOING } })
  return withPhase(deployment, 'undo', { state: PHASE_RUNNING, startedAt: tx.now, message: 'Undoing the takeover' })
}

/** Keeps the record up to date with steps that have been applied. */
export function recordSteps(tx: Transaction, { stack }: Deployment, steps: readonly DeploymentStep[]): void {
  // The services use the volumes from now on.
  if (tx.get('projectRecord', stack)?.staleVersions.length) updateRecord(tx, stack, { staleVersions: [] })
  recordHostPaths(tx, [...steps.map((s) => s.previousSpec), ...steps.map((s) => s.spec)])
}
