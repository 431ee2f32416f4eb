import type { Task } from '#proto'

/**
 * The most tasks of one group in a pass, and about the most of all small groups together. A batch is staged in one
 * step, and applied in one step on each manager, so it has to stay short on a host whose CPU is overcommitted.
 */
export const BATCH_TASKS = 100
/** A group with at most this many tasks is small. */
const SMALL_GROUP_TASKS = 50

interface Group {
  readonly untried: Map<string, Task>
  /** Tasks whose last attempt failed, in the order of their first one. */
  readonly waiting: Map<string, Task>
  /** The waiting tasks that the present retry has not reached; null if there is no retry. */
  retry: Iterator<Task> | null
  /** Whether another retry was requested during the present one. */
  isRetryRepeated: boolean
}

/** Tasks of one group for one attempt. They count as waiting until they are deleted from the queue. */
export interface TaskBatch {
  readonly tasks: readonly Task[]
  /** Reports that the group's other waiting tasks would fail as these did. They are not tried until the next retry. */
  endRetry(): void
}

/**
 * The tasks that need addresses or a node, in groups of tasks with the same needs. Groups get their batches in
 * round-robin order, and small groups have a queue of their own. So a small service does not wait for a large one, and
 * the cost of a retry does not grow with the number of tasks that cannot succeed.
 */
export class TaskQueue {
  readonly #groups = new Map<string, Group>()
  readonly #dueSmall = new Set<string>()
  readonly #dueLarge = new Set<string>()
  readonly #withWaiting = new Set<string>()

  constructor(private readonly groupOf: (task: Task) => string) {}

  /** Whether there is a task to try. */
  get isDue(): boolean {
    return this.#dueSmall.size + this.#dueLarge.size > 0
  }

  get hasWaiting(): boolean {
    return this.#withWaiting.size > 0
  }

  /** Adds the task, or replaces its earlier version. Returns whether it is new. */
  set(task: Task): boolean {
    const key = this.groupOf(task)
    let group = this.#groups.get(key)
    if (group === undefined) {
      group = { untried: new Map(), waiting: new Map(), retry: null, isRetryRepeated: false }
      this.#groups.set(key, group)
    }
    const isWaiting = group.waiting.has(task.id)
    const isNew = !isWaiting && !group.untried.has(task.id)
    ;(isWaiting ? group.waiting : group.untried).set(task.id, task)
    if (!isNew) return false
    // Older tasks go first, if they leave room in the batch.
    if (group.waiting.size > 0 && group.waiting.size < BATCH_TASKS) group.retry ??= group.waiting.values()
    this.#enqueue(key, group)
    return true
  }

  delete(task: Task): void {
    if (this.#groups.size === 0) return
    const key = this.groupOf(task)
    const group = this.#groups.get(key)
    if (group === undefined || !(group.untried.delete(task.id) || group.waiting.delete(task.id))) return
    if (group.waiting.size === 0) {
      this.#withWaiting.delete(key)
      group.retry = null
      group.isRetryRepeated = false
    }
    if (group.untried.size + group.waiting.size > 0) return
    this.#groups.delete(key)
    this.#dueSmall.delete(key)
    this.#dueLarge.delete(key)
  }

  /** Makes the waiting tasks due again. */
  retry(): void {
    for (const key of this.#withWaiting) {
      const group = this.#groups.get(key)!
      if (group.retry === null) group.retry = group.waiting.values()
      else group.isRetryRepeated = true
      this.#enqueue(key, group)
    }
  }

  /** The batches of one pass: some small groups, at least one, and then a part of one large group. */
  *batches(isTimeUp: () => boolean = () => false): Generator<TaskBatch> {
    let count = 0
    for (const key of this.#dueSmall) {
      count += yield* this.#batchOf(key)
      if (count >= BATCH_TASKS || isTimeUp()) break
    }
    const [large] = this.#dueLarge
    if (large !== undefined) yield* this.#batchOf(large)
  }

  *#batchOf(key: string): Generator<TaskBatch, number> {
    this.#dueSmall.delete(key)
    this.#dueLarge.delete(key)
    const group = this.#groups.get(key)!
    const tasks: Task[] = []
    while (group.retry !== null && tasks.length < BATCH_TASKS) {
      const next = group.retry.next()
      if (next.done) group.retry = null
      else tasks.push(next.value)
    }
    for (const task of group.untried.values()) {
      if (tasks.length >= BATCH_TASKS) break
      group.untried.delete(task.id)
      group.waiting.set(task.id, task)
      this.#withWaiting.add(key)
      tasks.push(task)
    }
    const endRetry = (): void => {
      group.retry = null
      group.isRetryRepeated = false
    }
    if (tasks.length > 0) yield { tasks, endRetry }
    if (group.retry === null && group.isRetryRepeated) {
      group.retry = group.waiting.values()
      group.isRetryRepeated = false
    }
    if (group.retry !== null || group.untried.size > 0) this.#enqueue(key, group)
    return tasks.length
  }

  #enqueue(key: string, group: Group): void {
    const isSmall = group.untried.size + group.waiting.size <= SMALL_GROUP_TASKS
    ;(isSmall ? this.#dueLarge : this.#dueSmall).delete(key)
    ;(isSmall ? this.#dueSmall : this.#dueLarge).add(key)
  }
}
