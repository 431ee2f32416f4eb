// The tasks that a cutover stops, and when they may start again (docs/internals/rehearsals.md, "Tasks"). Pure.
import { type Cutover, CutoverState, type Deployment, type Service, StepState, type Task } from '#proto'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import { activeCutover, isDirty } from '../objects/index.js'
import type { ReadView, StoreEvent } from '../objects/store-contract.js'
import { findVolume } from './lookup.js'
import { homeUses } from './uses.js'

const APPLIED: readonly StepState[] = [StepState.STEP_APPLIED, StepState.STEP_CONVERGED, StepState.STEP_FAILED]

/** Whether the service runs on a schedule. It does not in a cutover, since a restore cannot undo what it does elsewhere. */
export const isScheduled = ({ spec }: Service): boolean => Boolean(spec?.schedule?.cron)

/** Whether each volume still has the copy on which the cutover has begun. */
export const hasSameCopies = (view: ReadView, { volumes }: Cutover): boolean =>
  volumes.every(({ name, copyId }) => findVolume(view, name)?.copyId === copyId)

/** Returns a function that says why a task must not start during a cutover, or undefined if it may. */
export function cutoverWaits(view: ReadView): (task: Task) => string | undefined {
  const waits = view.list('deployment').flatMap((deployment) => {
    const cutover = activeCutover(deployment)
    return cutover ? { stack: deployment.stack, mustWait: waitsOf(view, deployment, cutover) } : []
  })
  return (task) => {
    const wait = waits.find(({ mustWait }) => mustWait(task))
    return wait && `stack ${wait.stack} is being updated`
  }
}

/** Whether the event may end such a wait. */
export function concernsCutover(view: Pick<ReadView, 'get'>, event: StoreEvent): boolean {
  if (event.kind === 'deployment') return Boolean(event.object.project?.rehearsal?.cutover)
  return (
    event.kind === 'deploymentStep' && activeCutover(view.get('deployment', event.object.id.split('/')[0]!)) !== null
  )
}

function waitsOf(view: ReadView, { id, stack, firstStep, stepCount }: Deployment, cutover: Cutover) {
  const { state, volumes, networkIds } = cutover
  const steps = Array.from({ length: stepCount }, (_, i) => view.get('deploymentStep', `${id}/${firstStep + i}`)!)
  const waiting = new Set(steps.flatMap((step) => (APPLIED.includes(step.state) ? [] : step.name)))
  // After a failover the data may be the earlier revision's, and the deployment has yet to react.
  const mayRun =
    state === CutoverState.CUTOVER_ROLLING_BACK
      ? firstStep > 0
      : (state === CutoverState.CUTOVER_UPDATING || state === CutoverState.CUTOVER_SYNCING) &&
        hasSameCopies(view, cutover)
  return (task: Task): boolean => {
    if (task.serviceAnnotations?.labels[STACK_LABEL] !== stack)
      return (
        homeUses(view, task).some((use) => volumes.some(({ name }) => name === use.name)) ||
        task.networks.some(({ network }) => networkIds.includes(network?.id ?? ''))
      )
    // A one-off task has no service.
    const service = view.get('service', task.serviceId)
    if (!mayRun || !service || isScheduled(service)) return true
    return waiting.has(service.spec!.annotations!.name) || isDirty(task, service, null)
  }
}
