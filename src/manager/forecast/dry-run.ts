// Runs the orchestrator, the scheduler and the failovers on a copy of the store in which the nodes are down.
import { NodeState, NodeStatus, ProtectionState, type Task, TaskState, type Volume } from '#proto'
import { filterInSteps, type Rng, type Steps, seededRng } from '../../common/index.js'
import { holdsNode, isGlobal, isWanted, PENDING_STATUS, stateOf } from '../objects/index.js'
import { planRestarts } from '../orchestrator/restart.js'
import { ServiceDraft } from '../orchestrator/service-draft.js'
import { Explanation } from '../placement/filters.js'
import { hostPortsOf, reservationsOf } from '../placement/index.js'
import { isEmptyReservation } from '../placement/resources.js'
import { protectionContext, protectionOf } from '../protection/index.js'
import { Planner } from '../scheduler/index.js'
import { fork, type ReadView, type StoreEvent, type Transaction } from '../store/index.js'
import { listHomed, standbyObstacle, standbyStatus, VolumeIndex } from '../volume-model/index.js'
import { promoteStandby } from '../volumes/index.js'
import { volumesOf } from './baseline.js'
import { type Failure, failoverWaitMs } from './failure.js'

/** How many orders of competing tasks are tried. Each reads all tasks, so a large cluster gets fewer. */
const ORDERS_MIN = 3
const ORDERS_MAX = 32
const TASK_READS_MAX = 3000

/** The possible results of the failure. There are several if the order in which tasks reach the scheduler may matter. */
export function* dryRuns(failure: Failure): Steps<DryRun[]> {
  const runs: DryRun[] = []
  const orders = Math.min(ORDERS_MAX, Math.max(ORDERS_MIN, TASK_READS_MAX / failure.view.requestedTasks()))
  const volumes = yield* protectedVolumes(failure)
  do {
    const run = new DryRun(failure, runs.length)
    yield* run.run(volumes)
    runs.push(run)
  } while (runs.length < orders && (runs.length > 1 || (yield* runs[0]!.mayDependOnOrder())))
  return runs
}

/** The leader's reaction to a failure, with one order of events. */
export class DryRun {
  readonly planner: Planner
  /** By volume id: why the tasks of a protected volume no longer fit on its standby. */
  readonly refusedFailovers = new Map<string, string>()
  /** By task id: how long after the failure it got its node. It may have waited for another service's failover. */
  readonly assignedAfterMs = new Map<string, number>()
  readonly #tx: Transaction
  readonly #rng: Rng
  /** The ids of the new tasks, by service id. */
  readonly #created = new Map<string, string[]>()
  /** By volume id: the new tasks that wait for its lost home. The scheduler would try all of them after each failover. */
  readonly #waiting = new Map<string, Task[]>()
  #lastId = 0
  #elapsedMs: number
  readonly #newId = (): string => `forecast${++this.#lastId}`

  constructor(
    private readonly failure: Failure,
    private readonly order: number,
  ) {
    this.#tx = fork(failure.view, failure.now)
    this.#rng = seededRng(order)
    this.#elapsedMs = failure.detectionMs
    this.planner = new Planner({ view: () => this.#tx, newId: this.#newId, onRetry: () => {} })
  }

  get view(): ReadView {
    return this.#tx
  }

  /** The service's new tasks. Those without a node have the scheduler's reason in their status. */
  replacementsOf(serviceId: string): Task[] {
    return (this.#created.get(serviceId) ?? []).map((id) => this.#tx.get('task', id)!)
  }

  /** Runs the reaction. `failingOver` are the protected volumes on the lost nodes. */
  *run(failingOver: readonly Volume[]): Steps {
    const { failure } = this
    const tx = this.#tx
    for (const node of tx.list('node')) {
      // After an election, a node that responds is ready within seconds.
      const state = failure.lost.has(node.id) ? NodeState.NODE_DOWN : NodeState.NODE_READY
      if (node.status?.state !== state && (failure.lost.has(node.id) || node.description))
        tx.update('node', { ...node, status: NodeStatus.create({ ...node.status, state }) })
    }
    yield* this.planner.load(tx, this.#shuffled(tx.list('node')))
    const waitMs = (volume: Volume): number => failoverWaitMs(failure, volume)
    const volumes = this.#shuffled(failingOver).sort((a, b) => waitMs(a) - waitMs(b))
    // The time until a node is down is only an upper bound.
    const early = volumes.filter((volume) => this.order % 2 === 1 && waitMs(volume) <= failure.detectionMs)
    for (const volume of early) yield* this.#failOver(volume)
    yield* this.#replace([...failure.lost.keys()].flatMap((id) => tx.tasksOfNode(id)))
    for (const volume of volumes) if (!early.includes(volume)) yield* this.#failOver(volume)
    // The tasks that still wait get the scheduler's reason.
    for (const task of [...this.#waiting.values()].flat()) this.#enqueue(task)
    yield* this.#schedule()
  }

  /** False if the tasks take nothing from each other, or if each still fits on more nodes than the others could fill. */
  *mayDependOnOrder(): Steps<boolean> {
    if (this.refusedFailovers.size > 0) return true
    if (this.#created.size < 2) return false
    const nodes = [...this.planner.nodes.values()]
    const tasks = [...this.#created.keys()].flatMap((id) => this.replacementsOf(id))
    if (tasks.some((task) => nodes[0]!.policyOf(task)?.filters.length)) return true
    const competing = tasks.filter((task) => !isEmptyReservation(reservationsOf(task)) || hostPortsOf(task).length > 0)
    for (const task of new Map(competing.map((t) => [t.serviceId, t])).values()) {
      if (volumesOf(this.#tx, task).length > 0) return true
      const explanation = new Explanation(task)
      let missing = competing.length - 1
      for (const node of nodes) {
        if (missing === 0) break
        if (explanation.check(task, node) === null) missing--
        yield
      }
      if (missing > 0) return true
    }
    return false
  }

  *#failOver({ id }: Volume): Steps {
    const tx = this.#tx
    const volume = tx.get('volume', id)!
    const index = new VolumeIndex(tx)
    yield
    const obstacle = standbyObstacle(tx, index, volume)
    if (obstacle) return void this.refusedFailovers.set(id, obstacle)
    this.#elapsedMs = Math.max(this.#elapsedMs, failoverWaitMs(this.failure, volume))
    const users = index.users(volume)
    promoteStandby(tx, volume, { maxLossMs: null, isAutomatic: true, stores: [] })
    yield* this.#replace(users, this.#waiting.get(id))
    this.#waiting.delete(id)
  }

  /** Replaces the tasks, and schedules their replacements and then the `unblocked` ones. */
  *#replace(tasks: readonly Task[], unblocked: readonly Task[] = []): Steps {
    const tx = this.#tx
    const created: Task[] = []
    for (const id of new Set(tasks.filter((task) => isWanted(task) && holdsNode(task)).map((task) => task.serviceId))) {
      const service = tx.get('service', id)
      if (!service || service.pendingDelete || isGlobal(service)) continue
      const ids: string[] = []
      const newId = (): string => {
        ids.push(this.#newId())
        return ids.at(-1)!
      }
      const draft = new ServiceDraft(service, tx.cluster(), tx.now, tx, newId)
      yield* draft.load()
      yield* planRestarts(draft)
      for (const unit of yield* draft.units()) yield unit(tx)
      const own = ids.flatMap((taskId) => tx.get('task', taskId) ?? [])
      this.#created.set(id, [...(this.#created.get(id) ?? []), ...own.map((task) => task.id)])
      for (const task of own) created.push(task)
    }
    for (const task of this.#inOrder(created)) {
      this.#allocate(task)
      const lost = volumesOf(tx, task).find(({ home }) => this.failure.lost.has(home))
      if (lost) this.#waiting.set(lost.id, [...(this.#waiting.get(lost.id) ?? []), task])
      else this.#enqueue(task)
      yield
      yield* this.#schedule()
    }
    for (const task of unblocked) this.#enqueue(task)
    // A task may have waited for a volume, or for the task of another service.
    do this.planner.retry()
    while (yield* this.#schedule())
  }

  /** The scheduler reads only the drivers of a task's networks, so those of its predecessor do. */
  #allocate(task: Task): void {
    const tx = this.#tx
    if (stateOf(task) === TaskState.TASK_NEW) {
      const networks = tx.tasksOfSlot(task.serviceId, task.slot).findLast(holdsNode)?.networks ?? []
      tx.update('task', { ...task, networks, status: { ...task.status!, ...PENDING_STATUS } })
    }
  }

  /** Hands the task to the scheduler, unless the orchestrator has removed it since. */
  #enqueue({ id }: Task): void {
    const task = this.#tx.get('task', id)
    if (task === null) return
    const event: StoreEvent = { action: 'create', kind: 'task', object: task, old: null }
    this.planner.observe({ version: 0, reset: false, events: [event] })
  }

  /** Returns whether a task has got a node. */
  *#schedule(): Steps<boolean> {
    const before = this.assignedAfterMs.size
    while (this.planner.isDue) {
      for (const { task, write } of this.planner.plan(this.#tx.now, () => true)) {
        if (write(this.#tx) && holdsNode(this.#tx.get('task', task.id)!))
          this.assignedAfterMs.set(task.id, this.#elapsedMs)
        yield
      }
      this.planner.finish([])
      // A plan has ranked each node.
      for (const _ of this.planner.nodes.keys()) yield
    }
    return this.assignedAfterMs.size > before
  }

  /** The orchestrator's order, its reverse, the smallest first, and then random ones. */
  #inOrder(tasks: readonly Task[]): readonly Task[] {
    if (this.order === 1) return tasks.toReversed()
    if (this.order !== 2) return this.#shuffled(tasks)
    return tasks.toSorted((first, second) => {
      const [a, b] = [reservationsOf(first), reservationsOf(second)]
      return a.memoryBytes - b.memoryBytes || a.nanoCpus - b.nanoCpus
    })
  }

  #shuffled<T>(items: readonly T[]): T[] {
    if (this.order === 0) return [...items]
    const keyed = items.map((item) => ({ item, key: this.#rng.random() }))
    return keyed.sort((a, b) => a.key - b.key).map(({ item }) => item)
  }
}

/** The volumes on lost nodes whose stored condition promises a failover, and whose standby is left. */
function protectedVolumes(failure: Failure): Steps<Volume[]> {
  const { view, lost } = failure
  const context = protectionContext(failure)
  return filterInSteps(listHomed(view), (volume) => {
    if (!lost.has(volume.home) || !standbyStatus(view, volume)?.hasSnapshot || lost.has(volume.standby!.nodeId))
      return false
    const { state } = protectionOf(context, volume)
    return state === ProtectionState.PROTECTION_PROTECTED || state === ProtectionState.PROTECTION_FAILING_OVER
  })
}
