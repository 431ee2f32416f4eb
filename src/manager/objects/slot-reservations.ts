import { type Task, TaskState } from '#proto'
import type { Commit, ReadView } from './store-contract.js'
import { isGlobal, isHalted, isTerminal, isWanted, stateOf } from './task.js'

/** The tasks of a task's slot. The slots of a global service are its nodes. */
export const slotOf = (view: ReadView, { serviceId, slot, nodeId }: Task): readonly Task[] =>
  isGlobalService(view, serviceId)
    ? view.tasksOfNode(nodeId).filter((t) => t.serviceId === serviceId)
    : view.tasksOfSlot(serviceId, slot)

function isGlobalService(view: ReadView, serviceId: string): boolean {
  const service = view.get('service', serviceId)
  return service !== null && isGlobal(service)
}

/**
 * The tasks that have ended, and whose addresses or resources are kept for their replacements. Otherwise a waiting task
 * of another service would get them before the orchestrator has created the replacement.
 */
export class SlotReservations {
  /** By service id, then by slot. The service and its tasks may have been removed from the store. */
  readonly #byService = new Map<string, { readonly isGlobal: boolean; readonly slots: Map<string, Task[]> }>()
  readonly #ids = new Set<string>()

  /** @param until the state in which a replacement has what is kept for it */
  constructor(
    private readonly view: () => ReadView,
    private readonly until: TaskState,
  ) {}

  has(taskId: string): boolean {
    return this.#ids.has(taskId)
  }

  /** The tasks whose resources are kept for this one. */
  for(task: Task): readonly Task[] {
    return this.#byService.get(task.serviceId)?.slots.get(this.#keyOf(task)) ?? []
  }

  hasAnyFor(serviceId: string): boolean {
    return this.#byService.has(serviceId)
  }

  ofService(serviceId: string): Task[] {
    return [...(this.#byService.get(serviceId)?.slots.values() ?? [])].flat()
  }

  /** Adds a task if its slot waits for a replacement. Returns whether it did. */
  add(ended: Task): boolean {
    if (!this.#awaitsReplacement(ended)) return false
    const slots = this.#byService.get(ended.serviceId)?.slots ?? new Map<string, Task[]>()
    slots.set(this.#keyOf(ended), [...this.for(ended), ended])
    this.#byService.set(ended.serviceId, { isGlobal: isGlobalService(this.view(), ended.serviceId), slots })
    this.#ids.add(ended.id)
    return true
  }

  /** The same for a new leader, which has not seen the task end: it has to be the last of its slot that had a node. */
  restore(task: Task): boolean {
    if (!isTerminal(task) || !this.#awaitsReplacement(task)) return false
    return slotOf(this.view(), task).findLast(wasAssigned)?.id === task.id && this.add(task)
  }

  /** Removes and returns the tasks of this one's slot. */
  take(task: Task): readonly Task[] {
    const ended = this.for(task)
    const slots = this.#byService.get(task.serviceId)?.slots
    if (slots?.delete(this.#keyOf(task)) && slots.size === 0) this.#byService.delete(task.serviceId)
    for (const { id } of ended) this.#ids.delete(id)
    return ended
  }

  /** Removes and returns the tasks whose slots no longer wait after the commit. */
  expire({ events }: Commit): Task[] {
    if (this.#ids.size === 0) return []
    return events.flatMap(({ kind, object }) => {
      const affected = kind === 'task' ? this.for(object) : kind === 'service' ? this.ofService(object.id) : []
      return affected.flatMap((task) => (this.#awaitsReplacement(task) ? [] : this.take(task)))
    })
  }

  #awaitsReplacement(task: Task): boolean {
    const view = this.view()
    const service = view.get('service', task.serviceId)
    if (service === null || service.pendingDelete || isHalted(service, this.#keyOf(task))) return false
    // The orchestrator shuts an ended task down in the transaction that creates its replacement.
    const isUndecided = (t: Task): boolean => isTerminal(t) && stateOf(t) !== t.desiredState
    return slotOf(view, task).some((t) => isWanted(t) && (stateOf(t) < this.until || isUndecided(t)))
  }

  #keyOf({ serviceId, nodeId, slot }: Task): string {
    return (this.#byService.get(serviceId)?.isGlobal ?? isGlobalService(this.view(), serviceId)) ? nodeId : String(slot)
  }
}

/** Whether the scheduler has ever given the task a node. */
export const wasAssigned = (task: Task): boolean => task.nodeId !== '' && stateOf(task) >= TaskState.TASK_ASSIGNED
