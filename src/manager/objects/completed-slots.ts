import { type Service, type Task, TaskState } from '#proto'
import type { ReadView } from './store-contract.js'
import { byCreation, stateOf } from './task.js'

/** The number of slots whose newest task has exited with 0, for a Compose service that may complete. For any other it is 0. */
export function completedSlots(view: Pick<ReadView, 'iterateTasksOfService'>, service: Service): number {
  if (!service.spec?.task?.container?.host?.compose?.mayComplete) return 0
  const newest = new Map<number | string, Task>()
  for (const task of [...view.iterateTasksOfService(service.id)].sort(byCreation))
    if (task.desiredState !== TaskState.TASK_REMOVE) newest.set(task.slot || task.nodeId, task)
  return [...newest.values()].filter((task) => stateOf(task) === TaskState.TASK_COMPLETE).length
}
