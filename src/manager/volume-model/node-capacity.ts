// Whether a node has the resources and ports for the tasks of further volumes.
import { type Node, type Service, type Task, TaskState, TaskStatus, type Volume } from '#proto'
import { groupOf } from '../../common/rules/volume-kind.js'
import { isWanted } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { FILTERS, NodeInfo, reservationsOf, ServiceCounts } from '../placement/index.js'
import { changesOf } from '../store/transaction.js'
import { homeName, volumeName, volumeObject } from './lookup.js'
import { type HomeChange, requiredTasks } from './required-tasks.js'
import { sampleTask, volumeUses } from './uses.js'
import { VolumeIndex } from './volume-index.js'

/** The capacities that have been counted in each view, by node and kind of change. */
const capacities = new WeakMap<ReadView, Map<string, NodeCapacity>>()

/** What a node's tasks leave free. It is counted once for a view, and in a transaction it follows the writes. */
export class NodeCapacity {
  readonly #info: NodeInfo
  /** The tasks that need a place on the node but are not assigned to it, by their volume, which is there or moves there. */
  readonly #expected = new Map<string, readonly Task[]>()
  /** How many of the transaction's writes are included. */
  #appliedWrites: number

  /** Returns the node's capacity in the present state of the view. */
  static of(view: ReadView, node: Node, change: HomeChange): NodeCapacity {
    const ofView = capacities.getOrInsertComputed(view, () => new Map<string, NodeCapacity>())
    const key = `${node.id}/${change}`
    const known = ofView.get(key)
    const capacity = known?.node === node && known.#applyWrites() ? known : new NodeCapacity(view, node, change)
    ofView.set(key, capacity)
    return capacity
  }

  private constructor(
    private readonly view: ReadView,
    private readonly node: Node,
    private readonly change: HomeChange,
  ) {
    this.#appliedWrites = changesOf(view).length
    this.#info = new NodeInfo(node, new ServiceCounts())
    for (const task of view.tasksOfNode(node.id)) this.#info.updateTask(task)
    this.#updateExpected(volumesWithTasksElsewhere(view, node))
  }

  /** Returns the first of these tasks that would not fit beside those before it, or null if all fit. Each slot counts once. */
  firstUnfit(tasks: readonly Task[]): { readonly task: Task; readonly reason: string } | null {
    const { view, node } = this
    const info = this.#info
    const added = new Map(tasks.map((task) => [slotId(task), task]))
    // In a conversion, the volumes' tasks may be on the node already. They stop before their replacements start.
    const replaced = tasks
      .flatMap((task) => view.tasksOfSlot(task.serviceId, task.slot))
      .filter(({ nodeId }) => nodeId === node.id)
    const expected = [...this.#expected.values()].flat().filter((task) => !added.has(task.id))
    this.#release(replaced)
    for (const task of expected) info.updateTask(task)
    try {
      for (const task of added.values()) {
        const filter = FILTERS.find((f) => f.name !== 'ready' && !f.fits(task, info))
        if (filter) return { task, reason: filter.compare(task, info) }
        info.updateTask(assignedTo(node, task))
      }
      return null
    } finally {
      this.#release([...expected, ...tasks.map((task) => assignedTo(node, task))])
      for (const task of replaced) info.updateTask(task)
    }
  }

  #release(tasks: readonly Task[]): void {
    const released = tasks.filter((task) => this.#info.forget(task.id))
    // A task may return generic resources that the node does not have, so those are counted again.
    if (released.some((task) => reservationsOf(task).generic.length > 0)) this.#info.setNode(this.node)
  }

  /** Includes the transaction's new writes. Returns false if one of them requires a new count. */
  #applyWrites(): boolean {
    const { view } = this
    const writes = changesOf(view).slice(this.#appliedWrites)
    const volumes = new Set<string>()
    for (const write of writes) {
      if (write.kind === 'task') {
        const task = write.object as Task
        this.#release([task])
        if (write.action !== 'remove') this.#info.updateTask(task)
        for (const name of volumesOfSlot(view, task)) volumes.add(name)
      } else if (write.kind === 'volume' && write.action === 'update') {
        const volume = write.object as Volume
        if (groupOf(volume) !== groupOf(write.old as Volume)) return false
        volumes.add(volumeName(volume))
      } else return false
    }
    this.#appliedWrites += writes.length
    this.#updateExpected(volumes)
    return true
  }

  #updateExpected(volumes: Iterable<string>): void {
    const { view, node } = this
    const index = new VolumeIndex(view)
    const isElsewhere = ({ serviceId, slot }: Task): boolean => {
      const wanted = view.tasksOfSlot(serviceId, slot).filter(isWanted)
      return wanted.length > 0 && wanted.every(({ nodeId }) => nodeId !== node.id)
    }
    for (const name of volumes) {
      this.#expected.delete(name)
      if (nextHome(volumeObject(view, name)) !== node.id) continue
      const tasks = requiredTasks(view, index, name, this.change).filter(isElsewhere)
      if (tasks.length > 0)
        this.#expected.set(
          name,
          tasks.map((task) => assignedTo(node, task)),
        )
    }
  }
}

/**
 * Returns the volumes that are on the node or move there, and have a service with a task that is not assigned to it. Only
 * these can have expected tasks, which take much longer to determine.
 */
function volumesWithTasksElsewhere(view: ReadView, node: Node): string[] {
  const byService = new Map<string, boolean>()
  const hasTaskElsewhere = ({ id }: Service): boolean =>
    byService.getOrInsertComputed(id, () =>
      view.tasksOfService(id).some((task) => isWanted(task) && task.nodeId !== node.id),
    )
  return view
    .list('volume')
    .filter((volume) => nextHome(volume) === node.id)
    .map(volumeName)
    .filter((name) =>
      view.servicesUsingVolumes([name, ...view.volumesInGroup(name).map(volumeName)]).some(hasTaskElsewhere),
    )
}

/** Returns the volumes and groups that the task's slot mounts, with its present or an earlier specification. */
function volumesOfSlot(view: ReadView, task: Task): string[] {
  const service = view.get('service', task.serviceId)
  if (service === null) return []
  const tasks = [task, sampleTask(service, task.slot), ...view.tasksOfSlot(service.id, task.slot)]
  const names = [...new Set(tasks.flatMap(volumeUses).map(({ name }) => name))]
  return [...names, ...names.map((name) => homeName(view, name))]
}

const nextHome = (volume: Volume | null): string | undefined => volume?.move?.target ?? volume?.home

const slotId = ({ serviceId, slot }: Task): string => `slot:${serviceId}.${slot}`

/** Returns a sample task as if it were assigned to the node. Its id is that of its slot. */
export const assignedTo = (node: Node, task: Task): Task => ({
  ...task,
  id: slotId(task),
  nodeId: node.id,
  status: TaskStatus.create({ state: TaskState.TASK_ASSIGNED }),
})
