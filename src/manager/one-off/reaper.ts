import { NodeAvailability, type Service, type Task, TaskState } from '#proto'
import type { Timer } from '../../common/index.js'
import type { LoopModules } from '../feature/index.js'
import {
  clusterMs,
  isLostNode,
  isOneOffService,
  isTerminal,
  oneOffTasks,
  stateOf,
  throwUnavailable,
  WorkLoop,
} from '../objects/index.js'
import type { Commit, ReadView, Transaction } from '../store/index.js'

/** How long a task stays after its end, so that its manager can read the status. */
export const ENDED_MAX_MS = 10_000
/** How long a task that has not been started may stay unchanged. Its manager starts it at once, unless it has died. */
export const UNSTARTED_MAX_MS = 60_000
/** The same while its node pulls the image. */
const PREPARING_MAX_MS = 3_600_000

/** Removes the one-off tasks that have ended, were abandoned, or must stop, and the one-off services that are left over. Only on the leader. */
export class OneOffReaper {
  readonly #loop: WorkLoop
  #timer: Timer | null = null
  /** Whether the last pass has left a one-off service. */
  #hasServices = false

  constructor(private readonly modules: Pick<LoopModules, 'store' | 'clock' | 'logger'>) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    const onCommit = ({ events }: Commit): void => {
      const addsService = events.some((event) => event.kind === 'service' && isOneOffService(event.object?.spec))
      if (addsService || this.#hasServices || oneOffTasks(modules.store.view()).length > 0) this.#loop.kick()
    }
    this.#loop.follow(modules.store, () => this.#loop.kick(), onCommit)
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    this.#timer?.cancel()
  }

  async #pass(): Promise<void> {
    const { store, clock } = this.modules
    const view = store.view()
    const nowMs = clusterMs(store.now())
    const due: ((tx: Transaction) => void)[] = []
    let nextMs = Number.POSITIVE_INFINITY
    for (const task of oneOffTasks(view)) {
      if (task.desiredState === TaskState.TASK_REMOVE) continue
      if (stopReason(view, task) !== null || expiryMs(task) <= nowMs) due.push((tx) => removeOneOff(tx, task.id))
      else nextMs = Math.min(nextMs, expiryMs(task))
    }
    const services = view.list('service').filter(({ spec, pendingDelete }) => isOneOffService(spec) && !pendingDelete)
    this.#hasServices = services.length > 0
    for (const { id, meta } of services.filter((service) => isUnused(view, service))) {
      const endMs = clusterMs(meta!.createdAt!) + UNSTARTED_MAX_MS
      if (endMs <= nowMs) due.push((tx) => removeUnusedService(tx, id))
      else nextMs = Math.min(nextMs, endMs)
    }
    this.#timer?.cancel()
    if (Number.isFinite(nextMs)) this.#timer = clock.after(Math.ceil(nextMs - nowMs), () => this.#loop.kick())
    if (due.length > 0) throwUnavailable(await store.batch(due))
  }
}

/** Whether this is a one-off service without a task. */
const isUnused = (view: ReadView, { id, spec }: Service): boolean =>
  isOneOffService(spec) && !oneOffTasks(view).some(({ oneOff }) => oneOff!.serviceId === id)

function removeUnusedService(tx: Transaction, id: string): void {
  const service = tx.get('service', id)
  if (service && isUnused(tx, service)) tx.update('service', { ...service, pendingDelete: true })
}

/** Returns why a one-off task has to stop although its client is connected, or null. */
export function stopReason(view: ReadView, task: Task): string | null {
  if (isTerminal(task)) return null
  if (view.get('service', task.oneOff!.serviceId)?.pendingDelete ?? true) return 'its service was removed'
  if (task.replace !== null) return "the service's data is being moved or restored"
  if (task.nodeId === '') return null
  const node = view.get('node', task.nodeId)
  if (isLostNode(node)) return 'its node is down'
  return node?.spec?.availability === NodeAvailability.DRAIN ? 'its node is being drained' : null
}

/** Returns when the task is removed, in cluster time. A started task has no limit: its node stops it without a client. */
function expiryMs(task: Task): number {
  const changedMs = clusterMs(task.meta!.updatedAt!)
  if (isTerminal(task)) return changedMs + ENDED_MAX_MS
  if (task.desiredState === TaskState.TASK_RUNNING) return Number.POSITIVE_INFINITY
  return changedMs + (stateOf(task) === TaskState.TASK_PREPARING ? PREPARING_MAX_MS : UNSTARTED_MAX_MS)
}

/** Has the task's node stop it. The orchestrator then deletes it, like any task without a service. */
export function removeOneOff(tx: Transaction, id: string): void {
  const task = tx.get('task', id)
  if (task?.oneOff && task.desiredState !== TaskState.TASK_REMOVE)
    tx.update('task', { ...task, desiredState: TaskState.TASK_REMOVE })
}
