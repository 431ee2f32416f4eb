import type { Node, Task } from '#proto'
import { NodeState, TaskState } from '#proto'
import type { Clock, Rng, Timer } from '../../common/index.js'
import { isKind } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { equal, holdsNode, isGlobal, isLostNode, stateOf, throwUnavailable, WorkLoop } from '../objects/index.js'
import type { Commit, ReadView, Store, StoreEvent } from '../store/contract.js'
import { orphan, reject, unfitTasks } from './constraint-enforcer.js'
import { objectIdFrom } from './new-task.js'
import { planService } from './plan.js'
import { isDeletable, type Unit } from './service-draft.js'
import { newUpdateProgress, type UpdateProgress } from './updater.js'

/** After this time, in ms, the addresses of tasks on a node that is down are taken back: 24 h, as in Swarm. */
export const ORPHAN_AFTER_MS = 24 * 3600 * 1000
/** Longest pause between two passes, in ms. */
const THROTTLE_MAX_MS = 50
/** The longest timer, in ms. The wall clock may be set while a timer runs, and timers overflow after 24 days. */
const TIMER_MAX_MS = 3_600_000
/** How many services are planned in one pass. Their writes have to stay small beside the limits of a Raft entry. */
const SERVICES_PER_PASS = 256

export interface OrchestratorModules {
  readonly store: Store
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
}

/**
 * The reconciliation loop. It marks the services that a commit affects, plans them from one view, writes the
 * differences, and sets timers for delayed steps. All of its state except the progress of updates can be rebuilt from
 * the store.
 */
export class Orchestrator {
  readonly #modules: OrchestratorModules
  readonly #loop: WorkLoop
  readonly #dirtyServices = new Set<string>()
  readonly #dirtyNodes = new Set<string>()
  /** Changed tasks that belong to no service: the attachments of standalone containers. */
  readonly #dirtyAttachments = new Set<string>()
  readonly #updateProgress = new Map<string, UpdateProgress>()
  readonly #timers = new Map<string, Timer>()
  readonly #orphanTimers = new Map<string, Timer>()
  #throttle: Timer | null = null
  /** Until when planning pauses, in ms of the monotonic clock. */
  #throttledUntilMs = 0
  #unsubscribe: (() => void) | null = null

  constructor(modules: OrchestratorModules) {
    this.#modules = modules
    this.#loop = new WorkLoop(() => this.#pass(), modules)
  }

  start(): void {
    const { view, stop } = this.#modules.store.viewAndWatch((commit) => this.#onCommit(commit))
    this.#unsubscribe = stop
    this.#markAllDirty(view)
    this.#loop.kick()
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.()
    for (const timer of [...this.#timers.values(), ...this.#orphanTimers.values()]) timer.cancel()
    this.#timers.clear()
    this.#orphanTimers.clear()
    this.#throttle?.cancel()
    this.#throttle = null
    await this.#loop.stop()
  }

  #markAllDirty(view: ReadView): void {
    for (const service of view.list('service')) this.#dirtyServices.add(service.id)
    for (const node of view.list('node')) this.#noteNode(node)
    for (const task of view.list('task')) {
      if (task.serviceId === '') this.#dirtyAttachments.add(task.id)
      else if (view.get('service', task.serviceId) === null) this.#dirtyServices.add(task.serviceId)
      if (task.nodeId !== '' && view.get('node', task.nodeId) === null) this.#dirtyNodes.add(task.nodeId)
    }
  }

  #onCommit(commit: Commit): void {
    if (commit.reset) this.#markAllDirty(this.#modules.store.view())
    for (const event of commit.events) this.#onEvent(event)
    if (this.#dirtyServices.size + this.#dirtyNodes.size + this.#dirtyAttachments.size > 0) this.#schedulePass()
  }

  /**
   * Starts a pass at once. If planning takes long (services of many thousand tasks), it pauses, so that no more than
   * half of the time goes into it.
   */
  #schedulePass(): void {
    const { clock } = this.#modules
    const waitMs = this.#throttledUntilMs - clock.monotonic()
    if (waitMs <= 0) this.#loop.kick()
    else
      this.#throttle ??= clock.after(waitMs, () => {
        this.#throttle = null
        this.#loop.kick()
      })
  }

  #onEvent(event: StoreEvent): void {
    switch (event.kind) {
      case 'service':
        this.#dirtyServices.add(event.object.id)
        if (event.action === 'remove') {
          this.#updateProgress.delete(event.object.id)
          this.#timers.get(event.object.id)?.cancel()
          this.#timers.delete(event.object.id)
        }
        break
      case 'task':
        if (event.action === 'update' && !concernsPlans(event.old, event.object)) break
        if (event.object.serviceId === '') this.#dirtyAttachments.add(event.object.id)
        else this.#dirtyServices.add(event.object.serviceId)
        break
      case 'node':
        if (event.action === 'update' && !concernsPlacement(event.old, event.object)) break
        this.#dirtyNodes.add(event.object.id)
        if (event.action === 'remove') this.#cancelDown(event.object.id)
        else this.#noteNode(event.object)
        break
      case 'volume':
        // A drain and an update treat the tasks at a volume's home differently.
        if (event.action !== 'update' && event.object.home !== '') this.#dirtyNodes.add(event.object.home)
        break
      case 'cluster':
        if (event.old?.spec?.taskHistoryRetentionLimit !== event.object.spec?.taskHistoryRetentionLimit)
          for (const service of this.#modules.store.view().list('service')) this.#dirtyServices.add(service.id)
        break
    }
  }

  #noteNode(node: Node): void {
    this.#dirtyNodes.add(node.id)
    if (node.status?.state !== NodeState.NODE_DOWN) this.#cancelDown(node.id)
    else if (!this.#orphanTimers.has(node.id))
      this.#orphanTimers.set(
        node.id,
        this.#modules.clock.after(ORPHAN_AFTER_MS, () => {
          this.#orphanTimers.delete(node.id)
          void this.#orphanTasksOf(node.id)
        }),
      )
  }

  #cancelDown(nodeId: string): void {
    this.#orphanTimers.get(nodeId)?.cancel()
    this.#orphanTimers.delete(nodeId)
  }

  async #orphanTasksOf(nodeId: string): Promise<void> {
    const { store, clock, logger } = this.#modules
    const now = Math.floor(clock.now())
    try {
      await store.batch(
        store
          .view()
          .tasksOfNode(nodeId)
          .filter(holdsNode)
          .map((t) => orphan(t.id, now)),
      )
    } catch (error) {
      // This happens only when leadership is lost. The next leader restarts the timeout.
      logger.warn('failed to orphan the tasks of a down node', { nodeId, error: String(error) })
    }
  }

  async #pass(): Promise<void> {
    const { store, clock, rng, logger } = this.#modules
    const view = store.view()
    const nowMs = Math.floor(clock.now())
    const begunMs = clock.monotonic()
    const units: { readonly unit: Unit; readonly again: () => void }[] = []

    const nodes = [...this.#dirtyNodes]
    this.#dirtyNodes.clear()
    if (nodes.length > 0)
      for (const service of view.list('service')) if (isGlobal(service)) this.#dirtyServices.add(service.id)
    for (const id of nodes) {
      const again = (): void => void this.#dirtyNodes.add(id)
      for (const unit of this.#planNode(view, id, nowMs)) units.push({ unit, again })
    }

    const attachments = [...this.#dirtyAttachments]
    this.#dirtyAttachments.clear()
    for (const id of attachments) {
      const unit = planAttachment(view.get('task', id))
      if (unit !== null) units.push({ unit, again: () => void this.#dirtyAttachments.add(id) })
    }

    const services = [...this.#dirtyServices].slice(0, SERVICES_PER_PASS)
    for (const id of services) {
      this.#dirtyServices.delete(id)
      this.#timers.get(id)?.cancel()
      this.#timers.delete(id)
      const again = (): void => void this.#dirtyServices.add(id)
      const service = view.get('service', id)
      if (service === null) {
        for (const unit of planWithoutService(view.tasksOfService(id))) units.push({ unit, again })
        continue
      }
      const draft = planService({
        service,
        cluster: view.cluster(),
        view,
        nowMs,
        newId: () => objectIdFrom(rng),
        memory: this.#progressOf(id),
      })
      for (const unit of draft.units()) units.push({ unit, again })
      if (draft.wakeAtMs !== Number.POSITIVE_INFINITY) this.#setTimer(id, draft.wakeAtMs - nowMs)
    }
    const plannedMs = clock.monotonic()
    this.#throttledUntilMs = plannedMs + Math.min(THROTTLE_MAX_MS, plannedMs - begunMs)
    if (this.#dirtyServices.size > 0) this.#loop.kick()
    if (units.length === 0) return
    const results = await store.batch(units.map((u) => u.unit))
    let isRefused = false
    results.forEach((error, i) => {
      if (error === null) return
      units[i]!.again()
      isRefused = true
      if (!isKind(error, 'unavailable'))
        logger.warn('failed to commit task changes, retrying', { error: error.message })
    })
    throwUnavailable(results)
    if (isRefused) this.#loop.requeue()
  }

  *#planNode(view: ReadView, id: string, nowMs: number): Iterable<Unit> {
    const node = view.get('node', id)
    const tasks = view.tasksOfNode(id)
    for (const task of tasks) {
      if (task.serviceId === '') this.#dirtyAttachments.add(task.id)
      else this.#dirtyServices.add(task.serviceId)
    }
    if (node === null) {
      for (const task of tasks) {
        if (task.spec?.attachment != null) yield (tx) => tx.get('task', task.id) && tx.remove('task', task.id)
        else if (holdsNode(task)) yield orphan(task.id, nowMs)
      }
    } else if (!isLostNode(node)) for (const task of unfitTasks(node, view)) yield reject(task.id, nowMs)
  }

  #progressOf(serviceId: string): UpdateProgress {
    let memory = this.#updateProgress.get(serviceId)
    if (memory === undefined) {
      memory = newUpdateProgress()
      this.#updateProgress.set(serviceId, memory)
    }
    return memory
  }

  #setTimer(serviceId: string, delayMs: number): void {
    this.#timers.set(
      serviceId,
      this.#modules.clock.after(Math.min(Math.max(1, delayMs), TIMER_MAX_MS), () => {
        this.#timers.delete(serviceId)
        this.#dirtyServices.add(serviceId)
        this.#loop.kick()
      }),
    )
  }
}

/** Whether a changed task can change a plan. The states between "assigned" and "running" cannot. */
function concernsPlans(old: Task, task: Task): boolean {
  if (old.desiredState !== task.desiredState || old.nodeId !== task.nodeId || old.replace !== task.replace) return true
  // A stop-first update may be waiting for this task's addresses.
  if (task.desiredState === TaskState.TASK_READY && stateOf(old) === TaskState.TASK_NEW) return true
  // An update reports why a new task has no address or node.
  if (stateOf(old) < TaskState.TASK_ASSIGNED && old.status?.err !== task.status?.err) return true
  return stateOf(old) !== stateOf(task) && stateOf(task) >= TaskState.TASK_RUNNING
}

function concernsPlacement(old: Node, node: Node): boolean {
  return (
    old.status?.state !== node.status?.state ||
    old.status?.address !== node.status?.address ||
    old.role !== node.role ||
    !equal(old.spec, node.spec) ||
    !equal(old.description, node.description)
  )
}

/**
 * The service was deleted while some of its tasks were on lost nodes. They are deleted when these nodes come back and
 * report.
 */
function* planWithoutService(tasks: readonly Task[]): Iterable<Unit> {
  for (const { id } of tasks)
    yield (tx) => {
      const task = tx.get('task', id)
      if (task === null || tx.get('service', task.serviceId) !== null) return
      if (isDeletable(task)) tx.remove('task', id)
      else if (task.desiredState < TaskState.TASK_REMOVE)
        tx.update('task', { ...task, desiredState: TaskState.TASK_REMOVE })
    }
}

/** Network attachments of standalone containers are never restarted. They are deleted after shutdown. */
function planAttachment(task: Task | null): Unit | null {
  if (task === null || task.desiredState < TaskState.TASK_SHUTDOWN || !isDeletable(task)) return null
  return (tx) => {
    const present = tx.get('task', task.id)
    if (present !== null && isDeletable(present)) tx.remove('task', task.id)
  }
}
