import type { Node, Service, Task } from '#proto'
import { type Clock, forEachInSteps, type Steps, type Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { MONITOR_MAX_MS } from '../../common/rules/service-condition.js'
import {
  clusterMs,
  isCrashLoop,
  isDirty,
  isPaused,
  isReady,
  isResponsive,
  isStable,
  isUpdating,
  monitorMsOf,
  NANOS_PER_MS,
  statusMs,
  throwUnavailable,
  WorkLoop,
} from '../objects/index.js'
import type { ReadView, Store, StoreEvent, Transaction } from '../objects/store-contract.js'

/** How long an agent's report may be overdue, in ms. */
const REPORT_TIMEOUT_MS = 60_000
/** How long a failure's report may take once the store accepts writes, in ms. It is retried sooner than that. */
const REPORT_DELAY_MS = 1000
const WRITES_PER_PASS = 1000

/**
 * Times the monitor period of the tasks for which no agent does, or whose report is overdue.
 * A new leader starts each period again.
 */
export class StabilityTracker {
  readonly #loop: WorkLoop
  /** By task id. */
  readonly #timers = new Map<string, Timer>()
  /** The tasks whose period is over, and whether a report of a failure within it would have been stored by now. */
  readonly #due = new Map<string, boolean>()

  constructor(private readonly modules: { readonly store: Store; readonly clock: Clock; readonly logger: Logger }) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
  }

  start(): void {
    this.#loop.follow(
      this.modules.store,
      (view) => this.#read(view),
      ({ events }) => {
        for (const event of events) this.#onEvent(event)
      },
    )
  }

  stop(): Promise<void> {
    for (const id of this.#timers.keys()) this.#forget(id)
    return this.#loop.stop()
  }

  /** This also follows a failed write. Nodes could not report failures either then, so periods that are over start again. */
  *#read(view: ReadView): Steps {
    for (const id of this.#due.keys()) this.#forget(id)
    yield* forEachInSteps(view.iterate('task'), (task) => this.#track(task))
  }

  #onEvent(event: StoreEvent): void {
    const { store } = this.modules
    if (event.action === 'remove') {
      this.#forget(event.object.id)
    } else if (event.kind === 'task') this.#track(event.object)
    else if (event.kind === 'node') {
      if (isResponsive(event.old) !== isResponsive(event.object))
        for (const task of store.view().tasksOfNode(event.object.id)) this.#track(task)
    } else if (event.kind === 'service' && event.old && monitorMsOf(event.object) < monitorMsOf(event.old))
      for (const task of store.view().iterateTasksOfService(event.object.id)) {
        this.#forget(task.id)
        this.#track(task)
      }
  }

  #track(task: Task): void {
    const { store } = this.modules
    const service = isReady(task) && !isStable(task) ? store.view().get('service', task.serviceId) : null
    const node = service && store.view().get('node', task.nodeId)
    if (!service || !node || !isResponsive(node)) this.#forget(task.id)
    else if (!this.#timers.has(task.id)) {
      const periodMs = Math.min(this.#periodMs(task, service, node), MONITOR_MAX_MS)
      this.#setTimer(task.id, periodMs, periodMs === 0)
    }
  }

  #setTimer(taskId: string, ms: number, isConfirmed: boolean): void {
    const timer = this.modules.clock.after(ms, () => {
      this.#due.set(taskId, isConfirmed)
      this.#loop.kick()
    })
    this.#timers.set(taskId, timer)
  }

  #periodMs(task: Task, service: Service, node: Node): number {
    const serviceMs = monitorMsOf(service)
    if (task.monitor === null) {
      // Most tasks that are found after an upgrade have run for long.
      const ranMs = isUpdating(service) || isPaused(service) ? 0 : clusterMs(this.modules.store.now()) - statusMs(task)
      return ranMs >= serviceMs ? 0 : serviceMs
    }
    const taskMs = task.monitor / NANOS_PER_MS
    // An update that shortens the period does not replace the task. After a crash loop, the period is meant to be longer.
    if (serviceMs < taskMs && !isCrashLoop(task.earlierFailures) && !isDirty(task, service, node)) return serviceMs
    return taskMs + REPORT_TIMEOUT_MS
  }

  #forget(taskId: string): void {
    this.#timers.get(taskId)?.cancel()
    this.#timers.delete(taskId)
    this.#due.delete(taskId)
  }

  async #pass(): Promise<void> {
    const due = [...this.#due].slice(0, WRITES_PER_PASS)
    if (due.length === 0) return
    // At least one task is written, if only unchanged, which shows that the store accepts writes.
    const written = due.filter(([, isConfirmed], i) => isConfirmed || i === 0)
    throwUnavailable(await this.modules.store.batch(written.map((entry) => (tx) => setStable(tx, ...entry))))
    for (const [id, isConfirmed] of due) {
      if (isConfirmed) this.#forget(id)
      else if (this.#due.delete(id)) this.#setTimer(id, REPORT_DELAY_MS, true)
    }
    if (this.#due.size > 0) this.#loop.continueLater()
  }
}

function setStable(tx: Transaction, id: string, value: boolean): void {
  const task = tx.get('task', id)
  if (task && isReady(task) && !isStable(task))
    tx.update('task', { ...task, status: { ...task.status!, isStable: value } })
}
