// The phase "monitor", in which a cutover whose routes have opened waits for its late services and its error rate. Pure.
import { type Deployment, type DeploymentPhase, type DeploymentStep, PhaseState, StepAction, StepState } from '#proto'
import { listOf } from '../../../common/list-of.js'
import { clusterMs, isWanted } from '../../objects/index.js'
import { phaseNamed } from '../../project-policy/index.js'
import { errorLimitOf, errorLimitResult, errorRateText, failingReleaseWarning } from '../../releases/index.js'
import type { Transaction } from '../../store/index.js'
import { errorOfSteps, isWaiting, nameOf, servicesOf, stepsOf } from '../stacks/steps.js'

/** After this long the phase succeeds without a result, in ms. An outage of a dependency suspends the limit for ten minutes. */
const MONITOR_MAX_MS = 15 * 60_000

/** Whether a cutover with these steps and late services needs the phase. */
export const needsMonitoring = (steps: readonly DeploymentStep[], lateServices: readonly string[]): boolean =>
  lateServices.length > 0 ||
  steps.some(({ action, spec }) => action === StepAction.STEP_UPDATE && errorLimitOf(spec) !== null)

/** Returns the phase's next state. It fails if a late service has failed, or a service has exceeded its limit. */
export function advanceMonitoring({
  tx,
  deployment,
}: {
  readonly tx: Transaction
  readonly deployment: Deployment
}): Pick<DeploymentPhase, 'state' | 'message'> {
  const steps = stepsOf(tx, deployment)
  if (errorOfSteps(steps)) return { state: PhaseState.PHASE_FAILED, message: errorOfSteps(steps) }
  const results = servicesOf(tx, deployment.stack)
    .filter(({ id }) => tx.tasksOfService(id).some(isWanted))
    .map((service) => ({ service, name: nameOf(service.spec), ...errorLimitResult(tx, service) }))
  const lines = results.flatMap(({ name, cause }) => (cause ? `service ${name}: update rolled back ${cause}` : []))
  if (lines.length > 0) return { state: PhaseState.PHASE_FAILED, message: lines.join('\n') }
  if (steps.some((step) => isWaiting(step) || step.state === StepState.STEP_APPLIED)) {
    const message = `Starting ${listOf(deployment.project!.rehearsal!.lateServices)}`
    return { state: PhaseState.PHASE_RUNNING, message }
  }
  const rates = results.flatMap(({ service, name, isPending }) =>
    isPending ? `  ${name}: ${errorRateText(tx, service)}` : [],
  )
  if (rates.length === 0) {
    const warnings = results.flatMap(({ service }) => failingReleaseWarning(tx, service) || [])
    return { state: PhaseState.PHASE_SUCCEEDED, message: warnings.join('\n') }
  }
  return clusterMs(tx.now) - clusterMs(phaseNamed(deployment, 'monitor')!.startedAt) < MONITOR_MAX_MS
    ? {
        state: PhaseState.PHASE_RUNNING,
        message: ['Monitoring the error rate of the new revision', ...rates].join('\n'),
      }
    : { state: PhaseState.PHASE_SUCCEEDED, message: 'The error rate could not be measured: see `shoal status`' }
}
