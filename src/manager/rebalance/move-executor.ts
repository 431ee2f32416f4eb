import type { Task } from '#proto'
import type { Clock, Steps, Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { clusterMs, hasUnfinishedMove, throwUnavailable, WorkLoop } from '../objects/index.js'
import type { Commit, ReadView, Store, Transaction } from '../objects/store-contract.js'
import { serviceName } from '../placement/placement-labels.js'
import { PlacementPolicies } from '../placement/placement-policies.js'
import { planMoveStep } from './move-steps.js'

/** The longest timer, in ms. The wall clock may be set while a timer runs. */
const TIMER_MAX_MS = 60_000

export interface RebalanceModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
  readonly newId: () => string
}

/** Carries out the moves that are recorded in tasks, on the leader. Without any, it only looks at each task event. */
export class MoveExecutor {
  readonly #loop: WorkLoop
  /** From a service to its tasks with an unfinished move. */
  readonly #moving = new Map<string, Set<string>>()
  readonly #dirty = new Set<string>()
  readonly #timers = new Map<string, Timer>()
  readonly #nodeChangedMs = new Map<string, number>()
  #policies: PlacementPolicies | null = null

  constructor(private readonly modules: RebalanceModules) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
  }

  start(): void {
    this.#loop.follow(
      this.modules.store,
      (view) => this.#rebuild(view),
      (commit) => this.#onCommit(commit),
    )
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    for (const timer of this.#timers.values()) timer.cancel()
    this.#timers.clear()
  }

  *#rebuild(view: ReadView): Steps {
    this.#moving.clear()
    this.#policies = new PlacementPolicies(() => this.modules.store.view())
    for (const task of view.iterate('task')) {
      if (hasUnfinishedMove(task)) this.#noteTask(task, true)
      yield
    }
    if (this.#dirty.size > 0) this.#loop.kick()
  }

  #onCommit({ events }: Commit): void {
    let concernsAll = false
    for (const event of events) {
      if (event.kind === 'task') {
        const task = event.object
        if (task.move !== null) this.#noteTask(task, event.action !== 'remove' && hasUnfinishedMove(task))
        if (task.createdByMove !== null && this.#moving.has(task.serviceId)) this.#dirty.add(task.serviceId)
      } else if (event.kind === 'service') {
        if (this.#policies?.observe(event)) concernsAll = true
        if (this.#moving.has(event.object.id)) this.#dirty.add(event.object.id)
      } else if (event.kind === 'cluster') concernsAll ||= event.old?.maintenance !== event.object.maintenance
      else if (event.kind === 'node') {
        const { object: node, old } = event
        const isSame =
          old?.status?.state === node.status?.state &&
          old?.status?.unresponsive === node.status?.unresponsive &&
          old?.spec?.availability === node.spec?.availability
        if (event.action === 'remove') this.#nodeChangedMs.delete(node.id)
        else if (isSame) continue
        else this.#nodeChangedMs.set(node.id, clusterMs(this.modules.store.now()))
        concernsAll = true
      }
    }
    if (concernsAll) for (const id of this.#moving.keys()) this.#dirty.add(id)
    if (this.#dirty.size > 0) this.#loop.kick()
  }

  #noteTask({ id, serviceId }: Task, isUnfinished: boolean): void {
    const tasks = this.#moving.get(serviceId) ?? new Set()
    if (isUnfinished) this.#moving.set(serviceId, tasks.add(id))
    else if (!tasks.delete(id)) return
    this.#dirty.add(serviceId)
    if (tasks.size > 0) return
    this.#moving.delete(serviceId)
    for (const other of this.#policies?.of(serviceId)?.requiredBy ?? []) this.#dirty.add(other)
  }

  async #pass(): Promise<void> {
    const { store, logger, newId } = this.modules
    const view = store.view()
    const nowMs = clusterMs(store.now())
    const nodeChangedMs = (id: string): number => this.#nodeChangedMs.get(id) ?? 0
    const writes: { readonly serviceId: string; readonly write: (tx: Transaction) => void }[] = []
    for (const serviceId of this.#dirty) {
      this.#timers.get(serviceId)?.cancel()
      this.#timers.delete(serviceId)
      const service = view.get('service', serviceId)
      const tasks = [...(this.#moving.get(serviceId) ?? [])].flatMap((id) => view.get('task', id) ?? [])
      if (service === null || tasks.length === 0) continue
      const mustWait = this.#policies?.of(serviceId)?.requires.some((id) => this.#moving.has(id)) ?? false
      const step = planMoveStep({ view, service, tasks, mustWait, nodeChangedMs, nowMs, newId })
      for (const write of step.writes) writes.push({ serviceId, write })
      for (const error of step.failures) logger.warn('failed to move a task', { service: serviceName(service), error })
      if (step.wakeAtMs !== Number.POSITIVE_INFINITY) this.#setTimer(serviceId, step.wakeAtMs - nowMs)
    }
    this.#dirty.clear()
    if (writes.length === 0) return
    const results = await store.batch(writes.map(({ write }) => write))
    throwUnavailable(results)
    for (const [i, error] of results.entries()) {
      if (error === null) continue
      logger.warn('failed to commit a step of a move, retrying', { error: error.message })
      this.#dirty.add(writes[i]!.serviceId)
      this.#loop.requeue()
    }
  }

  #setTimer(serviceId: string, delayMs: number): void {
    const timer = this.modules.clock.after(Math.min(Math.max(1, delayMs), TIMER_MAX_MS), () => {
      this.#timers.delete(serviceId)
      this.#dirty.add(serviceId)
      this.#loop.kick()
    })
    this.#timers.set(serviceId, timer)
  }
}
