// The tasks that wait for a restore point, or for its restore, whether or not they mount the volume. Pure.
import { type Deployment, type Service, StepAction, type Task } from '#proto'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import { isDeploying } from '../objects/index.js'
import type { ReadView } from '../store/contract.js'
import { volumeName } from './lookup.js'

/** Returns the existing services that a deployment changes or removes. */
export function changedServices(view: ReadView, { id, stepCount }: Deployment): Service[] {
  return Array.from({ length: stepCount }, (_, i) => view.get('deploymentStep', `${id}/${i}`)).flatMap((step) =>
    step && step.action !== StepAction.STEP_KEEP ? (view.byName('service', step.name) ?? []) : [],
  )
}

/** Returns a function that says why the scheduler must not assign a task yet, or undefined if it may. */
export function pointWaits(view: ReadView): (task: Task) => string | undefined {
  const byStack = new Map<string, string>()
  const byService = new Map<string, string>()
  for (const volume of view.volumesWithPointRequests())
    for (const { stack, dueAt } of volume.pointRequests)
      if (dueAt) byStack.set(stack, `volume ${volumeName(volume)} is getting a restore point`)
  for (const deployment of view.list('deployment'))
    if (isDeploying(deployment) && deployment.dataRestore?.isComplete === false)
      for (const { id } of changedServices(view, deployment)) byService.set(id, "the stack's data is being restored")
  return (task) => byService.get(task.serviceId) ?? byStack.get(task.serviceAnnotations?.labels[STACK_LABEL] ?? '')
}
