import { type Clock, newObjectId, type Steps, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { WorkLoop, writePlanned } from '../objects/index.js'
import type { Commit, ReadView, Store } from '../objects/store-contract.js'
import { Planner } from './planner.js'

/**
 * A burst of new tasks is gathered until none came for the first of these times, and at most for the second, both in
 * ms. A single task is placed at once.
 */
const BURST_QUIET_MS = 5
const BURST_MAX_MS = 50
/** How long freed resources are gathered, in ms, before tasks that found no node are tried again. */
const RETRY_DEBOUNCE_MS = 50
/** After this time, in ms, a pass takes no further small group. Each one costs time for every node. */
const PASS_MS = 20

export interface SchedulerModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
  /** Makes the ids of volumes and their copies; random ones by default. */
  readonly newId?: () => string
}

/**
 * Gives pending tasks a node. Tasks of one service and version are placed together. The first ones are placed at once,
 * and those that come while their write is in flight are the next batch. Groups that found no node wait until nodes or
 * tasks change. A pass places a limited number of tasks, as `TaskQueue` selects them.
 */
export class Scheduler {
  readonly #modules: SchedulerModules
  readonly #loop: WorkLoop
  readonly #planner: Planner
  #retry: Timer | null = null
  #burst: Timer | null = null
  /** When the present burst is placed at the latest, in ms of the monotonic clock. */
  #burstEndsMs = 0

  constructor(modules: SchedulerModules) {
    this.#modules = modules
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#planner = new Planner({
      view: () => modules.store.view(),
      newId: modules.newId ?? newObjectId,
      onRetry: () => this.#retryUnschedulable(),
    })
  }

  start(): void {
    this.#loop.follow(
      this.#modules.store,
      (view) => this.#rebuild(view),
      (commit) => this.#onCommit(commit),
    )
  }

  async stop(): Promise<void> {
    this.#retry?.cancel()
    this.#retry = null
    this.#burst?.cancel()
    this.#burst = null
    await this.#loop.stop()
  }

  *#rebuild(view: ReadView): Steps {
    yield* this.#planner.load(view)
    if (this.#planner.isDue) this.#loop.kick()
  }

  #onCommit(commit: Commit): void {
    this.#planner.observe(commit)
    if (this.#planner.isDue) this.#schedulePass()
  }

  #schedulePass(): void {
    if (this.#planner.arrived <= 1) {
      this.#loop.kick()
      return
    }
    const { clock } = this.#modules
    const nowMs = clock.monotonic()
    if (this.#burst === null) this.#burstEndsMs = nowMs + BURST_MAX_MS
    this.#burst?.cancel()
    this.#burst = clock.after(Math.min(BURST_QUIET_MS, this.#burstEndsMs - nowMs), () => {
      this.#burst = null
      this.#loop.kick()
    })
  }

  #retryUnschedulable(): void {
    if (this.#retry !== null) return
    this.#retry = this.#modules.clock.after(RETRY_DEBOUNCE_MS, () => {
      this.#retry = null
      this.#planner.retry()
      this.#loop.kick()
    })
  }

  async #pass(): Promise<void> {
    const { store, clock, logger } = this.#modules
    const endMs = clock.monotonic() + PASS_MS
    const writes = this.#planner.plan(store.now(), () => clock.monotonic() >= endMs)
    if (writes.length === 0) {
      if (this.#planner.isDue) this.#loop.continueLater()
      return
    }
    const refused = await writePlanned(store, writes)
    for (const { planned, error } of refused)
      if (error !== null)
        logger.warn('failed to commit task assignment, retrying', { taskId: planned.task.id, error: error.message })
    this.#planner.finish(refused.map(({ planned }) => planned))
    if (refused.length > 0) this.#loop.requeue()
    else if (this.#planner.isDue) this.#loop.kick()
  }
}
