import { type Task, TaskState } from '#proto'
import {
  isUnschedulable,
  isWanted,
  keepsAddresses,
  type PlannedWrite,
  SlotReservations,
  slotOf,
  stateOf,
  wasAssigned,
} from '../objects/index.js'
import type { Commit, ReadView, StoreEvent } from '../objects/store-contract.js'
import { type AllocationState, addressesOf, type Outcome } from './allocation-state.js'

/**
 * Gives replacements their addresses on full networks. Those of an ended task are kept for its slot. If the earlier task
 * still needs them, as in an update or on a lost node, the replacement preempts a task that has never found a node.
 */
export class SlotAddresses {
  readonly #reservations: SlotReservations
  /** From a task that is being preempted to the replacement that gets its addresses. */
  readonly #preempted = new Map<string, Task>()
  /** The tasks that this pass can still preempt, by network and the service that asks. */
  readonly #candidates = new Map<string, Task[]>()

  constructor(
    private readonly view: () => ReadView,
    private readonly allocations: AllocationState,
  ) {
    this.#reservations = new SlotReservations(view, TaskState.TASK_PENDING)
  }

  isKept(taskId: string): boolean {
    return this.#reservations.has(taskId)
  }

  hasAnyFor(serviceId: string): boolean {
    return this.#reservations.hasAnyFor(serviceId)
  }

  /** For a new leader, after the addresses of all other tasks have been restored. */
  restore(task: Task): void {
    if (task.networks.length > 0 && !keepsAddresses(task) && this.#reservations.restore(task))
      this.allocations.claimIfFree(task.id, addressesOf(task))
  }

  /** Returns whether a replacement may get the task's addresses from now on. */
  observe({ action, old, object: task }: StoreEvent & { kind: 'task' }): boolean {
    if (old === null || task.networks.length === 0 || !keepsAddresses(old)) return false
    if (action !== 'remove' && keepsAddresses(task)) return hasUnusedAddresses(task) && !hasUnusedAddresses(old)
    const replacement = this.#preempted.get(task.id)
    if (replacement) return this.#reservations.add({ ...replacement, id: task.id, networks: task.networks })
    return wasAssigned(task) && this.#reservations.add(task)
  }

  /** Releases the addresses of slots that no longer wait. Returns whether there were any. */
  expire(commit: Commit): boolean {
    const expired = this.#reservations.expire(commit)
    for (const { id } of expired) this.allocations.releaseAddresses(id)
    return expired.length > 0
  }

  /** Runs the allocation for a task while the addresses of its slot are free. What it does not take is kept again. */
  allocate<T>(task: Task, run: () => Outcome<T>): Outcome<T> {
    for (const { id } of this.#reservations.for(task)) this.allocations.releaseAddresses(id)
    const result = run()
    this.keepFor(task)
    return result
  }

  /** Keeps the free addresses of the task's slot, also after its write has failed. */
  keepFor(task: Task): void {
    for (const ended of this.#reservations.for(task)) this.allocations.claimIfFree(ended.id, addressesOf(ended))
  }

  beginPass(): void {
    this.#preempted.clear()
    this.#candidates.clear()
  }

  /**
   * The write that removes a pending task of another service, so that this one gets its address. The orchestrator creates
   * that task again. Null unless this one is a replacement, and there is such a task.
   */
  preempt(task: Task, networkId: string): PlannedWrite['write'] | null {
    const view = this.view()
    if (task.serviceId === '' || !slotOf(view, task).some(wasAssigned)) return null
    const key = `${networkId} ${task.serviceId}`
    const candidates = this.#candidates.getOrInsertComputed(key, () =>
      view.tasksUsingNetwork(networkId).filter((t) => t.serviceId !== task.serviceId && isPreemptible(view, t)),
    )
    const victim = candidates.findLast(({ id }) => !this.#preempted.has(id))
    if (!victim) return null
    this.#preempted.set(victim.id, task)
    return (tx) => {
      const present = tx.get('task', victim.id)
      if (present === null || !hasUnusedAddresses(present)) return false
      tx.remove('task', victim.id)
      return true
    }
  }
}

/** Whether the task has addresses, and the scheduler has found no node for it. */
const hasUnusedAddresses = (task: Task): boolean =>
  stateOf(task) === TaskState.TASK_PENDING &&
  isUnschedulable(task) &&
  task.serviceId !== '' &&
  task.networks.length > 0 &&
  isWanted(task)

const isPreemptible = (view: ReadView, task: Task): boolean =>
  hasUnusedAddresses(task) && !slotOf(view, task).some(wasAssigned)
