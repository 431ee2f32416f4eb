// Describes what the phases of a deployment get from the leader's loop, and what they return to it.
import type { Caller, Deployment, DeploymentPhase, DeployRequest, ProjectDeployment } from '#proto'
import type { ApiModules } from '../../feature/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import type { DeploymentModules } from '../stacks/contract.js'

/** The state that a phase may read and change. */
export interface PhaseContext {
  readonly tx: Transaction
  readonly deployment: Deployment
  /** The deployment's user with the rights that they have now. @throws if they may no longer deploy the stack */
  readonly caller: () => Caller | null
  readonly newId: () => string
}

/** The state of a phase after one call of its function. */
export interface PhaseStep extends Pick<DeploymentPhase, 'state' | 'message'> {
  readonly project?: Partial<ProjectDeployment>
}

export type ImageModules = Pick<
  ApiModules,
  'store' | 'clock' | 'connectToNode' | 'lookUpImage' | 'permitImage' | 'queryNodesForImage'
>

export interface ProjectModules extends DeploymentModules, ImageModules, Pick<ApiModules, 'selfId'> {
  /** Starts a deployment of the leader's own. @throws unavailable `stackChanged` if it would undo a change since `basis` */
  readonly deploy: (request: DeployRequest, basis: ReadView) => Promise<unknown>
}
