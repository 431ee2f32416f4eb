import type { Service, Task } from '#proto'
import { TaskState } from '#proto'
import type { Steps } from '../../common/index.js'
import { isGlobal, isOfEarlierRun, isWanted, stateOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'

/** `service explain` shows at most this many slots of a replicated service or job. */
export const EXPLAINED_SLOTS_MAX = 1000

export interface ExplainedSlots {
  /** Tasks by slot number or, for global services, by node id. */
  readonly places: Map<string, Task[]>
  /** Says what was left out, if anything was. */
  readonly remarks: readonly string[]
}

/** Selects the tasks to explain. Of a large service, the slots without a running task come first. */
export function* explainedSlots(view: ReadView, service: Service, place: string | null): Steps<ExplainedSlots> {
  const global = isGlobal(service)
  const tasks =
    place === null || global ? view.iterateTasksOfService(service.id) : view.tasksOfSlot(service.id, Number(place))
  const all = new Map<string, Task[]>()
  for (const task of tasks) {
    yield
    if (task.desiredState === TaskState.TASK_REMOVE || isOfEarlierRun(task, service)) continue
    const key = global ? task.nodeId : String(task.slot)
    all.getOrInsert(key, []).push(task)
  }
  if (global || all.size <= EXPLAINED_SLOTS_MAX) return { places: all, remarks: [] }
  const places = new Map<string, Task[]>()
  for (const wantsHealthy of [false, true])
    for (const [key, slot] of all) {
      if (places.size === EXPLAINED_SLOTS_MAX) break
      if (slot.some(isHealthy) === wantsHealthy) places.set(key, slot)
      yield
    }
  const name = service.spec?.annotations?.name ?? service.id
  const shown = `${places.size} of ${all.size} slots are shown, with priority for those that do not run`
  return { places, remarks: [`${shown}; for another one: shoal service explain ${name}.SLOT`] }
}

const isHealthy = (task: Task): boolean =>
  isWanted(task) &&
  (stateOf(task) === TaskState.TASK_RUNNING ||
    (task.jobIteration !== null && stateOf(task) === TaskState.TASK_COMPLETE))
