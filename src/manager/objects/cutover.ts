// The deployments that have closed their stack to clients (docs/internals/rehearsals.md). Pure.
import { type Cutover, CutoverState, type Deployment, type Service, type Task } from '#proto'
import { isDeploying, stackOf } from './stack.js'
import type { ReadView } from './store-contract.js'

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

/** Returns the deployment that has closed the stack. */
export const closingDeployment = (view: Pick<ReadView, 'list'>, stack: string): Deployment | undefined =>
  view.list('deployment').find((deployment) => deployment.stack === stack && activeCutover(deployment))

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

/**
 * Whether the service does not run in the deployment's cutover. A restore could not undo what a scheduled job does elsewhere,
 * and would discard what clients write through a tunnel.
 */
export const waitsForRelease = (deployment: Deployment, { spec }: Service): boolean =>
  activeCutover(deployment) !== null &&
  (Boolean(spec?.schedule?.cron) || deployment.project!.rehearsal!.deferredServices.includes(spec!.annotations!.name))

/** Whether each volume still has the copy on which the cutover has begun. */
export const hasSameCopies = (view: Pick<ReadView, 'list'>, { volumes }: Cutover): boolean =>
  volumes.every(({ name, copyId }) =>
    view.list('volume').some((volume) => volume.copyId === copyId && volume.spec?.annotations?.name === name),
  )
