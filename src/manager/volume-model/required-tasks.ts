// Which tasks have to run on a volume's next home. Pure.
import type { Service, Task } from '#proto'
import { completedSlots, isGlobal, isHalted, isJob, isTerminal, isWanted, replicaCount } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { isPerNode, type VolumeIndex } from './volume-index.js'

/** Why a volume gets another home. */
export type HomeChange = 'failover' | 'move'

/**
 * Whether the service has to run after a failure. A service that is removed, stopped or scaled to 0 does not, nor does a
 * finished job without a schedule, or a Compose service that has completed.
 */
export function mustRun(view: ReadView, service: Service): boolean {
  if (service.pendingDelete || service.halt?.all) return false
  if (service.spec?.schedule) return true
  if (
    !isJob(service) &&
    replicaCount(view, service) > (service.halt?.places.length ?? 0) + completedSlots(view, service)
  )
    return true
  for (const task of view.iterateTasksOfService(service.id)) if (isWanted(task) && !isTerminal(task)) return true
  return false
}

/**
 * Returns the tasks that the volume's next home has to be able to run. A failover depends only on those that must run. A
 * move can wait, so it also considers stopped services. Finished jobs count for neither.
 */
export function requiredTasks(view: ReadView, index: VolumeIndex, name: string, change: HomeChange): readonly Task[] {
  const isRequired = (task: Task): boolean => {
    const { service, use } = index.services(name).find((user) => user.service.id === task.serviceId)!
    switch (change) {
      case 'failover': {
        const isSlotStopped = use.isPerSlot && !isGlobal(service) && isHalted(service, String(task.slot))
        return mustRun(view, service) && !isSlotStopped
      }
      case 'move':
        return !isJob(service) || service.halt !== null || mustRun(view, service)
    }
  }
  return tasksOf(index, name).filter(isRequired)
}

/** One task for each slot that follows the volume, with its service's current spec where that names the volume. */
export function tasksOf(index: VolumeIndex, name: string): readonly Task[] {
  const slots = new Map<string, Task>()
  const samples = index.services(name).filter(({ service, use }) => !isPerNode(service, use))
  for (const { task } of index.tasks(name)) {
    const sample = samples.find(({ service }) => service.id === task.serviceId)
    if (sample && isWanted(task)) slots.set(`${task.serviceId}.${task.slot}`, { ...sample.task, slot: task.slot })
  }
  for (const { task } of samples)
    if (![...slots.values()].some((t) => t.serviceId === task.serviceId))
      slots.set(`${task.serviceId}.${task.slot}`, task)
  return [...slots.values()]
}
