import type { Node, Task } from '#proto'
import { NodeAvailability, NodeState, PublishMode } from '#proto'
import { holdsNode, isDaemonRestarting, isWanted, statusMs } from '../objects/index.js'
import type { PlacementPolicies, PlacementPolicy } from './placement-policies.js'
import {
  addResources,
  isEmptyReservation,
  type Reservation,
  type ResourcePool,
  reservationsOf,
  reservedBeyond,
  subtractResources,
  totalsOf,
} from './resources.js'

/** After this many failures of a service's tasks within the window, a node is chosen last. The numbers are Swarm's. */
export const FAILURES_MAX = 5
/** The length of that window, in ms. */
export const FAILURE_WINDOW_MS = 5 * 60_000

/**
 * A `wanted` task counts for spreading and for limits. A `replaced` one runs until its successor is prepared, which may
 * fail: it counts for limits only. A `stopping` one only holds its resources and ports.
 */
type Role = 'wanted' | 'replaced' | 'stopping'

interface TaskUsage {
  readonly serviceId: string
  readonly reservation: Reservation
  readonly hostPorts: readonly string[]
  readonly predecessorId: string
  readonly role: Role
}

/**
 * How many tasks of each service the nodes have. They are grouped by service, so that ranking nodes for one reads one
 * small map.
 */
export class ServiceCounts {
  readonly #byService = new Map<string, Map<NodeInfo, number>>()

  /** @param policies the rules that refer to these counts; null if no labels apply */
  constructor(readonly policies: PlacementPolicies | null = null) {}

  of(serviceId: string): ReadonlyMap<NodeInfo, number> {
    return this.#byService.get(serviceId) ?? NO_COUNTS
  }

  add(serviceId: string, node: NodeInfo, by: 1 | -1): void {
    const counts = this.#byService.getOrInsertComputed(serviceId, () => new Map())
    const count = (counts.get(node) ?? 0) + by
    if (count > 0) counts.set(node, count)
    else counts.delete(node)
    if (counts.size === 0) this.#byService.delete(serviceId)
  }

  forget(node: NodeInfo): void {
    for (const counts of this.#byService.values()) counts.delete(node)
  }
}

const NO_COUNTS: ReadonlyMap<NodeInfo, number> = new Map()

/**
 * One node as the scheduler sees it: what is left of its resources, and which tasks it has. It is kept up to date by
 * single changes.
 */
export class NodeInfo {
  readonly available: ResourcePool
  readonly #held = new Map<string, TaskUsage>()
  readonly #ports = new Map<string, number>()
  /** From a task to how many of its successors are on this node. */
  readonly #successors = new Map<string, number>()
  /** From the tasks with the role `replaced` to their services. */
  readonly #replaced = new Map<string, string>()
  /** From a service's version to the times of failures, in ms of the wall clock, the oldest first. */
  readonly #failures = new Map<string, number[]>()
  #total = 0
  /** Whether the node is up and accepts new tasks. */
  isReady: boolean
  /** The node's place in the list that is being ranked; without meaning afterwards. */
  position = 0

  constructor(
    public node: Node,
    private readonly services: ServiceCounts,
  ) {
    this.available = totalsOf(node)
    this.isReady = isSchedulable(node)
  }

  /** Applies a changed node object: totals are recomputed, and task reservations stay. */
  setNode(node: Node): void {
    this.node = node
    this.isReady = isSchedulable(node)
    this.#recountResources()
  }

  #recountResources(): void {
    const totals = totalsOf(this.node)
    this.available.nanoCpus = totals.nanoCpus
    this.available.memoryBytes = totals.memoryBytes
    this.available.generic.clear()
    for (const [kind, g] of totals.generic) this.available.generic.set(kind, g)
    for (const { reservation, predecessorId } of this.#held.values())
      subtractResources(this.available, reservedBeyond(reservation, this.#held.get(predecessorId)?.reservation))
  }

  get totalTasks(): number {
    return this.#total
  }

  /** How many tasks of the service run here or are to. A task and its successor are one. */
  tasksOfService(serviceId: string): number {
    let count = this.tasksToSpread(serviceId)
    for (const [id, ofService] of this.#replaced) if (ofService === serviceId && !this.#successors.has(id)) count++
    return count
  }

  /** The same without the tasks that an update is about to stop. */
  tasksToSpread(serviceId: string): number {
    return this.services.of(serviceId).get(this) ?? 0
  }

  policyOf(task: Task): PlacementPolicy | null {
    return this.services.policies?.of(task.serviceId) ?? null
  }

  usesPort(port: string): boolean {
    return this.#ports.has(port)
  }

  /** Records the task's current usage, which may be none. Idempotent. Returns whether that freed something. */
  updateTask(task: Task, hasSuccessor = false): boolean {
    if (task.nodeId !== this.node.id || !holdsNode(task)) return this.forget(task.id)
    return this.#record(task, !isWanted(task) ? 'stopping' : hasSuccessor ? 'replaced' : 'wanted')
  }

  /** Keeps the resources and ports of a task that has ended, until it is forgotten. */
  reserve(ended: Task): void {
    this.#record(ended, 'stopping')
  }

  #record(task: Task, role: Role): boolean {
    const before = this.#held.get(task.id)
    if (before?.role === role) return false
    if (before !== undefined) this.#drop(task.id, before)
    const held: TaskUsage = {
      serviceId: task.serviceId,
      reservation: reservationsOf(task),
      hostPorts: hostPortsOf(task),
      predecessorId: task.predecessorId,
      role,
    }
    this.#held.set(task.id, held)
    if (this.#sharesResources(task.id, held)) this.#recountResources()
    else subtractResources(this.available, held.reservation)
    this.#count(task.id, held, 1)
    return before !== undefined && role === 'stopping'
  }

  forget(taskId: string): boolean {
    const held = this.#held.get(taskId)
    if (held === undefined) return false
    this.#drop(taskId, held)
    return true
  }

  recordFailure(task: Task): void {
    const key = failureKey(task)
    const list = this.#failures.get(key) ?? []
    list.push(statusMs(task))
    if (list.length > FAILURES_MAX) list.shift()
    this.#failures.set(key, list)
  }

  /** Whether the task should go to any other suitable node first. */
  isLastResort(task: Task, nowMs: number): boolean {
    return isDaemonRestarting(this.node) || this.isFailing(task, nowMs)
  }

  isFailing(task: Task, nowMs: number): boolean {
    if (this.#failures.size === 0) return false
    const key = failureKey(task)
    const list = this.#failures.get(key)
    if (list === undefined) return false
    while (list.length > 0 && list[0]! < nowMs - FAILURE_WINDOW_MS) list.shift()
    if (list.length === 0) this.#failures.delete(key)
    return list.length >= FAILURES_MAX
  }

  #drop(taskId: string, held: TaskUsage): void {
    this.#held.delete(taskId)
    if (this.#sharesResources(taskId, held)) this.#recountResources()
    else addResources(this.available, held.reservation)
    this.#count(taskId, held, -1)
  }

  #sharesResources(taskId: string, { reservation, predecessorId }: TaskUsage): boolean {
    return !isEmptyReservation(reservation) && (this.#held.has(predecessorId) || this.#successors.has(taskId))
  }

  #count(taskId: string, held: TaskUsage, by: 1 | -1): void {
    for (const port of held.hostPorts) addCount(this.#ports, port, by)
    if (held.predecessorId !== '') addCount(this.#successors, held.predecessorId, by)
    if (held.role === 'replaced' && by > 0) this.#replaced.set(taskId, held.serviceId)
    else this.#replaced.delete(taskId)
    if (held.role !== 'wanted') return
    this.#total += by
    this.services.add(held.serviceId, this, by)
  }
}

function addCount(counts: Map<string, number>, key: string, by: 1 | -1): void {
  const count = (counts.get(key) ?? 0) + by
  if (count > 0) counts.set(key, count)
  else counts.delete(key)
}

const isSchedulable = (node: Node): boolean =>
  node.status?.state === NodeState.NODE_READY && node.spec?.availability === NodeAvailability.ACTIVE

const failureKey = (task: Task): string => `${task.serviceId}/${task.specVersion?.index ?? ''}`

/** Each fixed port that the task binds on its node, as "protocol/port". */
export const hostPortsOf = (task: Task): readonly string[] =>
  (task.endpoint?.spec?.ports ?? [])
    .filter((p) => p.publishMode === PublishMode.HOST && p.publishedPort !== 0)
    .map((p) => `${p.protocol}/${p.publishedPort}`)
