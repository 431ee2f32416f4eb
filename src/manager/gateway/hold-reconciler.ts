import type { Task } from '#proto'
import { type Clock, forEachInSteps, type Steps, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { clusterMs, throwUnavailable, WorkLoop } from '../objects/index.js'
import { asksForHold } from '../project-policy/index.js'
import type { ReadView, Store, StoreEvent } from '../store/index.js'
import { planHolds } from './hold-plan.js'

/** Carries out `planHolds`. All state is in the store, so a new leader continues each hold. */
export class HoldReconciler {
  readonly #loop: WorkLoop
  /** The running tasks that have asked for a hold, by id. */
  readonly #requests = new Map<string, Task>()
  /** Set while a route is held. */
  #timer: Timer | null = null

  constructor(private readonly modules: { readonly store: Store; readonly clock: Clock; readonly logger: Logger }) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#loop.follow(
      modules.store,
      (view) => this.#read(view),
      ({ events }) => {
        for (const event of events) if (event.kind === 'task') this.#note(event.object, event.action === 'remove')
        if (this.#timer || this.#requests.size > 0 || events.some(isHeldDomain)) this.#loop.kick()
      },
    )
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    this.#timer?.cancel()
  }

  *#read(view: ReadView): Steps {
    this.#requests.clear()
    yield* forEachInSteps(view.iterate('task'), (task) => this.#note(task, false))
    this.#loop.kick()
  }

  #note(task: Task, isRemoved: boolean): void {
    if (asksForHold(task) && !isRemoved) this.#requests.set(task.id, task)
    else this.#requests.delete(task.id)
  }

  async #pass(): Promise<void> {
    const { store, clock, logger } = this.modules
    const nowMs = clusterMs(store.now())
    const { writes, wakeAtMs } = planHolds(store.view(), [...this.#requests.values()], nowMs)
    this.#timer?.cancel()
    this.#timer = Number.isFinite(wakeAtMs) ? clock.after(Math.ceil(wakeAtMs - nowMs), () => this.#loop.kick()) : null
    if (writes.length === 0) return
    const errors = await store.batch(writes)
    throwUnavailable(errors)
    for (const error of errors) if (error) logger.warn('failed to update a hold', { error: error.message })
  }
}

const isHeldDomain = (event: StoreEvent): boolean =>
  event.kind === 'domain' && event.object.routes.some((route) => route.hold)
