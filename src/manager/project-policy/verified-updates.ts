// Which new tasks a deployment verifies, and in which order they replace the old ones (docs/internals/verification.md). Pure.

import {
  type Deployment,
  DeploymentState,
  type Service,
  StepState,
  TaskVerification,
  type VerifiedService,
} from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { specName } from '../objects/look-up.js'
import { isDeploying, stackOf } from '../objects/stack.js'
import type { ReadView } from '../objects/store-contract.js'
import { storedSteps } from './client-stops.js'

type View = Pick<ReadView, 'get' | 'list'>

/** Returns the deployment in progress that verifies the service's new tasks, with its entry for the service. */
export function verifyingDeployment(
  view: Pick<View, 'list'>,
  { spec }: Service,
): { readonly deployment: Deployment; readonly entry: VerifiedService } | null {
  if (!isOfProject(spec?.task)) return null
  const stack = stackOf(spec)
  const deployment = view.list('deployment').find((other) => other.stack === stack && isDeploying(other))
  const entry = deployment?.verification?.services.find(({ name }) => name === specName(spec))
  return deployment && entry ? { deployment, entry } : null
}

/** Whether the deployment, or its rollback, has written the service with this name. */
export const hasAppliedStep = (view: Pick<View, 'get'>, deployment: Deployment, name: string): boolean =>
  storedSteps(view, deployment).some(
    (step) => step.name === name && step.state !== StepState.STEP_PENDING && step.state !== StepState.STEP_SKIPPED,
  )

/** Whether the deployment brings a new release, whose pages are judged. A rollback only waits until its tasks are ready. */
export const judgesPages = ({ state, options }: Deployment): boolean =>
  state === DeploymentState.DEPLOYMENT_RUNNING && !options?.rollbackTo

/** Returns the verification with which a new task of the service begins; null if the task may serve once it is ready. */
export function initialVerification(view: View, service: Service): TaskVerification | null {
  const found = verifyingDeployment(view, service)
  if (!found || !hasAppliedStep(view, found.deployment, found.entry.name)) return null
  const { startsFirst } = found.entry
  return startsFirst || judgesPages(found.deployment) ? TaskVerification.create({ startsFirst }) : null
}

/** Whether the deployment must change no service yet, since it has not recorded what the running release answers. */
export const awaitsRecordedPages = (deployment: Deployment): boolean =>
  judgesPages(deployment) && deployment.verification?.isRecorded === false && !deployment.verification.isFinished
