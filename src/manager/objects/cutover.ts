// The deployments that have closed their stack to clients (docs/internals/rehearsals.md). Pure.
import { type Cutover, CutoverState, type Deployment } from '#proto'
import { isDeploying } from './stack.js'
import type { ReadView } from './store-contract.js'

/** Returns the deployment's cutover while its stack is closed. So nothing stays closed or stopped after a deployment's end. */
export function activeCutover(deployment: Deployment | null | undefined): Cutover | null {
  const cutover = deployment?.project?.rehearsal?.cutover
  return cutover && isDeploying(deployment) && cutover.state !== CutoverState.CUTOVER_RELEASED ? cutover : null
}

/** Returns the deployment that has closed the stack. */
export const closingDeployment = (view: Pick<ReadView, 'list'>, stack: string): Deployment | undefined =>
  view.list('deployment').find((deployment) => deployment.stack === stack && activeCutover(deployment))

/** Whether the new revision may have run on the data, so that the deployment cannot end where it is. */
export function needsCompletion(deployment: Deployment | null | undefined): boolean {
  const cutover = activeCutover(deployment)
  return cutover !== null && (cutover.state >= CutoverState.CUTOVER_UPDATING || cutover.isRepeated)
}
