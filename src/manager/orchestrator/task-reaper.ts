import type { Task } from '#proto'
import { TaskState } from '#proto'
import { type Steps, someInSteps } from '../../common/index.js'
import { isTerminal, stateOf } from '../objects/index.js'
import { restartsExhausted } from './restart.js'
import { isDeletable, type ServiceDraft } from './service-draft.js'
import type { UpdateProgress } from './updater.js'

/**
 * How many ended tasks are kept in each slot if the cluster's specification does not say. The Engine API has the same
 * default.
 */
export const DEFAULT_HISTORY = 5

/**
 * Deletes terminal tasks with desired state REMOVE, and in each slot the oldest terminal tasks above the history limit.
 */
export function* planReaping(draft: ServiceDraft, memory: UpdateProgress, stackTaskCount = 0): Steps {
  const isLingering = yield* shouldLinger(draft, memory, stackTaskCount)
  const limit = draft.cluster?.spec ? Number(draft.cluster.spec.taskHistoryRetentionLimit) : DEFAULT_HISTORY
  for (const slot of draft.slots.values()) {
    yield
    // Removed tasks, such as those of a job's last run, do not displace the history.
    let length = slot.filter((task) => task.desiredState !== TaskState.TASK_REMOVE).length
    const keep = Math.max(limit, neededForRestarts(draft, slot))
    for (const task of slot) {
      if (task.desiredState === TaskState.TASK_REMOVE) {
        if (isDeletable(task) && !(isLingering && isTerminal(task))) draft.remove(task)
      } else if (limit >= 0 && length > keep && isPast(task)) {
        draft.remove(task)
        length--
      }
    }
  }
}

/**
 * Removed tasks stay listed this long, in ms, after the first of them terminated, and are then deleted together, as in
 * Swarm. `docker stack rm -d=false` polls a stack's tasks, counts the polls that show a terminal task, and returns when
 * that count equals the number of tasks. If some are deleted earlier, it hangs. So the delay grows with
 * `stackTaskCount`.
 */
const LINGER_MIN_MS = 250
const LINGER_PER_TASK_MS = 100
const LINGER_MAX_MS = 5000
/** With more tasks than this, the delay does not grow any more. */
export const LINGER_TASKS_MAX = LINGER_MAX_MS / LINGER_PER_TASK_MS

function* shouldLinger(draft: ServiceDraft, memory: UpdateProgress, stackTaskCount: number): Steps<boolean> {
  const { nowMs } = draft
  const isLeaving = yield* someInSteps(draft.tasks(), (t) => t.desiredState === TaskState.TASK_REMOVE && isTerminal(t))
  if (isLeaving && memory.lingerUntilMs === 0)
    memory.lingerUntilMs = nowMs + Math.min(LINGER_MAX_MS, Math.max(LINGER_MIN_MS, stackTaskCount * LINGER_PER_TASK_MS))
  if (isLeaving && memory.lingerUntilMs > nowMs) {
    draft.wakeAt(memory.lingerUntilMs)
    return true
  }
  memory.lingerUntilMs = 0
  return false
}

/**
 * How many tasks of the slot its restart policy needs, whatever the history limit. The last task of a slot that is not
 * restarted has to stay, or the slot would look free. Tasks of older versions do not carry their restart history, so
 * their attempts are counted from the slot.
 */
function neededForRestarts(draft: ServiceDraft, slot: readonly Task[]): number {
  const newest = slot.at(-1)!
  const attempts = Number(newest.spec?.restart?.maxAttempts ?? 0)
  if (attempts > 0 && newest.restartHistory === null) return attempts + 1
  return restartsExhausted(draft)(newest, slot) ? 1 : 0
}

/** Whether the task has ended and was replaced, or was called off before a node had it. */
const isPast = (task: Task): boolean =>
  task.desiredState >= TaskState.TASK_SHUTDOWN && (isTerminal(task) || stateOf(task) < TaskState.TASK_ASSIGNED)
