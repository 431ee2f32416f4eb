import type { Task, Timestamp } from '#proto'
import type { Clock } from '../../common/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { createdMs, statusMs } from '../objects/task.js'
import { clusterMs, millis, timestamp } from '../objects/time.js'

/**
 * The cluster time on one manager (docs/internals/cluster-time.md). The leader advances it by its monotonic clock, and
 * writes it into each proposal. The other managers continue from the last one that they have applied.
 */
export class ClusterClock {
  /** The time of the last applied proposal; 0 if an older version has written it. */
  storedMs = 0
  /** The cluster time minus the monotonic time. While it is unknown, the wall time is used. */
  #originMs: number | null = null

  constructor(private readonly clock: Clock) {}

  now(): Timestamp {
    const wallMs = Math.floor(this.clock.now())
    return timestamp(wallMs, this.#originMs === null ? wallMs : Math.round(this.#originMs + this.clock.monotonic()))
  }

  /** Follows an applied proposal or a snapshot. */
  follow(storedMs: number, isLeading: boolean): void {
    this.storedMs = storedMs
    if (isLeading) return
    if (storedMs > 0) this.#set(storedMs)
    else if (this.#originMs !== null) this.#advanceTo(this.clock.now())
  }

  /** Starts a term as the leader. Older versions store wall times, which may be later than the cluster time. */
  lead(view: ReadView): void {
    let latestMs = clusterMs(view.cluster()?.meta?.updatedAt)
    for (const task of view.iterate('task')) latestMs = Math.max(latestMs, createdMs(task), statusMs(task))
    this.#advanceTo(latestMs + 1)
  }

  #advanceTo(ms: number): void {
    this.#set(Math.max(ms, clusterMs(this.now())))
  }

  #set(ms: number): void {
    this.#originMs = ms - this.clock.monotonic()
  }
}

/** Keeps a task that an older leader has written, and so without its offset, in its place within its slot. Pure. */
export function withOrderKept(task: Task, view: ReadView): Task {
  const old = view.get('task', task.id)
  const other = old ?? newestInSlot(task, view)
  if (!task.meta || !other?.meta?.createdAt?.clockOffsetMs) return task
  const ms = old ? createdMs(old) : Math.max(createdMs(task), createdMs(other) + 1)
  return { ...task, meta: { ...task.meta, createdAt: timestamp(millis(task.meta.createdAt), ms) } }
}

const newestInSlot = ({ serviceId, slot, nodeId }: Task, view: ReadView): Task | undefined =>
  slot === 0 && nodeId !== ''
    ? view.tasksOfNode(nodeId).findLast((task) => task.serviceId === serviceId)
    : view.tasksOfSlot(serviceId, slot).at(-1)
