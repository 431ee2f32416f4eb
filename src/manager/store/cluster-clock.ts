import type { Task, Timestamp } from '#proto'
import type { Clock } from '../../common/index.js'
import { createdMs, statusMs } from '../objects/task.js'
import { clusterMs, millis, timestamp } from '../objects/time.js'
import type { ReadView } from './contract.js'

/**
 * The cluster time on one manager (docs/internals/cluster-time.md). The leader advances it by its monotonic clock, and
 * writes it into each proposal. The other managers continue from the last one that they have applied.
 */
export class ClusterClock {
  /** The time of the last applied proposal; 0 if an older version has written it. */
  storedMs = 0
  /** The cluster time minus the monotonic time. While it is unknown, the wall time is used. */
  #originMs: number | null = null
  #lastTaskCreatedMs = 0

  constructor(private readonly clock: Clock) {}

  now(): Timestamp {
    const wallMs = Math.floor(this.clock.now())
    return timestamp(wallMs, this.#originMs === null ? wallMs : Math.round(this.#originMs + this.clock.monotonic()))
  }

  /** Follows an applied proposal or a snapshot. */
  follow(storedMs: number, view: ReadView, isLeading: boolean): void {
    if (storedMs > 0 !== this.storedMs > 0) this.#lastTaskCreatedMs = latestOf(view, createdMs)
    this.storedMs = storedMs
    if (isLeading) return
    if (storedMs > 0) this.#set(storedMs)
    else if (this.#originMs !== null) this.#advanceTo(this.clock.now())
  }

  /** Starts a term as the leader. Older versions store wall times, which may be later than the cluster time. */
  lead(view: ReadView): void {
    const taskMs = latestOf(view, (task) => Math.max(createdMs(task), statusMs(task)))
    this.#advanceTo(Math.max(taskMs, clusterMs(view.cluster()?.meta?.updatedAt)) + 1)
  }

  /** The creation time to store for a task. It keeps the tasks in order where an older manager has dropped offsets. */
  createdAt(task: Task, old: Task | null): Timestamp | null {
    const given = task.meta?.createdAt ?? null
    if (this.#originMs === null) return given
    let ms = createdMs(old ?? task)
    if (old === null) {
      if (ms < this.#lastTaskCreatedMs) ms = this.#lastTaskCreatedMs + 1
      this.#lastTaskCreatedMs = ms
    }
    return ms === clusterMs(given) ? given : timestamp(millis(given), ms)
  }

  #advanceTo(ms: number): void {
    this.#set(Math.max(ms, clusterMs(this.now())))
  }

  #set(ms: number): void {
    this.#originMs = ms - this.clock.monotonic()
  }
}

function latestOf(view: ReadView, timeOf: (task: Task) => number): number {
  let latestMs = 0
  for (const task of view.iterate('task')) latestMs = Math.max(latestMs, timeOf(task))
  return latestMs
}
