// The deployments that have closed their stack to clients (docs/internals/rehearsals.md). Pure.
import { type Cutover, CutoverState, type Deployment, type Service, type Task } from '#proto'
import { nameInCopy } from '../../common/rules/sealed-copy.js'
import { isDeploying, stackOf } from '../objects/stack.js'
import type { ReadView } from '../objects/store-contract.js'

/** Returns the deployment's cutover while its stack is closed. So nothing stays closed or stopped after a deployment's end. */
export function activeCutover(deployment: Deployment | null | undefined): Cutover | null {
  const cutover = deployment?.project?.rehearsal?.cutover
  return cutover && isDeploying(deployment) && cutover.state !== CutoverState.CUTOVER_RELEASED ? cutover : null
}

/** Whether the deployment has closed its stack, and has not opened it with the new revision. It stays true after its end. */
export function hasUnreleasedCutover({ project }: Deployment): boolean {
  const cutover = project?.rehearsal?.cutover
  return !!cutover && cutover.state !== CutoverState.CUTOVER_RELEASED
}

/** Whether the deployment has closed its stack: in a cutover, or to restore the data of a project. */
export const isClosing = (view: Pick<ReadView, 'list'>, deployment: Deployment | undefined): boolean =>
  deployment?.dataRestore
    ? isDeploying(deployment) && view.list('projectRecord').some(({ id }) => id === deployment.stack)
    : activeCutover(deployment) !== null

/** Returns the deployment that has closed the stack. */
export const closingDeployment = (view: Pick<ReadView, 'list'>, stack: string): Deployment | undefined =>
  view.list('deployment').find((deployment) => deployment.stack === stack && isClosing(view, deployment))

/** Whether the new revision may have run on the data, so that the deployment cannot end where it is. */
export function needsCompletion(deployment: Deployment | null | undefined): boolean {
  const cutover = activeCutover(deployment)
  return cutover !== null && (cutover.state >= CutoverState.CUTOVER_UPDATING || cutover.isRepeated)
}

/** Whether the task's stack is in a cutover that closes published ports. */
export function mustClosePorts(view: Pick<ReadView, 'list'>, { serviceAnnotations: annotations }: Task): boolean {
  const stack = stackOf({ annotations })
  return stack !== '' && (closingDeployment(view, stack)?.project?.rehearsal?.hasSetting ?? false)
}

/** Returns the names of the services that a deployment starts only when its stack opens, and then waits for. */
export function lateServicesOf(deployment: Deployment | null): readonly string[] {
  const rehearsal = deployment?.project?.rehearsal
  return rehearsal?.lateServicesNeededBy === '' ? rehearsal.lateServices : []
}

/** Whether the service with this name waits for its stack to open. It does not in a rollback, whose data stays. */
export function startsWhenOpen(deployment: Deployment, name: string): boolean {
  const cutover = activeCutover(deployment)
  return (
    cutover !== null && cutover.state !== CutoverState.CUTOVER_ROLLING_BACK && lateServicesOf(deployment).includes(name)
  )
}

/** Whether the deployment has opened its stack, and has started the service with this name then. */
export const hasStartedLate = (deployment: Deployment, name: string): boolean =>
  deployment.project?.rehearsal?.cutover?.state === CutoverState.CUTOVER_RELEASED &&
  lateServicesOf(deployment).includes(name)

/** Returns the rehearsed deployment whose copy this one deploys. */
export const ownerOfCopy = (view: Pick<ReadView, 'get'>, { stack }: Pick<Deployment, 'stack'>): Deployment | null =>
  view.get('deployment', view.get('projectRecord', stack)?.copy?.ownerDeploymentId ?? '')

/** Returns the names that the late services have on the rehearsal's copy which this deployment deploys. */
export function lateServicesOnCopy(view: Pick<ReadView, 'get'>, deployment: Deployment): string[] {
  const owner = ownerOfCopy(view, deployment)
  return lateServicesOf(owner).map((name) => nameInCopy(name, { source: owner!.stack, stack: deployment.stack }))
}

/**
 * Whether the service does not run in the deployment's cutover. A restore could not undo what a scheduled job or a worker
 * does elsewhere, and would discard what clients write through a tunnel.
 */
export const waitsForRelease = (deployment: Deployment, { spec }: Service): boolean =>
  activeCutover(deployment) !== null &&
  (Boolean(spec?.schedule?.cron) ||
    deployment.project!.rehearsal!.deferredServices.includes(spec!.annotations!.name) ||
    startsWhenOpen(deployment, spec!.annotations!.name))

/** Whether each volume still has the copy on which the cutover has begun. */
export const hasSameCopies = (view: Pick<ReadView, 'list'>, { volumes }: Cutover): boolean =>
  volumes.every(({ name, copyId }) =>
    view.list('volume').some((volume) => volume.copyId === copyId && volume.spec?.annotations?.name === name),
  )
