import { type Node, type Task, TaskState, type Timestamp } from '#proto'
import type { Steps } from '../../common/index.js'
import {
  clusterMs,
  equal,
  hasFailedByItself,
  holdsNode,
  isTerminal,
  isUnschedulable,
  isWanted,
  type PlannedWrite,
  SlotReservations,
  stateOf,
  TaskQueue,
  taskConstraints,
  writePendingReason,
} from '../objects/index.js'
import type { Commit, ReadView, StoreEvent, Transaction } from '../objects/store-contract.js'
import { Explanation } from '../placement/filters.js'
import { hostPortsOf, NodeInfo, ServiceCounts } from '../placement/node-info.js'
import { placeGroup } from '../placement/placement.js'
import { PlacementPolicies } from '../placement/placement-policies.js'
import { claimGeneric, fits, isEmptyReservation, reservationsOf } from '../placement/resources.js'
import { mustClosePorts } from '../project-policy/index.js'
import {
  mayEndHold,
  mountsNamedVolume,
  StackAffinity,
  type VolumeAssignment,
  VolumePlacement,
  volumeUses,
  WatcherIndex,
} from '../volume-model/index.js'
import { importedPlacement } from './imported-tasks.js'
import { type Choice, chooseNode, type SchedulingState } from './volume-constraints.js'

export interface PlannerModules {
  readonly view: () => ReadView
  /** Makes the ids of volumes and their copies. */
  readonly newId: () => string
  /** A callback for when tasks that have found no node may find one. */
  readonly onRetry: () => void
}

/** The assignment of a task, or the reason why it stays pending. */
export type TaskWrite = PlannedWrite & { readonly task: Task; readonly nodeId: string }

/** The scheduler's state and decisions, without its timers and writes. A forecast runs it on a copy of the store. */
export class Planner {
  readonly #modules: PlannerModules
  readonly #nodes = new Map<string, NodeInfo>()
  #counts = new ServiceCounts()
  #pending = new TaskQueue(groupOf)
  /** Tasks whose assignment is being written. */
  readonly #inFlight = new Set<string>()
  /** The successor of each task that a stop-first update is about to stop, by that task's id. */
  readonly #successors = new Map<string, string>()
  #reservations = this.#newReservations()
  #watchers: WatcherIndex | null = null
  /** How many tasks became pending since the last plan. */
  arrived = 0

  constructor(modules: PlannerModules) {
    this.#modules = modules
  }

  /** Whether there is a task to try. */
  get isDue(): boolean {
    return this.#pending.isDue
  }

  get nodes(): ReadonlyMap<string, NodeInfo> {
    return this.#nodes
  }

  /** Makes the tasks that have found no node due again. */
  retry(): void {
    this.#pending.retry()
  }

  /** Reads the whole store. The order of `nodes` decides between those of equal rank. */
  *load(view: ReadView, nodes = view.list('node')): Steps {
    this.#nodes.clear()
    this.#counts = new ServiceCounts(new PlacementPolicies(() => this.#modules.view()))
    this.#pending = new TaskQueue(groupOf)
    this.#watchers = new WatcherIndex(view)
    this.#inFlight.clear()
    this.#successors.clear()
    this.#reservations = this.#newReservations()
    for (const node of nodes) this.#nodes.set(node.id, new NodeInfo(node, this.#counts))
    for (const task of view.iterate('task')) {
      yield
      this.#noteTask(task)
      if (isTerminal(task) && needsResources(task) && this.#reservations.restore(task)) this.#reserve(task)
      if (hasFailedByItself(task)) this.#nodes.get(task.nodeId)?.recordFailure(task)
    }
  }

  #newReservations(): SlotReservations {
    return new SlotReservations(() => this.#modules.view(), TaskState.TASK_ASSIGNED)
  }

  #reserve(ended: Task): void {
    this.#nodes.get(ended.nodeId)?.reserve(ended)
    // The task's replacement may be waiting already.
    this.#retryUnschedulable()
  }

  #release({ id, nodeId }: Task): void {
    if (this.#nodes.get(nodeId)?.forget(id)) this.#retryUnschedulable()
  }

  /** Frees what was kept for the task, just before it is placed. It stays kept while its node takes no tasks. */
  #inherit(task: Task): boolean {
    if (!this.#reservations.hasAnyFor(task.serviceId)) return false
    // A waiting task with the same needs can start at once, without the replacement's restart delay.
    const isInterchangeable =
      isUnschedulable(task) && task.nodeId === '' && task.lastNodeId === '' && volumeUses(task).length === 0
    const ofOtherSlots = isInterchangeable
      ? this.#reservations.ofService(task.serviceId).filter((t) => t.specVersion?.index === task.specVersion?.index)
      : []
    const kept = [...this.#reservations.for(task), ...ofOtherSlots].find(this.#isOnReadyNode)
    if (kept === undefined) return false
    for (const ended of this.#reservations.take(kept)) this.#release(ended)
    return true
  }

  readonly #isOnReadyNode = (task: Task): boolean => this.#nodes.get(task.nodeId)?.isReady ?? false

  observe(commit: Commit): void {
    for (const event of commit.events) this.#onEvent(event)
    for (const ended of this.#reservations.expire(commit)) this.#release(ended)
  }

  #onEvent(event: StoreEvent): void {
    this.#watchers?.observe(event)
    if (this.#counts.policies?.observe(event)) this.#retryUnschedulable()
    if (event.kind === 'task') {
      if (event.action === 'remove') {
        this.#pending.delete(event.object)
        this.#noteSuccessor(event.object, false)
        if (!this.#reservations.has(event.object.id)) this.#release(event.object)
        return
      }
      const hasEnded = event.old !== null && holdsNode(event.old) && !holdsNode(event.object)
      if (hasEnded && needsResources(event.object) && this.#reservations.add(event.object)) this.#reserve(event.object)
      this.#noteTask(event.object)
      if (event.old && !equal(taskConstraints(event.old), taskConstraints(event.object))) this.#retryUnschedulable()
      if (event.action === 'update' && hasFailedByItself(event.object) && !hasFailedByItself(event.old))
        this.#nodes.get(event.object.nodeId)?.recordFailure(event.object)
    } else if (event.kind === 'node') this.#noteNode(event.action, event.object)
    else if (event.kind === 'volume' || event.kind === 'cluster') this.#retryUnschedulable()
    else if (mayEndHold(this.#modules.view(), event)) this.#retryUnschedulable()
    else if (event.kind === 'service' && mountsNamedVolume(event.object.spec)) this.#retryUnschedulable()
  }

  #noteNode(action: StoreEvent['action'], node: Node): void {
    const nodeInfo = this.#nodes.get(node.id)
    if (action === 'remove') {
      this.#nodes.delete(node.id)
      if (nodeInfo !== undefined) this.#counts.forget(nodeInfo)
      // Tasks may have waited for its volumes.
      this.#retryUnschedulable()
      return
    }
    if (nodeInfo === undefined) {
      const fresh = new NodeInfo(node, this.#counts)
      this.#nodes.set(node.id, fresh)
      for (const task of this.#modules.view().tasksOfNode(node.id)) this.#updateNode(task)
    } else {
      const before = nodeInfo.node
      nodeInfo.setNode(node)
      if (
        before.status?.state === node.status?.state &&
        before.status?.address === node.status?.address &&
        !(before.status?.unresponsive && !node.status?.unresponsive) &&
        before.role === node.role &&
        equal(before.spec, node.spec) &&
        equal(before.description, node.description)
      )
        return
    }
    this.#retryUnschedulable()
  }

  /** Returns whether the change freed something on the task's node. */
  #updateNode(task: Task): boolean {
    if (this.#reservations.has(task.id)) return false
    return this.#nodes.get(task.nodeId)?.updateTask(task, this.#successors.has(task.id)) ?? false
  }

  #noteSuccessor({ id, predecessorId }: Task, isWaiting: boolean): void {
    if (predecessorId === '' || isWaiting === (this.#successors.get(predecessorId) === id)) return
    if (isWaiting) this.#successors.set(predecessorId, id)
    else this.#successors.delete(predecessorId)
    const predecessor = this.#modules.view().get('task', predecessorId)
    if (predecessor !== null && this.#updateNode(predecessor)) this.#retryUnschedulable()
  }

  #noteTask(task: Task): void {
    this.#noteSuccessor(task, task.desiredState === TaskState.TASK_READY && !isTerminal(task))
    if (this.#updateNode(task)) this.#retryUnschedulable()
    if (this.#inFlight.has(task.id)) return
    // The container of an attachment is on its node already. All that it waits for is its address.
    if (stateOf(task) !== TaskState.TASK_PENDING || !isWanted(task) || task.spec?.attachment != null) {
      this.#pending.delete(task)
      return
    }
    if (this.#pending.set(task)) this.arrived++
  }

  #retryUnschedulable(): void {
    if (this.#pending.hasWaiting) this.#modules.onRetry()
  }

  #state(nowMs: number): SchedulingState & { readonly view: ReadView } {
    const view = this.#modules.view()
    const affinity = this.#watchers?.isEmpty ? undefined : new StackAffinity(view)
    return { view, nodes: this.#nodes, counts: this.#counts, nowMs, affinity }
  }

  /** Places some of the tasks that are due. Call `finish` when the writes have been made. */
  plan(now: Timestamp, isTimeUp?: () => boolean): TaskWrite[] {
    const nowMs = clusterMs(now)
    this.arrived = 0
    const writes: TaskWrite[] = []
    const state = this.#state(nowMs)
    const volumes = new VolumePlacement(state.view)
    const place = (task: Task, node: NodeInfo): void => {
      const assigned = assign(task, node, now)
      const volumeAssignment = volumes.assign(task, node.node, this.#modules.newId)
      node.updateTask(assigned)
      this.#pending.delete(task)
      this.#inFlight.add(task.id)
      writes.push({ task, nodeId: assigned.nodeId, write: writeAssignment(assigned, volumeAssignment) })
    }
    const leavePending = (task: Task, reason: string): void => {
      if (task.status?.err === reason) return
      const write = writePendingReason({ taskId: task.id, state: TaskState.TASK_PENDING, reason })
      writes.push({ task, nodeId: task.nodeId, write })
    }
    for (const batch of this.#pending.batches(isTimeUp)) {
      // Tasks whose volumes restrict them are placed one by one, and first, so that the others spread around them. So are
      // successors, each as if its predecessor had stopped, and replacements for which resources were kept.
      const tasks: Task[] = []
      const chooseImported = importedPlacement(batch.tasks[0], volumes, state)
      for (const task of batch.tasks) {
        const constraint = volumes.constraintOf(task)
        const isSuccessor = this.#successors.get(task.predecessorId) === task.id
        const predecessor = isSuccessor ? state.view.get('task', task.predecessorId) : null
        if (predecessor !== null) this.#nodes.get(predecessor.nodeId)?.forget(predecessor.id)
        const isInSet = state.affinity?.setOf(task.serviceAnnotations?.name ?? '') !== undefined
        const isFree = !this.#inherit(task) && constraint.kind === 'none' && predecessor === null && !isInSet
        const choice = chooseImported?.(task) ?? (isFree ? null : chooseNode(task, constraint, state))
        if (choice === null) tasks.push(task)
        else if (choice.node === null) leavePending(task, 'isRoutine' in constraint ? '' : choice.reason)
        else place(task, choice.node)
        if (predecessor !== null) this.#updateNode(predecessor)
      }
      const { unplaced, reason } = tasks[0]?.nodeId
        ? this.#placePreassigned(tasks, place)
        : placeGroup({ tasks, nodes: this.#nodes.values(), counts: this.#counts, nowMs, place })
      for (const task of unplaced) leavePending(task, reason)
      // A task with a volume may fit at its home, or wait for it, whatever becomes of the others.
      // So may a replacement in a later batch.
      if (
        unplaced.length > 0 &&
        tasks.length === batch.tasks.length &&
        !this.#reservations.ofService(tasks[0]!.serviceId).some(this.#isOnReadyNode)
      )
        batch.endRetry()
    }
    return writes
  }

  /** The task of a refused write, or its node, has changed. It is read again, and tried again if it still needs a node. */
  finish(refused: readonly TaskWrite[]): void {
    this.#inFlight.clear()
    const view = this.#modules.view()
    for (const { task, nodeId } of refused) {
      this.#nodes.get(nodeId)?.forget(task.id)
      const present = view.get('task', task.id)
      this.#pending.delete(task)
      if (present !== null) this.#noteTask(present)
    }
  }

  /** Returns the node that one more task would get, without reserving anything. */
  probe(task: Task, now: Timestamp): Choice {
    const state = this.#state(clusterMs(now))
    return chooseNode(task, new VolumePlacement(state.view).constraintOf(task), state)
  }

  /** Places tasks that were made for one node, which are those of global services and of moves. */
  #placePreassigned(
    tasks: readonly Task[],
    place: (task: Task, node: NodeInfo) => void,
  ): { readonly unplaced: readonly Task[]; readonly reason: string } {
    const unplaced: Task[] = []
    let reason = 'no suitable node'
    for (const task of tasks) {
      const node = this.#nodes.get(task.nodeId)
      const explanation = new Explanation(task)
      const isFit = node !== undefined && explanation.check(task, node) === null
      if (isFit) place(task, node)
      else {
        unplaced.push(task)
        reason = explanation.toString()
      }
    }
    return { unplaced, reason }
  }
}

const needsResources = (task: Task): boolean =>
  !isEmptyReservation(reservationsOf(task)) || hostPortsOf(task).length > 0

const groupOf = (task: Task): string =>
  task.nodeId !== ''
    ? `${task.serviceId}@${task.nodeId}`
    : task.serviceId === ''
      ? task.id
      : `${task.serviceId}/${task.specVersion?.index ?? task.id}`

function assign(task: Task, node: NodeInfo, now: Timestamp): Task {
  const wants = reservationsOf(task)
  return {
    ...task,
    nodeId: node.node.id,
    assignedGenericResources:
      wants.generic.length > 0 && fits(wants, node.available) ? claimGeneric(wants, node.available) : [],
    status: {
      ...task.status!,
      timestamp: now,
      state: TaskState.TASK_ASSIGNED,
      message: 'scheduler assigned task to node',
      err: '',
    },
  }
}

const writeAssignment =
  (assigned: Task, volumes: VolumeAssignment | null) =>
  (tx: Transaction): boolean => {
    const present = tx.get('task', assigned.id)
    if (present === null || stateOf(present) !== TaskState.TASK_PENDING || !isWanted(present)) return false
    if (tx.get('node', assigned.nodeId) === null) return false
    if (volumes !== null && !volumes.write(tx)) return false
    tx.update('task', {
      ...present,
      ...volumes?.fields,
      nodeId: assigned.nodeId,
      assignedGenericResources: assigned.assignedGenericResources,
      status: assigned.status,
      arePortsClosed: mustClosePorts(tx, present),
    })
    return true
  }
