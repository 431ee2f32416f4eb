import { RestartCondition, TaskState } from '#proto'
import type { Steps } from '../../common/index.js'
import { stateOf } from '../objects/index.js'
import { restartRules } from './restart.js'
import type { ServiceDraft } from './service-draft.js'

/**
 * Whether a service that is being updated is used like a job, as for a migration in a stack: it is not restarted after
 * an exit with 0, and no task of the old version was running. For a server with such a restart policy, an early exit
 * with 0 is a failure, unless its Compose options say that it may complete.
 */
export function* runsOnce(draft: ServiceDraft): Steps<boolean> {
  if (restartRules(draft.service.spec?.task ?? null, false).condition === RestartCondition.RESTART_ANY) return false
  if (draft.service.spec?.task?.container?.host?.compose?.mayComplete) return true
  let hasOldTask = false
  for (const slot of draft.slots.values()) {
    yield
    const old = slot.filter((task) => draft.isDirty(task))
    hasOldTask ||= old.length > 0
    const wasStopped = old.slice(-1).some((task) => stateOf(task) === TaskState.TASK_SHUTDOWN)
    if (wasStopped || old.some((task) => stateOf(task) === TaskState.TASK_RUNNING)) return false
  }
  return hasOldTask
}
