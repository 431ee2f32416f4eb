import { type Task, TaskEndReason, TaskState } from '#proto'
import { endReason, stateOf } from '../objects/index.js'
import { OVERLOAD_MS } from './options.js'

/** Whether a task that was healthy, and so got requests, has now failed its health check. */
export const becameUnhealthy = (old: Task, task: Task): boolean =>
  stateOf(old) === TaskState.TASK_RUNNING && endReason(task) === TaskEndReason.END_UNHEALTHY

/**
 * The CPU usage of one service's tasks that failed their health check above the target. Under such a load no task may
 * live through a whole measurement. Times are in ms of the monotonic clock.
 */
export class OverloadedSlots {
  readonly #slots = new Map<number, { readonly cpus: number; readonly atMs: number }>()

  add(slot: number, cpus: number, nowMs: number): void {
    this.#slots.set(slot, { cpus, atMs: nowMs })
  }

  /** Cores in use, by slot. */
  current(nowMs: number): ReadonlyMap<number, number> {
    for (const [slot, { atMs }] of this.#slots) if (nowMs - atMs > OVERLOAD_MS) this.#slots.delete(slot)
    return new Map([...this.#slots].map(([slot, { cpus }]) => [slot, cpus]))
  }
}
