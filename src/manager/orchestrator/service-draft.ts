import {
  type Cluster,
  type Node,
  NodeAvailability,
  type Service,
  TaskState as State,
  type Task,
  type TaskState,
  type Timestamp,
  UpdateOrder,
  type UpdateState,
  UpdateStatus,
} from '#proto'
import type { Steps } from '../../common/index.js'
import {
  byCreation,
  clusterMs,
  constantHostname,
  hasFullDisk,
  hasMinAvailable,
  holdsNode,
  hostnameOf,
  isDeploying,
  isDirty,
  isDrained,
  isGlobal,
  isHalted,
  isJob,
  isLostNode,
  isMoving,
  isOfEarlierRun,
  isPaused,
  isReady,
  isRunning,
  isTerminal,
  isWanted,
  matchingNodes,
  minAvailable,
  replacementOrder,
  replicaCount,
  rulesFor,
  serviceConstraints,
  stackOf,
  stateOf,
  type UpdateRules,
} from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import { matchesConstraints } from '../placement/index.js'
import {
  databaseUpdates,
  dependenciesOf,
  dependencyWait,
  hasUnavailableDependency,
  initialVerification,
  isToleratedExit,
  verifyingDeployment,
} from '../project-policy/index.js'
import { type ErrorLimitResult, errorLimitResult } from '../releases/index.js'
import {
  fenceConflict,
  hasBindData,
  hasLease,
  inheritedLocation,
  isSharedInUpdate,
  isSoleWriter,
  mountsNamedVolume,
  usesAtHome,
} from '../volume-model/index.js'
import { hasAdvisoryHealthCheck } from './advisory-health.js'
import { withFirstStart } from './first-start.js'
import { holdRequest, tasksToHold } from './held-stops.js'
import { asOfTask, newTask, withRecoveryOf } from './new-task.js'
import { hasDependencies, lastWorkingTask, missingDependencies, needsRetry } from './paused-update.js'
import { PlannedStops } from './planned-stops.js'
import { restartHistory } from './restart-history.js'
import { startupProbeAfter } from './startup-probe.js'

/** What a plan reads. */
export type PlanView = Pick<
  ReadView,
  | 'cluster'
  | 'get'
  | 'list'
  | 'servicesUsingVolumes'
  | 'iterateRemovedServicesOfStack'
  | 'tasksUsingVolumes'
  | 'volumesInGroup'
  | 'byName'
  | 'tasksOfService'
  | 'iterateTasksOfService'
  | 'countTasksOfService'
  | 'tasksOfNode'
>

/** The most empty slots that one plan fills. Its writes cause the next plan, so the others follow. */
export const NEW_SLOTS_PER_PLAN = 10_000

/** How often a database's update checks whether its clients have stopped, in ms. */
const CLIENT_POLL_MS = 250

/** Writes that belong together, as one transaction. */
export type Unit = (tx: Transaction) => void

/**
 * What one service is to become. It begins with the tasks as the store has them, and the planning steps change them one
 * after another. Each step sees what earlier ones decided. Nothing is written here; `units` turns the differences into
 * transactions.
 */
export class ServiceDraft {
  readonly #slots = new Map<string, Task[]>()
  readonly #desired = new Map<string, TaskState>()
  /** Tasks that are stopped because their successors run. */
  readonly #handingOver = new Set<string>()
  readonly #created = new Set<string>()
  readonly #removed = new Set<string>()
  #serviceChange: ((service: Service) => Service) | null = null
  #removeService = false
  #hasExclusiveWriter = false
  /** A running task of the old version, while an update is paused. */
  #oldTask: Task | undefined
  /** A task of a replicated job's earlier run that may still be running. */
  #earlierRunTask: Task | undefined
  /** Whether a node takes new tasks and meets the service's constraints. Set when it is first needed. */
  #hasAvailableNode: boolean | undefined
  /** The tasks that the plan could change for by becoming stable, apart from an update's. */
  readonly awaitedTasks = new Set<string>()
  /** The ids of the services in `depends_on` that a task waits for. */
  readonly awaitedServices = new Set<string>()
  readonly stops: PlannedStops
  /** How many tasks the store has. */
  storedCount = 0
  /** The cluster time of `now`. */
  readonly nowMs: number
  /** The earliest cluster time (ms) at which the plan could change; Infinity if never. */
  wakeAtMs = Number.POSITIVE_INFINITY

  constructor(
    readonly service: Service,
    readonly cluster: Cluster | null,
    readonly now: Timestamp,
    private readonly view: PlanView,
    private readonly newId: () => string,
  ) {
    this.nowMs = clusterMs(now)
    this.stops = new PlannedStops(view, this)
  }

  /** Reads the service's tasks. It has to come before everything else. */
  *load(): Steps {
    const { service } = this
    const mayOverlap = [false, true].some(
      (isRollback) => rulesFor(service, isRollback).order !== UpdateOrder.STOP_FIRST,
    )
    for (const task of this.view.iterateTasksOfService(service.id)) {
      this.storedCount++
      this.#add(this.#keyOf(task), task)
      if (mayOverlap) this.#hasExclusiveWriter ||= this.isExclusiveWriter(task)
      if (isPaused(service) && !this.#oldTask && isRunning(task) && this.isDirty(task)) this.#oldTask = task
      if (service.spec?.mode?.replicatedJob && isOfEarlierRun(task, service) && this.#mayRun(task))
        this.#earlierRunTask = task
      yield
    }
    for (const slot of this.#slots.values()) {
      if (slot.length > 1) slot.sort(byCreation)
      yield
    }
  }

  node(id: string): Node | null {
    return id === '' ? null : this.view.get('node', id)
  }

  /** The tasks by slot number (as text) or, for global modes, by node id. Each slot has its oldest task first. */
  get slots(): ReadonlyMap<string, readonly Task[]> {
    return this.#slots
  }

  slot(key: string): readonly Task[] {
    return this.#slots.get(key) ?? []
  }

  *tasks(): Iterable<Task> {
    for (const slot of this.#slots.values()) yield* slot
  }

  isDirty(task: Task): boolean {
    return isDirty(task, this.service, this.node(task.nodeId)) || needsRetry(task, this.service)
  }

  isHalted(key: string): boolean {
    return isHalted(this.service, key)
  }

  /**
   * The tasks of the slot that are being shut down, and may still run. Each slot of a replicated job also waits for the
   * whole earlier run, since its limit of concurrent tasks would not hold otherwise.
   */
  stopping(key: string): readonly Task[] {
    const own = this.slot(key).filter((t) => !isWanted(t) && this.#mayRun(t))
    return this.#earlierRunTask ? [...own, this.#earlierRunTask] : own
  }

  #mayRun(task: Task): boolean {
    // An address job does not wait for an unresponsive node. It runs again when the task there has ended.
    if (this.service.addressJob?.staleTaskIds.includes(task.id)) return false
    return holdsNode(task) && !isLostNode(this.node(task.nodeId))
  }

  isStopping(key: string): boolean {
    return this.stopping(key).length > 0
  }

  /** Whether the task writes to a volume at its home. */
  writesAtHome(task: Task): boolean {
    return holdsNode(task) && usesAtHome(this.view, task).some((use) => use.isWritable)
  }

  /** Whether no successor may run beside the task: its volume is for one writer, or has a home and is not shared. */
  isExclusiveWriter(task: Task): boolean {
    const { view, service } = this
    if (!holdsNode(task)) return false
    return (
      isSoleWriter(task) ||
      usesAtHome(view, task).some((use) => use.isWritable && !isSharedInUpdate(view, service, task, use))
    )
  }

  /** The rules of the service's update or rollback. Exclusive writers are stopped first. */
  updateRules(isRollback: boolean): UpdateRules {
    const rules = rulesFor(this.service, isRollback)
    if (this.#hasExclusiveWriter) return { ...rules, order: UpdateOrder.STOP_FIRST }
    if (verifyingDeployment(this.view, this.service)?.entry.startsFirst)
      return { ...rules, order: UpdateOrder.START_FIRST }
    return this.#needsAllReplicas() ? { ...rules, order: replacementOrder(this.service) } : rules
  }

  /**
   * Whether the service's minimum requires all of its replicas. Such a service has start-first updates. Its rollbacks
   * and drains would never proceed in another order.
   */
  #needsAllReplicas(): boolean {
    if (!hasMinAvailable(this.service)) return false
    const replicas = replicaCount(this.view, this.service)
    return minAvailable(this.service, replicas) === replicas
  }

  /** The task's node if that takes no new tasks, and a replacement could run on no other; otherwise null. */
  blockingNode(task: Task): Node | null {
    const node = this.node(task.nodeId)
    if (node === null || !(hasFullDisk(node) || node.spec?.availability === NodeAvailability.PAUSE)) return null
    if (isGlobal(this.service)) return node
    const spec = this.service.spec?.task ?? null
    if (usesAtHome(this.view, { ...task, spec }).length > 0) return node
    const isAvailable = (n: Node): boolean =>
      !isLostNode(n) && !hasFullDisk(n) && n.spec?.availability === NodeAvailability.ACTIVE
    this.#hasAvailableNode ??= matchingNodes(this.service, this.view.list('node')).some(isAvailable)
    return !this.#hasAvailableNode && matchesConstraints(serviceConstraints(this.service), node) ? node : null
  }

  /** Whether any node meets the constraints. */
  hasNodeFor(constraints: readonly string[]): boolean {
    return this.view.list('node').some((node) => matchesConstraints(constraints, node))
  }

  /** Returns why the tasks of the rolled back service could not start, or null if they could. */
  rollbackObstacle(rolledBack: Service): string | null {
    const missing = missingDependencies(rolledBack.spec, this.view)
    if (missing.length > 0) return `this has been removed: ${missing.join(', ')}`
    const conflict = fenceConflict(this.view, rolledBack)
    return conflict && `the earlier spec conflicts with ${conflict}`
  }

  /** Returns what the responses of the new tasks mean for the update in progress. */
  errorLimit(): ErrorLimitResult {
    return errorLimitResult(this.view, this.service)
  }

  /** Whether the deploy in progress tolerates the exit of this task. */
  toleratesExit(task: Task): boolean {
    return isToleratedExit(this.view, this.service, task)
  }

  /** Whether the service is a project's, and has a `depends_on`. */
  hasDependencies(): boolean {
    return dependenciesOf(this.view, this.service).length > 0
  }

  hasUnavailableDependency(): boolean {
    return hasUnavailableDependency(this.view, this.service)
  }

  /** Whether the task has to wait for a service in its `depends_on`. The plan is then repeated when that changes. */
  waitsForDependency(task: Task): boolean {
    const wait = dependencyWait(this.view, this.service, task, this.nowMs)
    if (wait === null) return false
    this.awaitedServices.add(wait.service.id)
    this.wakeAt(wait.untilMs)
    return true
  }

  /** Whether the service is a project's database whose old task has to wait for the stop of its clients. */
  waitsForClients(): boolean {
    const stack = stackOf(this.service.spec)
    const deployment = this.view.list('deployment').find((d) => d.stack === stack && isDeploying(d))
    const update = deployment && databaseUpdates(this.view, deployment).find((u) => u.database.id === this.service.id)
    if (!update?.isPrepared || update.oldTasks.length === 0) return false
    this.wakeAt(this.nowMs + CLIENT_POLL_MS)
    return true
  }

  /** Whether the task mounts a volume at its home, so that a successor can only run there. */
  isAtHome(task: Task): boolean {
    return usesAtHome(this.view, task).length > 0
  }

  /** The task that keeps running while this one is prepared; undefined once it is being stopped. */
  predecessorOf(task: Task): Task | undefined {
    if (task.predecessorId === '') return undefined
    return this.slot(this.#keyOf(task)).find((t) => t.id === task.predecessorId && isWanted(t))
  }

  /** Gives an empty slot of a service a task. With stop-first, it waits for an earlier one that is still stopping. */
  fill(key: string): void {
    const mustWait = this.isStopping(key) && this.updateRules(false).order === UpdateOrder.STOP_FIRST
    // A global service's slot is filled again when its node returns.
    const awaitsDependencies = isGlobal(this.service) && this.slot(key).length > 0 && this.hasDependencies()
    const desiredState = mustWait || awaitsDependencies ? State.TASK_READY : State.TASK_RUNNING
    const replaces = isPaused(this.service) ? lastWorkingTask(this.slot(key), (t) => this.isDirty(t)) : undefined
    this.create({ key, desiredState, replaces, awaitsDependencies })
  }

  /** Whether the node has a task of a service or job that is not global, running or still stopping. */
  hasReplicas(nodeId: string): boolean {
    return this.view.tasksOfNode(nodeId).some((task) => {
      const service = holdsNode(task) ? this.view.get('service', task.serviceId) : null
      return service !== null && !isGlobal(service)
    })
  }

  /** The order in which a live task is replaced in its slot; null if it stays. */
  evictionOrder(task: Task): UpdateOrder | null {
    if (isTerminal(task)) return null
    const node = this.node(task.nodeId)
    if (holdsNode(task) && isLostNode(node))
      return node !== null && task.replace === null && hasLease(this.view, task) ? null : UpdateOrder.STOP_FIRST
    if (task.replace !== null) return this.isExclusiveWriter(task) ? UpdateOrder.STOP_FIRST : task.replace
    if (!holdsNode(task)) return null
    const violatesQuota = !isJob(this.service) && !matchesConstraints(this.service.quotaConstraints, node!)
    if (!(isDrained(node) || violatesQuota || this.#violatesConstraints(task, node!))) return null
    const order =
      violatesQuota || this.#needsAllReplicas()
        ? this.updateRules(false).order
        : (node?.spec?.drainOrder ?? UpdateOrder.STOP_FIRST)
    // A global task has no successor. `planGlobal` stops it.
    if (order === UpdateOrder.START_FIRST && this.service.spec?.mode?.global) return null
    // No successor can start before the volume has moved.
    return order === UpdateOrder.START_FIRST && this.isAtHome(task) ? null : order
  }

  /**
   * Whether a running task of a service with a minimum violates its constraints. The constraint enforcer leaves such
   * tasks to the plan.
   */
  #violatesConstraints(task: Task, node: Node): boolean {
    return (
      hasMinAvailable(this.service) &&
      isRunning(task) &&
      ![task.spec, this.service.spec?.task].some((spec) => matchesConstraints(spec?.placement?.constraints ?? [], node))
    )
  }

  /** Whether the service's minimum lets the task leave its node. With `replace`, an operator or a move has decided that. */
  mayEvict(task: Task): boolean {
    const node = this.node(task.nodeId)
    if (node === null || task.replace !== null) return true
    return !this.stops.request(
      task,
      `the ${isDrained(node) ? 'drain of' : 'eviction from'} node ${hostnameOf(node)}`,
      false,
    )
  }

  /** Stops a task whose successor runs. Its node delays the stop, so that the change reaches the other nodes first. */
  handOver(task: Task): void {
    if (this.stops.request(task, 'the replacement')) return
    this.setDesired(task, State.TASK_SHUTDOWN)
    this.#handingOver.add(task.id)
  }

  /** Stops a task beside which another one serves. If it gets requests, load balancers first have time to drop it. */
  retire(task: Task): void {
    if (isRunning(task)) this.handOver(task)
    else this.setDesired(task, State.TASK_SHUTDOWN)
  }

  /** Makes a new task in the slot; it is the latest one there. With a `predecessor`, its desired state has to be READY. */
  create(options: {
    key: string
    desiredState: TaskState
    startAfterMs?: number
    replaces?: Task | undefined
    predecessor?: Task | undefined
    /** The task starts after the services in its `depends_on`. Its desired state has to be READY. */
    awaitsDependencies?: boolean
    /** The end of the task that it replaces uses no restart attempt. */
    keepsAttempts?: boolean
  }): Task {
    const global = isGlobal(this.service)
    const old = this.#oldVersionFor(options.key, options.replaces)
    const service = old ? asOfTask(this.service, old) : this.service
    const bare = newTask({
      id: this.newId(),
      service,
      hostname: constantHostname(this.view, service),
      cluster: this.cluster,
      slot: global ? 0 : Number(options.key),
      nodeId: global ? options.key : '',
      desiredState: options.desiredState,
      now: this.now,
      restarts: options.replaces && (old || !this.isDirty(options.replaces)) ? options.replaces : undefined,
      predecessorId: options.predecessor?.id ?? '',
      awaitsDependencies: options.awaitsDependencies ?? false,
      ...(options.startAfterMs === undefined ? {} : { startAfterMs: options.startAfterMs }),
    })
    const hasLimit = (bare.spec?.restart?.maxAttempts ?? 0) > 0
    const slot = this.slot(options.key).filter((t) => !old || t.specVersion?.index === old.specVersion?.index)
    const uncounted = options.keepsAttempts ? options.replaces : undefined
    const limited = hasLimit ? { ...bare, restartHistory: restartHistory(bare, slot, uncounted) } : bare
    const followsData = !global && (mountsNamedVolume(service.spec) || hasBindData(service.spec?.task))
    const previous = options.predecessor ?? options.replaces ?? slot.at(-1)
    const located = followsData ? { ...limited, ...inheritedLocation(previous) } : limited
    // A new replica is compared with the first one.
    const compared = previous ?? this.#slots.values().next().value?.at(-1)
    const probe = startupProbeAfter(this.view, service, compared)
    const startupProbe = withFirstStart(this.view, { service, previous: compared, probe })
    const verification = old || !startupProbe ? null : initialVerification(this.view, service)
    const probed = startupProbe ? { ...located, startupProbe, verification } : located
    const isAdvisory = hasAdvisoryHealthCheck(this.view, service)
    const task = withRecoveryOf(previous, isAdvisory ? { ...probed, hasAdvisoryHealthCheck: true } : probed)
    this.#created.add(task.id)
    this.#add(options.key, task)
    return task
  }

  /** The task whose specification a new task takes while an update is paused; null for the service's own. */
  #oldVersionFor(key: string, replaces: Task | undefined): Task | null {
    const old = replaces ?? this.#oldTask
    if (!old || !isPaused(this.service) || !this.isDirty(old) || !hasDependencies(old, this.view)) return null
    const node = isGlobal(this.service) ? this.node(key) : null
    return node === null || matchesConstraints(old.spec?.placement?.constraints ?? [], node) ? old : null
  }

  /** Raises the desired state. A lower one is ignored. */
  setDesired(task: Task, desiredState: TaskState): void {
    const key = this.#keyOf(task)
    const slot = this.#slots.get(key)
    const index = slot?.findIndex((t) => t.id === task.id) ?? -1
    if (!slot || index < 0 || slot[index]!.desiredState >= desiredState) return
    const { meta } = slot[index]!
    slot[index] = { ...slot[index]!, desiredState, meta: meta && { ...meta, updatedAt: this.now } }
    this.#desired.set(task.id, desiredState)
    if (desiredState >= State.TASK_SHUTDOWN) this.stops.noteStopped(task)
  }

  remove(task: Task): void {
    const key = this.#keyOf(task)
    const rest = this.slot(key).filter((t) => t.id !== task.id)
    if (rest.length === 0) this.#slots.delete(key)
    else this.#slots.set(key, rest)
    this.#removed.add(task.id)
  }

  setUpdateStatus(state: UpdateState, message: string, options: { started?: boolean; completed?: boolean } = {}): void {
    const { now } = this
    this.changeService((service) => ({
      ...service,
      updateStatus: UpdateStatus.create({
        state,
        message,
        startedAt: options.started ? now : (service.updateStatus?.startedAt ?? null),
        completedAt: options.completed ? now : null,
        isRetry: service.updateStatus?.state === state && service.updateStatus.isRetry,
      }),
    }))
  }

  changeService(change: (service: Service) => Service): void {
    const earlier = this.#serviceChange
    this.#serviceChange = earlier ? (service) => change(earlier(service)) : change
  }

  removeService(): void {
    this.#removeService = true
  }

  wakeAt(ms: number): void {
    if (ms > this.nowMs && ms < this.wakeAtMs) this.wakeAtMs = ms
  }

  /**
   * Returns the plan's transactions. Each slot gets one, so that the end of a task and its replacement are written
   * together, and the service's own comes last.
   */
  *units(): Steps<Unit[]> {
    const units: Unit[] = []
    const { service } = this
    const planned = service.specVersion?.index
    const { now } = this
    const guard = (tx: Transaction): boolean => {
      const present = tx.get('service', service.id)
      return (
        present !== null && present.specVersion?.index === planned && present.pendingDelete === service.pendingDelete
      )
    }
    const toHold = yield* tasksToHold(this.view, this, this.#desired)
    for (const slot of this.#slots.values()) {
      yield
      for (const task of slot) {
        const record = this.stops.recordOf(task)
        if (record) units.push(record)
        const request = holdRequest(task, toHold.has(task.id))
        if (request) units.push(request)
      }
      // The slot stays as it is, and is planned again when the gateways are ready.
      if (slot.some((task) => toHold.has(task.id) && !task.hold?.isDrained)) continue
      const created = slot.filter((t) => this.#created.has(t.id))
      const changed = slot.filter((t) => !this.#created.has(t.id) && this.#desired.has(t.id))
      if (created.length + changed.length === 0) continue
      const known = new Set(slot.map((t) => t.id))
      const number = slot[0]!.slot
      units.push((tx) => {
        if (!guard(tx) || !this.stops.areStillAllowed(tx, changed)) return
        // A write whose outcome was unknown may have been applied since the plan was made.
        const isOccupied = (t: Task): boolean => isWanted(t) && !known.has(t.id) && !this.#removed.has(t.id)
        if (created.length > 0 && !isGlobal(service) && tx.tasksOfSlot(service.id, number).some(isOccupied)) return
        for (const { id, desiredState } of changed) setDesired(tx, id, desiredState, now, this.#handingOver.has(id))
        for (const task of created) tx.create('task', task)
      })
    }
    for (const id of this.#removed) {
      yield
      if (this.#created.has(id)) continue
      units.push((tx) => {
        const task = tx.get('task', id)
        if (task === null) return
        // The task may have been given to a node since. Then it leaves as any other, when the node has stopped it.
        if (isDeletable(task)) tx.remove('task', id)
        else setDesired(tx, id, State.TASK_REMOVE, now)
      })
    }
    const change = this.#serviceChange
    if (change !== null)
      units.push((tx) => {
        const present = tx.get('service', service.id)
        if (present !== null && guard(tx)) {
          const next = change(present)
          tx.update('service', { ...next, meta: next.meta ? { ...next.meta, updatedAt: now } : null })
        }
      })
    if (this.#removeService)
      units.push((tx) => {
        if (tx.get('service', service.id)?.pendingDelete) tx.remove('service', service.id)
      })
    return units
  }

  #add(key: string, task: Task): void {
    this.#slots.getOrInsert(key, []).push(task)
  }

  #keyOf(task: Task): string {
    return isGlobal(this.service) ? task.nodeId : String(task.slot)
  }
}

function setDesired(tx: Transaction, id: string, desiredState: TaskState, now: Timestamp, handsOver = false): void {
  const task = tx.get('task', id)
  if (task === null || task.desiredState >= desiredState) return
  const replace = handsOver ? UpdateOrder.START_FIRST : task.replace
  tx.update('task', { ...task, desiredState, replace, meta: task.meta ? { ...task.meta, updatedAt: now } : null })
}

/**
 * The tasks that occupy a slot: those with desired state running. If there are none, the newest one if its restarts are
 * exhausted: such a slot is not free. Tasks that are being removed do not count.
 */
export function currentTasks(
  slot: readonly Task[],
  usedUp: (task: Task, slot: readonly Task[]) => boolean,
): readonly Task[] {
  const wanted = slot.filter(isWanted)
  if (wanted.length > 0) return wanted
  const newest = slot.findLast((t) => t.desiredState !== State.TASK_REMOVE)
  return newest !== undefined && slot.at(-1) === newest && usedUp(newest, slot) ? [newest] : []
}

/**
 * Stops all but one of several up-to-date tasks in a slot. There can be two if a write with an unknown outcome was
 * applied as well as its retry, or if a start-first drain was cancelled.
 */
export function* planDuplicates(draft: ServiceDraft): Steps {
  for (const slot of draft.slots.values()) {
    yield
    if (slot.length < 2) continue
    const duplicates = slot.filter(
      (t) => isWanted(t) && !isTerminal(t) && !isMoving(t) && !draft.isDirty(t) && draft.evictionOrder(t) === null,
    )
    if (duplicates.length < 2) continue
    const best = duplicates.reduce((a, b) => (progressOf(b) > progressOf(a) ? b : a))
    for (const task of duplicates) if (task !== best) draft.retire(task)
  }
}

/** Ranks a task by how far it has started. Of several tasks in a slot, the one with the highest rank stays. */
export const progressOf = (task: Task): number => (isTerminal(task) ? -1 : stateOf(task) + Number(isReady(task)))

/** Whether the task can be deleted without its node's involvement: it is terminal, or was never assigned. */
export const isDeletable = (task: Task): boolean => isTerminal(task) || stateOf(task) < State.TASK_ASSIGNED
