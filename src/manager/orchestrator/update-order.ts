import type { Service, Task } from '#proto'
import { forEachInSteps, type Steps } from '../../common/index.js'
import { hasMinAvailable, isReady, isStable, isUnschedulable } from '../objects/index.js'

/** Whether none of a slot's tasks works. One that keeps crashing runs for a moment each time. */
export const isBroken = (tasks: readonly Task[]): boolean =>
  !tasks.some((task) => isReady(task) && (isStable(task) || task.earlierFailures === 0))

/**
 * Orders the slots of an update by what their replacement costs: broken ones, those without a node, those that do not
 * count towards the service's minimum yet, and then the others.
 */
export function* brokenFirst<S extends { readonly stale: readonly Task[] }>(
  service: Service,
  slots: readonly S[],
): Steps<S[]> {
  const [broken, pending, unstable, working]: [S[], S[], S[], S[]] = [[], [], [], []]
  const groupOf = ({ stale }: S): S[] => {
    if (isBroken(stale)) return stale.every(isUnschedulable) ? pending : broken
    return hasMinAvailable(service) && !stale.some(isStable) ? unstable : working
  }
  yield* forEachInSteps(slots, (slot) => groupOf(slot).push(slot))
  return broken.concat(pending, unstable, working)
}
