import { type Node, NodeState, type Task, TaskReadiness, TaskState, VerificationState } from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { createdMs, isUnready, isWanted } from '../objects/index.js'

/**
 * The state of a task's endpoints, as sent to the nodes. `ready`: it gets new connections. `notReady`: it only keeps its
 * open ones. `removed`: those are reset. `internal`: it gets new connections from other tasks, but none from gateways
 * and published ports.
 */
export type Availability = 'ready' | 'internal' | 'notReady' | 'removed'

type NodeHealth = 'unresponsive' | 'down'

/**
 * `healthy`: serves, on a node that sends heartbeats. `suspect`: serves, on a node that does not, or will again after a
 * backup. `lost`: was running when its node went down, and is being replaced. `firstStart`: see `isInFirstStart`; also a task
 * whose pages have yet to be verified, since those may call back into its service.
 */
type Condition = 'healthy' | 'suspect' | 'lost' | 'firstStart' | 'notReady' | 'removed'

interface ServiceTasks {
  readonly healthy: Set<string>
  /** Suspect and lost tasks, and those in their first start. They get connections only while no task is healthy. */
  readonly fallback: Set<string>
  /** The healthy tasks that a verified update has created. They get the connections of the tasks that they replace. */
  readonly successors: Map<string, Task>
}

/**
 * Decides which tasks get traffic, from their states and their nodes' heartbeats. Tasks on silent nodes are avoided, but
 * a service is never left empty for that reason: it may be only the managers that cannot reach those nodes.
 */
export class TaskAvailability {
  readonly #tasks = new Map<string, { readonly task: Task; readonly condition: Condition }>()
  readonly #tasksOfNode = new Map<string, Set<string>>()
  readonly #services = new Map<string, ServiceTasks>()
  /** Only nodes that miss heartbeats. */
  readonly #nodes = new Map<string, NodeHealth>()

  /** @param isLoading whether a task's volume is still being loaded from a dump, so that it must not serve */
  constructor(private readonly isLoading: (task: Task) => boolean) {}

  availabilityOf(taskId: string): Availability {
    const entry = this.#tasks.get(taskId)
    if (!entry) return 'removed'
    const { task, condition } = entry
    if (condition === 'healthy') {
      const { successors } = this.#services.get(task.serviceId)!
      return successors.values().some((successor) => replaces(successor, task)) ? 'notReady' : 'ready'
    }
    if (condition === 'notReady' || condition === 'removed') return condition
    if (this.#services.get(task.serviceId)?.healthy.size) return 'notReady'
    return condition === 'firstStart' ? 'internal' : 'ready'
  }

  /** `task`: null if it has ended. Returns the other tasks whose availability may have changed. */
  updateTask(id: string, task: Task | null): Task[] {
    const old = this.#tasks.get(id)
    const serviceId = (task ?? old?.task)?.serviceId
    if (serviceId === undefined) return []
    const service = this.#services.get(serviceId) ?? { healthy: new Set(), fallback: new Set(), successors: new Map() }
    const hadHealthy = service.healthy.size > 0
    service.healthy.delete(id)
    service.fallback.delete(id)
    const earlierState = service.successors.get(id)?.verification?.state
    service.successors.delete(id)
    if (old) this.#remove(old.task)
    if (task) {
      // A removed task must not return when its replacement restarts, or when its node does.
      const condition = old?.condition === 'removed' ? 'removed' : this.#conditionOf(task)
      this.#add(task, condition === 'lost' && service.healthy.size > 0 ? 'removed' : condition, service)
    }
    const hasHealthy = service.healthy.size > 0
    const others = hasHealthy === hadHealthy ? [] : [...service.fallback].map((other) => this.#tasks.get(other)!)
    for (const other of hasHealthy ? others : [])
      if (other.condition === 'lost') {
        service.fallback.delete(other.task.id)
        this.#add(other.task, 'removed', service)
      }
    if (hasHealthy || service.fallback.size > 0) this.#services.set(serviceId, service)
    else this.#services.delete(serviceId)
    const isSwitch = earlierState !== service.successors.get(id)?.verification?.state
    const switched = isSwitch
      ? [...service.healthy].flatMap((other) => (other === id ? [] : this.#tasks.get(other)!))
      : []
    return [...others, ...switched].map((other) => other.task)
  }

  /** Returns the tasks whose availability may have changed. */
  updateNode(node: Node, isRemoved: boolean): Task[] {
    const health = isRemoved ? undefined : healthOf(node)
    if (health === this.#nodes.get(node.id)) return []
    if (health) this.#nodes.set(node.id, health)
    else this.#nodes.delete(node.id)
    // The orchestrator ends the tasks of a removed node next.
    if (isRemoved) return []
    const tasks = [...(this.#tasksOfNode.get(node.id) ?? [])].map((id) => this.#tasks.get(id)!.task)
    return [...tasks, ...tasks.flatMap((task) => this.updateTask(task.id, task))]
  }

  #conditionOf(task: Task): Condition {
    const condition = conditionOf(task, this.#nodes.get(task.nodeId))
    if (!this.isLoading(task)) return condition
    return condition === 'lost' || condition === 'removed' ? 'removed' : 'notReady'
  }

  #add(task: Task, condition: Condition, service: ServiceTasks): void {
    this.#tasks.set(task.id, { task, condition })
    this.#tasksOfNode.getOrInsertComputed(task.nodeId, () => new Set<string>()).add(task.id)
    if (condition === 'healthy' && task.verification) service.successors.set(task.id, task)
    if (condition === 'healthy') service.healthy.add(task.id)
    else if (condition !== 'notReady' && condition !== 'removed') service.fallback.add(task.id)
  }

  #remove({ id, nodeId }: Task): void {
    this.#tasks.delete(id)
    const ofNode = this.#tasksOfNode.get(nodeId)
    if (ofNode?.delete(id) && ofNode.size === 0) this.#tasksOfNode.delete(nodeId)
  }
}

/** Whether a verified task gets new connections in place of an earlier one. On trial, it gets those of its whole service. */
const replaces = (successor: Task, task: Task): boolean =>
  createdMs(task) < createdMs(successor) &&
  (successor.verification!.state === VerificationState.VERIFICATION_TRIAL ||
    (task.slot || task.nodeId) === (successor.slot || successor.nodeId))

const healthOf = ({ status }: Node): NodeHealth | undefined =>
  status?.state === NodeState.NODE_DOWN ? 'down' : status?.unresponsive ? 'unresponsive' : undefined

/**
 * Whether the container of a project's task runs, and has never been healthy with its data. Another service may have to
 * connect to it for that, such as one that initiates a replica set.
 */
const isInFirstStart = (task: Task): boolean =>
  task.status?.state === TaskState.TASK_STARTING &&
  isWanted(task) &&
  isOfProject(task.spec) &&
  Boolean(task.status.container?.containerId) &&
  task.status.blockingContainerId === '' &&
  !task.startupProbe?.wasHealthy

function conditionOf(task: Task, node: NodeHealth | undefined): Condition {
  // A standalone container has no replica that could serve in its place.
  if (task.spec?.attachment) return isWanted(task) ? 'healthy' : 'notReady'
  const isRunning = task.status?.state === TaskState.TASK_RUNNING
  const isSuspended = task.status?.readiness === TaskReadiness.READINESS_SUSPENDED
  const verification = isWanted(task) ? task.verification?.state : undefined
  if (verification === VerificationState.VERIFICATION_FAILED) return 'notReady'
  if (!node && isInFirstStart(task)) return 'firstStart'
  if (verification === VerificationState.VERIFICATION_PENDING)
    return isRunning && !isUnready(task) && !node ? 'firstStart' : 'notReady'
  if (isWanted(task)) return !isRunning || isUnready(task) ? 'notReady' : node || isSuspended ? 'suspect' : 'healthy'
  if (node !== 'down') return 'notReady'
  return isRunning && task.desiredState === TaskState.TASK_SHUTDOWN ? 'lost' : 'removed'
}
