import type { Task } from '#proto'
import { byCreation, isWanted } from '../objects/index.js'

/** How many replaced tasks of a slot are indexed. A crash loop needs three. */
const REPLACED_MAX = 10

/** A slot number or, for global services, a node id. */
const slotOf = (task: Task): number | string => task.slot || task.nodeId

/**
 * An index of the tasks that should run, and of the last ones before them in each slot. Its size, and so the cost of
 * the rules, does not depend on the task history limit.
 */
export class RecentTasks {
  readonly #services = new Map<string, Map<number | string, Task[]>>()

  /** The slots of a service, each with its oldest task first. */
  slots(serviceId: string): (readonly Task[])[] {
    return [...(this.#services.get(serviceId)?.values() ?? [])]
  }

  /** The newest indexed task in the slot of `task`. */
  newestInSlot(task: Task): Task | undefined {
    return this.#services.get(task.serviceId)?.get(slotOf(task))?.at(-1)
  }

  add(task: Task): void {
    if (task.serviceId === '') return
    const slots = this.#services.get(task.serviceId) ?? new Map<number | string, Task[]>()
    const slot = slots.get(slotOf(task)) ?? []
    slot.splice(slot.findLastIndex((t) => byCreation(t, task) < 0) + 1, 0, task)
    if (slot.length > REPLACED_MAX) {
      const replaced = slot.filter((t) => !isWanted(t))
      if (replaced.length > REPLACED_MAX) slot.splice(slot.indexOf(replaced[0]!), 1)
    }
    this.#services.set(task.serviceId, slots.set(slotOf(task), slot))
  }

  remove(task: Task): void {
    const slots = this.#services.get(task.serviceId)
    const slot = slots?.get(slotOf(task))
    const index = slot?.findIndex((t) => t.id === task.id) ?? -1
    if (!slots || !slot || index < 0) return
    slot.splice(index, 1)
    if (slot.length === 0) slots.delete(slotOf(task))
    if (slots.size === 0) this.#services.delete(task.serviceId)
  }

  clear(): void {
    this.#services.clear()
  }
}
