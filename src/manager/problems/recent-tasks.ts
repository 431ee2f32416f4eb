import { type Task, TaskState } from '#proto'
import { BATCH_TASKS, byCreation, isRunning, isWanted, stateOf, TaskCounts } from '../objects/index.js'

/** How many replaced tasks of a slot are indexed. A crash loop needs three. */
const REPLACED_MAX = 10
/** Of a service with more slots, the rules read a sample: the scheduler's last batch, and as many others. */
export const SAMPLE_SLOTS = 500

/** A slot number or, for global services, a node id. */
type SlotKey = number | string

const isHealthy = (task: Task): boolean =>
  isRunning(task) || (task.jobIteration !== null && stateOf(task) === TaskState.TASK_COMPLETE)

/**
 * An index of one service's tasks that should run, and of the last ones before them in each slot. The cost of the rules
 * depends neither on the task history limit nor on the number of replicas.
 */
export class RecentTasks {
  /** Of all tasks, whether indexed or not. */
  readonly counts = new TaskCounts()
  readonly runningByNode = new Map<string, number>()
  readonly #slots = new Map<SlotKey, Task[]>()
  /** The slots whose newest task does not run. */
  readonly #unhealthy = new Set<SlotKey>()
  /** The slots that changed last, of those that are unhealthy or have an earlier task. */
  readonly #changed = new Set<SlotKey>()

  /** The slots of a replicated job count from 0, which is also the slot of all global tasks. */
  constructor(private readonly isReplicatedJob = false) {}

  /** Whether `slots` returns only some. */
  get isSampled(): boolean {
    return this.#slots.size > SAMPLE_SLOTS
  }

  /** The slots, each with its oldest task first. Of a large service, a sample of those that may have a problem. */
  slots(): (readonly Task[])[] {
    if (!this.isSampled) return [...this.#slots.values()]
    const sample = new Set<SlotKey>()
    // Half of the sample is kept for slots that do not run, however many others change.
    for (const key of this.#unhealthy) {
      if (sample.size >= BATCH_TASKS) break
      sample.add(key)
    }
    return [...new Set([...this.#changed, ...sample])].map((key) => this.#slots.get(key)!)
  }

  /** The newest indexed task in the slot of `task`. */
  newestInSlot(task: Task): Task | undefined {
    return this.#slots.get(this.#slotOf(task))?.at(-1)
  }

  add(task: Task): void {
    this.#count(task, 1)
    const slot = this.#slots.get(this.#slotOf(task))
    if (slot === undefined) this.#slots.set(this.#slotOf(task), [task])
    else {
      slot.splice(slot.findLastIndex((t) => byCreation(t, task) < 0) + 1, 0, task)
      const replaced = slot.length > REPLACED_MAX ? slot.filter((t) => !isWanted(t)) : []
      if (replaced.length > REPLACED_MAX) slot.splice(slot.indexOf(replaced[0]!), 1)
    }
    this.#classify(this.#slotOf(task))
  }

  remove(task: Task): void {
    this.#count(task, -1)
    const slot = this.#slots.get(this.#slotOf(task))
    const index = slot?.findIndex((t) => t.id === task.id) ?? -1
    if (!slot || index < 0) return
    slot.splice(index, 1)
    if (slot.length === 0) this.#slots.delete(this.#slotOf(task))
    this.#classify(this.#slotOf(task))
  }

  #slotOf(task: Task): SlotKey {
    return this.isReplicatedJob ? task.slot : task.slot || task.nodeId
  }

  #count(task: Task, by: 1 | -1): void {
    this.counts.add(task, by)
    if (!isRunning(task)) return
    const count = (this.runningByNode.get(task.nodeId) ?? 0) + by
    if (count > 0) this.runningByNode.set(task.nodeId, count)
    else this.runningByNode.delete(task.nodeId)
  }

  #classify(key: SlotKey): void {
    const slot = this.#slots.get(key) ?? []
    const isUnhealthy = slot.length > 0 && !isHealthy(slot.at(-1)!)
    if (isUnhealthy) this.#unhealthy.add(key)
    else this.#unhealthy.delete(key)
    this.#changed.delete(key)
    if (isUnhealthy || slot.length > 1) this.#changed.add(key)
    if (this.#changed.size > BATCH_TASKS) this.#changed.delete(this.#changed.values().next().value!)
  }
}
