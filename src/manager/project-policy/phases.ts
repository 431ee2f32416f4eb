// The rules of a deployment's phases, and their states (docs/internals/deployments.md, "Phases"). Pure.
import { type Deployment, type DeploymentPhase, PhaseState } from '#proto'
import type { PhaseName } from '../../common/api/project-plan.js'
import type { DeploymentPartKind } from '../objects/operation-contract.js'

/** What the driver and the other operations have to know about a phase. */
export interface PhaseRule {
  /**
   * What its failure does. `fail` ends the deployment and leaves the services as they are, `rollBack` counts as a
   * failure of the services, and `warn` does not change the result.
   */
  readonly onFailure: 'fail' | 'rollBack' | 'warn'
  /** Set if the phase goes on after the deployment has ended: after a success only, or after any result. */
  readonly continuesAfter?: 'success' | 'any'
  /** The operation that begins with the phase. Its declaration says when it ends (./deployment-operations.ts). */
  readonly operation?: DeploymentPartKind
}

const PHASE_RULES: Readonly<Record<PhaseName, PhaseRule>> = {
  rehearse: { onFailure: 'fail', operation: 'rehearsal' },
  domains: { onFailure: 'fail' },
  copy: { onFailure: 'fail', operation: 'copy' },
  takeover: { onFailure: 'fail', operation: 'takeover' },
  convert: { onFailure: 'fail', operation: 'conversion' },
  import: { onFailure: 'fail', operation: 'import' },
  stop: { onFailure: 'fail', operation: 'cutover' },
  services: { onFailure: 'rollBack', operation: 'rollout' },
  check: { onFailure: 'rollBack' },
  release: { onFailure: 'fail' },
  monitor: { onFailure: 'rollBack' },
  cleanup: { onFailure: 'warn' },
  standby: { onFailure: 'warn', continuesAfter: 'success' },
  images: { onFailure: 'warn', continuesAfter: 'success' },
  restore: { onFailure: 'warn' },
  undo: { onFailure: 'warn', continuesAfter: 'any' },
}

export const phaseRule = ({ name }: DeploymentPhase): PhaseRule => PHASE_RULES[name as PhaseName]

export const phaseNamed = ({ project }: Deployment, name: PhaseName): DeploymentPhase | undefined =>
  project?.phases.find((phase) => phase.name === name)

export const isPhaseRunning = (deployment: Deployment, name: PhaseName): boolean =>
  phaseNamed(deployment, name)?.state === PhaseState.PHASE_RUNNING

/** Returns the state of the phase that begins an operation, or undefined if the deployment has no such phase. */
export const operationPhaseState = ({ project }: Deployment, kind: DeploymentPartKind): PhaseState | undefined =>
  project?.phases.find((phase) => phaseRule(phase).operation === kind)?.state
