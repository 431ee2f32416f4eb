import { RestartCondition, type Service, type Task, TaskState } from '#proto'
import type { Steps } from '../../common/index.js'
import { hasStableSpec, isStable, isUnschedulable, stateOf, withStableSpec } from '../objects/index.js'
import { restartRules } from './restart.js'
import type { ServiceDraft } from './service-draft.js'

/**
 * Records the specification as stable if its tasks are, apart from the update's failure ratio. Replicas that find no node
 * say nothing about it. No slot may be out of date.
 */
export function* recordStableSpec(draft: ServiceDraft, keys: readonly string[]): Steps {
  const { service } = draft
  if (hasStableSpec(service)) return
  const mayComplete = restartRules(service.spec?.task ?? null, false).condition !== RestartCondition.RESTART_ANY
  const works = (t: Task): boolean => isStable(t) || (mayComplete && stateOf(t) === TaskState.TASK_COMPLETE)
  let tolerated = keys.length * draft.updateRules(false).maxFailureRatio
  let hasStableTask = false
  // The last slots tend to become stable last, so that waiting for them needs the fewest plans.
  for (const key of keys.toReversed()) {
    yield
    const slot = draft.slot(key)
    if (slot.some((t) => works(t) && !draft.isDirty(t))) hasStableTask = true
    else if (!slot.slice(-1).some(isUnschedulable)) {
      for (const task of slot) draft.awaitedTasks.add(task.id)
      if (--tolerated < 0) return
    }
  }
  if (hasStableTask) draft.changeService(withStableSpec)
}

/** Where a failed update returns to. Null if there is nothing, or if the stable specification itself has failed. */
export function automaticRollbackTarget(service: Service): Pick<Service, 'spec' | 'specVersion'> | null {
  if (service.stableSpec === null)
    return service.previousSpec && { spec: service.previousSpec, specVersion: service.previousSpecVersion }
  return hasStableSpec(service) ? null : { spec: service.stableSpec, specVersion: service.stableSpecVersion }
}
