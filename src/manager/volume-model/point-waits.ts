// The tasks that wait for a restore point or for its restore, whether or not they mount the volume, or for their
// service's update after a conversion or an import. Pure.
import { type Deployment, DeploymentState, PhaseState, type Service, StepAction, StepState, type Task } from '#proto'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import { isDeploying, isDirty } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { cutoverWaits } from './cutover-waits.js'
import { findVolume, volumeName } from './lookup.js'
import { convertingDeployments } from './planned-conversions.js'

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
  const converted = new Map(convertingDeployments(view).flatMap((deployment) => stoppedByConversion(view, deployment)))
  const imported = new Map(view.list('deployment').flatMap((deployment) => stoppedByImport(view, deployment)))
  const awaitsUpdate = (task: Task, states: ReadonlyMap<string, StepState>): boolean => {
    const state = states.get(task.serviceId)
    return state === StepState.STEP_APPLIED
      ? isDirty(task, view.get('service', task.serviceId)!, null)
      : state === StepState.STEP_PENDING
  }
  const cutoverWait = cutoverWaits(view)
  return (task) =>
    cutoverWait(task) ??
    byService.get(task.serviceId) ??
    byStack.get(task.serviceAnnotations?.labels[STACK_LABEL] ?? '') ??
    (awaitsUpdate(task, imported) ? 'its path on the host is being copied into a volume' : undefined) ??
    (awaitsUpdate(task, converted) ? 'its data has been converted, and the service is being updated' : undefined)
}

/** The services that a deployment changes and whose tasks its conversions have stopped, with the states of their steps. */
function stoppedByConversion(view: ReadView, { id, stepCount, project }: Deployment): [string, StepState][] {
  const moveIds = project!.conversions.map(({ moveId }) => moveId)
  const isConverted = (name: string): boolean => {
    const lastMove = findVolume(view, name)?.lastMove
    return lastMove?.error === '' && moveIds.includes(lastMove.id)
  }
  return Array.from({ length: stepCount }, (_, i) => view.get('deploymentStep', `${id}/${i}`)).flatMap((step) => {
    if (!step || step.action === StepAction.STEP_KEEP) return []
    const service = view.byName('service', step.name)
    return service?.spec?.task?.container?.mounts.some(({ source }) => isConverted(source))
      ? [[service.id, step.state]]
      : []
  })
}

/** The services whose absolute paths a deployment has begun to import, with the states of their steps. */
function stoppedByImport(view: ReadView, { id, state, stepCount, project }: Deployment): [string, StepState][] {
  const hasBegun = project?.phases.some((phase) => phase.name === 'import' && phase.state !== PhaseState.PHASE_PENDING)
  if (state !== DeploymentState.DEPLOYMENT_RUNNING || !hasBegun) return []
  const names = project!.imports.flatMap(({ services }) => services)
  return Array.from({ length: stepCount }, (_, i) => view.get('deploymentStep', `${id}/${i}`)).flatMap((step) => {
    const service = step && names.includes(step.name) && view.byName('service', step.name)
    return service ? [[service.id, step.state]] : []
  })
}
