import type { Node, Task } from '#proto'
import { ErrorLimitCheck, TaskState } from '#proto'
import type { Clock, Rng, Steps, Timer } from '../../common/index.js'
import { isKind, mapInSteps, runAtOnce, runInSlices } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { isOfProject } from '../../common/rules/listening.js'
import { isStartingUp } from '../../common/rules/startup.js'
import {
  changesAvailability,
  clusterMs,
  desiredReplicas,
  equal,
  hasMinAvailable,
  holdsNode,
  isDrained,
  isGlobal,
  isLostNode,
  isStable,
  isUpdating,
  isWaitingForVolume,
  stateOf,
  throwUnavailable,
  WorkLoop,
} from '../objects/index.js'
import type { Commit, ReadView, Store, StoreEvent } from '../objects/store-contract.js'
import { isLeased } from '../volume-model/index.js'
import { BackgroundPlans, type ServicePlan } from './background-plans.js'
import { orphan, reject, unfitTasks } from './constraint-enforcer.js'
import { replaceUnstartedTasks } from './full-disk.js'
import { objectIdFrom } from './new-task.js'
import { planService } from './plan.js'
import { isDeletable, type Unit } from './service-draft.js'
import { newUpdateProgress, type UpdateProgress } from './updater.js'

/** The longest pause between two passes, in ms. */
const THROTTLE_MAX_MS = 50
/** The longest timer, in ms. Timers overflow after 24 days. */
const TIMER_MAX_MS = 3_600_000
/** How many services are planned in one pass. Their writes have to stay small beside the limits of a Raft entry. */
const SERVICES_PER_PASS = 256
/** How many tasks a pass reads, of nodes and of services each. Larger services are planned in the background. */
export const TASKS_PER_PASS = 1000
/** How often a large service is planned while it waits for a dependency, in ms. */
const DEPENDENCY_POLL_MS = 5_000
/** The number of tasks up to which a service is planned in its pass even if that exceeds `TASKS_PER_PASS`. */
const SMALL_SERVICE_TASKS = 10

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
  /**
   * The tasks that each service's last plan waits for, by service id. A service is missing while it is planned or
   * updated, and every task counts then.
   */
  readonly #awaitedTasks = new Map<string, ReadonlySet<string>>()
  /** The services with a task that waits for a service because of `depends_on`, by that service's id. */
  readonly #dependents = new Map<string, Set<string>>()
  /** The services with shoal.min-available. */
  readonly #withMinimum = new Set<string>()
  readonly #timers = new Map<string, Timer>()
  readonly #background: BackgroundPlans
  readonly #abort = new AbortController()
  #throttle: Timer | null = null
  /** The time until which planning pauses, in ms of the monotonic clock. */
  #throttledUntilMs = 0
  #unsubscribe: (() => void) | null = null

  constructor(modules: OrchestratorModules) {
    this.#modules = modules
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#background = new BackgroundPlans({
      ...modules,
      plan: (view, id) => {
        // The steps begin later, and will not see what is committed until then.
        this.#awaitedTasks.delete(id)
        return this.#planService(view, id)
      },
      markDirty: (id) => {
        this.#dirtyServices.add(id)
        this.#loop.kick()
      },
    })
  }

  start(): void {
    const { view, stop } = this.#modules.store.viewAndWatch((commit) => this.#onCommit(commit))
    this.#unsubscribe = stop
    this.#markAllDirty(view)
    this.#loop.kick()
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.()
    this.#abort.abort()
    for (const timer of this.#timers.values()) timer.cancel()
    this.#timers.clear()
    this.#throttle?.cancel()
    this.#throttle = null
    await Promise.all([this.#loop.stop(), this.#background.stop()])
  }

  #markAllDirty(view: ReadView): void {
    for (const service of view.list('service')) this.#dirtyServices.add(service.id)
    for (const node of view.list('node')) this.#dirtyNodes.add(node.id)
    const { signal } = this.#abort
    runInSlices(this.#findUnowned(view), { clock: this.#modules.clock, signal }).then(
      () => this.#loop.kick(),
      (error: unknown) => {
        if (!signal.aborted) throw error
      },
    )
  }

  /** Marks the tasks that no service or node leads to. */
  *#findUnowned(view: ReadView): Steps {
    for (const task of view.iterate('task')) {
      yield
      if (task.serviceId === '') this.#dirtyAttachments.add(task.id)
      else if (view.get('service', task.serviceId) === null) this.#dirtyServices.add(task.serviceId)
      if (task.nodeId !== '' && view.get('node', task.nodeId) === null) this.#dirtyNodes.add(task.nodeId)
    }
  }

  #onCommit(commit: Commit): void {
    if (commit.reset) this.#markAllDirty(this.#modules.store.view())
    for (const event of commit.events) this.#onEvent(event)
    if (this.#withMinimum.size > 0)
      for (const event of commit.events.filter(changesAvailability))
        for (const id of this.#withMinimum)
          if (event.kind !== 'task' || event.object.serviceId === id) this.#dirtyServices.add(id)
    if (this.#dirtyServices.size + this.#dirtyNodes.size + this.#dirtyAttachments.size > 0) this.#schedulePass()
  }

  /**
   * Starts a pass at once. If planning takes long (many services at a time), it pauses, so that no more than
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
        this.#markDirty(event.object.id)
        if (event.action === 'remove') {
          this.#updateProgress.delete(event.object.id)
          this.#timers.get(event.object.id)?.cancel()
          this.#timers.delete(event.object.id)
        }
        break
      case 'task':
        if (
          event.action === 'update' &&
          !concernsPlans(event.old, event.object) &&
          !this.#isAwaitedStable(event.old, event.object)
        )
          break
        if (event.object.serviceId === '') this.#dirtyAttachments.add(event.object.id)
        else this.#markDirty(event.object.serviceId)
        // The global tasks of a drained node wait for its other tasks.
        if (hasLeftNode(event) && isDrained(this.#modules.store.view().get('node', event.object.nodeId)))
          this.#dirtyNodes.add(event.object.nodeId)
        break
      case 'node':
        if (event.action === 'update' && !concernsPlacement(event.old, event.object)) break
        this.#dirtyNodes.add(event.object.id)
        break
      case 'serviceRelease':
        if (event.object.limitCheck !== ErrorLimitCheck.LIMIT_PENDING) this.#dirtyServices.add(event.object.id)
        break
      case 'volume':
        // A drain and an update treat the tasks at a volume's home differently.
        if (event.action !== 'update' && event.object.home !== '') this.#dirtyNodes.add(event.object.home)
        if (event.old && isLeased(event.old) && !isLeased(event.object)) this.#dirtyNodes.add(event.old.home)
        break
      case 'cluster':
        // Stable specifications are recorded once an upgrade is finalized.
        if (
          event.old?.spec?.taskHistoryRetentionLimit !== event.object.spec?.taskHistoryRetentionLimit ||
          (event.old?.maintenance?.unfinalized && !event.object.maintenance?.unfinalized)
        )
          for (const service of this.#modules.store.view().list('service')) this.#dirtyServices.add(service.id)
        break
    }
  }

  /** Marks a service that has changed, and those that wait for it. */
  #markDirty(serviceId: string): void {
    this.#dirtyServices.add(serviceId)
    for (const id of this.#dependents.get(serviceId) ?? []) this.#dirtyServices.add(id)
    this.#dependents.delete(serviceId)
  }

  /** Whether the task has become stable, and a plan waits for that. One that is being made may. */
  #isAwaitedStable(old: Task, task: Task): boolean {
    return isStable(old) !== isStable(task) && (this.#awaitedTasks.get(task.serviceId)?.has(task.id) ?? true)
  }

  async #pass(): Promise<void> {
    const { store, clock, logger } = this.#modules
    const view = store.view()
    const begunMs = clock.monotonic()
    const units: { readonly unit: Unit; readonly again: () => void }[] = []

    if (this.#dirtyNodes.size > 0)
      for (const service of view.list('service'))
        if (isGlobal(service) || service.updateStatus?.blockedReason) this.#dirtyServices.add(service.id)
    let nodeBudget = TASKS_PER_PASS
    for (const id of this.#dirtyNodes) {
      if (nodeBudget <= 0) break
      this.#dirtyNodes.delete(id)
      const tasks = view.tasksOfNode(id)
      nodeBudget -= tasks.length
      const again = (): void => void this.#dirtyNodes.add(id)
      for (const unit of this.#planNode(view, id, tasks)) units.push({ unit, again })
    }

    const attachments = [...this.#dirtyAttachments]
    this.#dirtyAttachments.clear()
    for (const id of attachments) {
      const unit = planAttachment(view.get('task', id))
      if (unit !== null) units.push({ unit, again: () => void this.#dirtyAttachments.add(id) })
    }

    let budget = TASKS_PER_PASS
    let count = 0
    for (const id of this.#dirtyServices) {
      const limit = Math.max(budget, SMALL_SERVICE_TASKS)
      const size = this.#background.has(id) ? Number.POSITIVE_INFINITY : sizeOf(view, id, limit + 1)
      // The service may fit into a later pass, where it shares a Raft entry with others.
      if (size > limit && budget < TASKS_PER_PASS && !this.#background.has(id)) continue
      if (++count > SERVICES_PER_PASS) break
      this.#dirtyServices.delete(id)
      if (size > limit) {
        this.#background.request(id)
        continue
      }
      budget -= size
      const again = (): void => void this.#dirtyServices.add(id)
      for (const unit of runAtOnce(this.#planService(view, id)).units) units.push({ unit, again })
    }
    const plannedMs = clock.monotonic()
    this.#throttledUntilMs = plannedMs + Math.min(THROTTLE_MAX_MS, plannedMs - begunMs)
    if (this.#dirtyServices.size + this.#dirtyNodes.size > 0) this.#loop.continueLater()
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

  *#planService(view: ReadView, id: string): Steps<ServicePlan> {
    const { store, rng } = this.#modules
    this.#timers.get(id)?.cancel()
    this.#timers.delete(id)
    this.#awaitedTasks.delete(id)
    const service = view.get('service', id)
    if (hasMinAvailable(service)) this.#withMinimum.add(id)
    else this.#withMinimum.delete(id)
    if (service === null) {
      this.#updateProgress.delete(id)
      const units = yield* mapInSteps(view.iterateTasksOfService(id), planWithoutService)
      return { units, size: units.length }
    }
    const draft = yield* planService({
      service,
      cluster: view.cluster(),
      view,
      now: store.now(),
      newId: () => objectIdFrom(rng),
      memory: this.#progressOf(id),
    })
    const units = yield* draft.units()
    if (!isUpdating(service)) this.#awaitedTasks.set(id, draft.awaitedTasks)
    for (const awaited of draft.awaitedServices) {
      this.#dependents.getOrInsertComputed(awaited, () => new Set<string>()).add(id)
      // A plan in the background may have missed the change.
      if (this.#background.has(id)) draft.wakeAt(draft.nowMs + DEPENDENCY_POLL_MS)
    }
    if (draft.wakeAtMs !== Number.POSITIVE_INFINITY) this.#setTimer(id, draft.wakeAtMs - clusterMs(store.now()))
    return { units, size: draft.storedCount }
  }

  *#planNode(view: ReadView, id: string, tasks: readonly Task[]): Iterable<Unit> {
    const node = view.get('node', id)
    for (const task of tasks) {
      if (task.serviceId === '') this.#dirtyAttachments.add(task.id)
      else this.#dirtyServices.add(task.serviceId)
    }
    if (node === null) {
      for (const task of tasks) {
        if (task.spec?.attachment != null) yield (tx) => tx.get('task', task.id) && tx.remove('task', task.id)
        else if (holdsNode(task)) yield orphan(task.id)
      }
    } else if (!isLostNode(node)) for (const task of unfitTasks(node, view)) yield reject(task.id)
    if (node !== null) yield* replaceUnstartedTasks(node, tasks)
  }

  #progressOf(serviceId: string): UpdateProgress {
    return this.#updateProgress.getOrInsertComputed(serviceId, () => newUpdateProgress())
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

/** Returns how many tasks the service has or is to have. The tasks that it has are counted up to `limit`. */
function sizeOf(view: ReadView, serviceId: string, limit: number): number {
  const service = view.get('service', serviceId)
  if (service === null) return view.countTasksOfService(serviceId, limit)
  const completions = service.spec?.mode?.replicatedJob?.totalCompletions
  const wanted = isGlobal(service) ? view.list('node').length : (completions ?? desiredReplicas(service))
  return wanted >= limit ? wanted : Math.max(wanted, view.countTasksOfService(serviceId, limit))
}

/** Whether a changed task can change a plan. Most states between "assigned" and "running" cannot. */
function concernsPlans(old: Task, task: Task): boolean {
  if (old.desiredState !== task.desiredState || old.nodeId !== task.nodeId || old.replace !== task.replace) return true
  if (old.status?.readiness !== task.status?.readiness || isStartingUp(old) !== isStartingUp(task)) return true
  if (old.hold?.isDrained !== task.hold?.isDrained || old.verification?.state !== task.verification?.state) return true
  if (isWaitingForVolume(task)) return true
  // A stop-first update or a drain waits until this task is prepared. Its wait for dependencies is timed from then.
  const isAwaited = task.predecessorId !== '' || task.awaitsDependencies
  if (isAwaited && stateOf(old) < TaskState.TASK_READY && stateOf(task) >= TaskState.TASK_READY) return true
  // The task's container has started, which the condition service_started waits for.
  if (isOfProject(task.spec) && old.status?.container?.containerId !== task.status?.container?.containerId) return true
  // An update reports why a new task has no address or node.
  if (stateOf(old) < TaskState.TASK_ASSIGNED && old.status?.err !== task.status?.err) return true
  return stateOf(old) !== stateOf(task) && stateOf(task) >= TaskState.TASK_RUNNING
}

const hasLeftNode = (event: StoreEvent & { kind: 'task' }): boolean =>
  event.action === 'update'
    ? holdsNode(event.old) && !holdsNode(event.object)
    : event.action === 'remove' && holdsNode(event.object)

/**
 * Whether a change of a node matters to plans. They treat the state Unknown as Ready, since each change of the leader
 * makes all nodes Unknown.
 */
function concernsPlacement(old: Node, node: Node): boolean {
  return (
    isLostNode(old) !== isLostNode(node) ||
    old.status?.address !== node.status?.address ||
    old.role !== node.role ||
    !equal(old.spec, node.spec) ||
    !equal(old.description, node.description)
  )
}

/**
 * Plans the removal of a task whose service was deleted while the task was on a lost node. It is deleted when that node
 * comes back and reports.
 */
function planWithoutService({ id }: Task): Unit {
  return (tx) => {
    const task = tx.get('task', id)
    if (task === null || tx.get('service', task.serviceId) !== null) return
    if (isDeletable(task)) tx.remove('task', id)
    else if (task.desiredState < TaskState.TASK_REMOVE)
      tx.update('task', { ...task, desiredState: TaskState.TASK_REMOVE })
  }
}

/**
 * Plans the removal of a standalone container's network attachment. Attachments are never restarted, and are deleted
 * after shutdown.
 */
function planAttachment(task: Task | null): Unit | null {
  if (task === null || task.desiredState < TaskState.TASK_SHUTDOWN || !isDeletable(task)) return null
  return (tx) => {
    const present = tx.get('task', task.id)
    if (present !== null && isDeletable(present)) tx.remove('task', task.id)
  }
}
