import type { Task } from '#proto'
import { stateOf } from './task.js'

/** Tasks with the same job iteration, desired state and observed state. */
export interface TaskCount {
  /** One of them, which may have changed since. */
  readonly task: Task
  readonly count: number
}

/** States are numbers below this. */
const STATES = 1024

/** Counts the tasks of a service by state, so that reading the counts does not depend on the number of tasks. */
export class TaskCounts implements Iterable<TaskCount> {
  readonly #counts = new Map<number, { readonly task: Task; count: number }>()

  add(task: Task, by: 1 | -1 = 1): void {
    const key = ((task.jobIteration?.index ?? 0) * STATES + task.desiredState) * STATES + stateOf(task)
    const entry = this.#counts.get(key) ?? { task, count: 0 }
    entry.count += by
    if (entry.count === 0) this.#counts.delete(key)
    else this.#counts.set(key, entry)
  }

  [Symbol.iterator](): Iterator<TaskCount> {
    return this.#counts.values()
  }
}
