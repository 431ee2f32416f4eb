// What a deployment says about the requests of an updated service: their error rate, and how long they were held. Pure.
import { type Deployment, DeploymentState, type DeploymentStep, type Service, StepAction, UpdateOrder } from '#proto'
import { secondsText } from '../../../common/index.js'
import type { ServiceCondition } from '../../../common/rules/service-condition.js'
import { clusterMs, desiredReplicas, isRunning, usesGateway } from '../../objects/index.js'
import { activeCutover } from '../../project-policy/index.js'
import { errorLimitResult, errorRateText, failingReleaseWarning } from '../../releases/index.js'
import type { ReadView } from '../../store/index.js'

/** Returns the condition with the error rate as its message, if all new tasks run and the update waits for that rate. */
export function withErrorRate(view: ReadView, service: Service, condition: ServiceCondition): ServiceCondition {
  const { reason, running, desired } = condition
  if (reason !== 'updating' || running < desired || !errorLimitResult(view, service).isPending) return condition
  return { ...condition, message: `monitoring the error rate: ${errorRateText(view, service)}` }
}

/** Returns a converged step, with warnings if its new tasks fail requests, or requests have waited long for them. */
export function withRequestWarnings(
  { view, deployment }: { readonly view: ReadView; readonly deployment: Deployment },
  step: DeploymentStep,
  service: Service,
): DeploymentStep {
  if (step.action !== StepAction.STEP_UPDATE) return step
  // The first domain has no earlier requests, and other operations stop the service whatever its order.
  const isRollingUpdate =
    deployment.state === DeploymentState.DEPLOYMENT_RUNNING &&
    !activeCutover(deployment) &&
    !deployment.dataRestore &&
    usesGateway({ spec: step.previousSpec })
  const sinceMs = clusterMs(deployment.meta?.createdAt)
  const isUpdated = clusterMs(service.updateStatus?.startedAt) >= sinceMs
  if (!isUpdated) return step
  const warnings = [failingReleaseWarning(view, service), isRollingUpdate ? longWaitWarning(view, service) : '']
  return { ...step, message: [step.message, ...warnings].filter(Boolean).join('; ') }
}

/** Returns the warning if gateways have reported a long wait for the service's only task; otherwise "". */
function longWaitWarning(view: ReadView, service: Service): string {
  const spec = service.spec!
  if (!spec.mode?.replicated || desiredReplicas(service) !== 1) return ''
  const taskId = view.tasksOfService(service.id).find(isRunning)?.id
  const waitsMs = view
    .list('node')
    .flatMap(({ description }) => description?.gateway?.longWaits ?? [])
    .flatMap((wait) => (wait.taskId === taskId ? wait.waitedMs : []))
  if (waitsMs.length === 0) return ''
  const order = spec.update?.order === UpdateOrder.START_FIRST ? '' : ' or `deploy.update_config.order: start-first`'
  return `requests waited for up to ${secondsText(Math.max(...waitsMs))} while the only replica of ${spec.annotations!.name} was replaced: if two of its tasks may run at once, \`deploy.replicas: 2\`${order} avoids that`
}
