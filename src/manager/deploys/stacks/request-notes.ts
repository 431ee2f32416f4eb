// What a deployment says about the requests of an updated service: their error rate. Pure.
import { type Deployment, type DeploymentStep, type Service, StepAction } from '#proto'
import type { ServiceCondition } from '../../../common/rules/service-condition.js'
import { clusterMs } from '../../objects/index.js'
import { errorLimitResult, errorRateText, failingReleaseWarning } from '../../releases/index.js'
import type { ReadView } from '../../store/index.js'

/** Returns the condition with the error rate as its message, if all new tasks run and the update waits for that rate. */
export function withErrorRate(view: ReadView, service: Service, condition: ServiceCondition): ServiceCondition {
  const { reason, running, desired } = condition
  if (reason !== 'updating' || running < desired || !errorLimitResult(view, service).isPending) return condition
  return { ...condition, message: `monitoring the error rate: ${errorRateText(view, service)}` }
}

/** Returns a converged step, with a warning if its new tasks fail requests. */
export function withRequestWarnings(
  { view, deployment }: { readonly view: ReadView; readonly deployment: Deployment },
  step: DeploymentStep,
  service: Service,
): DeploymentStep {
  if (step.action !== StepAction.STEP_UPDATE) return step
  if (clusterMs(service.updateStatus?.startedAt) < clusterMs(deployment.meta?.createdAt)) return step
  return { ...step, message: [step.message, failingReleaseWarning(view, service)].filter(Boolean).join('; ') }
}
