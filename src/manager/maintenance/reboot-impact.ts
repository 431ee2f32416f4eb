import {
  MountType,
  type Node,
  NodeState,
  Reachability,
  type Service,
  type Task,
  UpdateOrder,
  type Volume,
} from '#proto'
import { isGatewayNode, isServing } from '../gateway/gateway-nodes.js'
import {
  desiredReplicas,
  holdsNode,
  isGlobal,
  isJob,
  isLostNode,
  isManager,
  isRunning,
  isWanted,
  minAvailable,
  type StopRefusal,
  stopRefusal,
} from '../objects/index.js'
import { Explanation } from '../placement/filters.js'
import { NodeInfo, ServiceCounts } from '../placement/index.js'
import { PlacementPolicies } from '../placement/placement-policies.js'
import type { ReadView } from '../store/index.js'
import {
  HOME_LABEL,
  hasLocalData,
  isStandbyReady,
  memberNames,
  VolumeIndex,
  volumeName,
  volumeUseOf,
} from '../volume-model/index.js'

/** What the reboot of one node means for the cluster. */
export interface RebootImpact {
  /** What would be unavailable, and why. */
  readonly downtime: readonly string[]
  /** How each task leaves the node, by its id. */
  readonly evictions: ReadonlyMap<string, UpdateOrder>
  /** The volumes that move to their standbys, with their tasks. */
  readonly moves: readonly Volume[]
  /** Whether tasks stay on the node, and stop with it. */
  readonly keepsTasks: boolean
  /** Set while the reboot would take a service below its minimum. */
  readonly refusal: StopRefusal | null
}

/** Predicts the impact of reboots, with the scheduler's filters. Pure. */
export class RebootImpacts {
  readonly #nodes: readonly NodeInfo[]
  readonly #volumes: VolumeIndex

  constructor(private readonly view: ReadView) {
    this.#volumes = new VolumeIndex(view)
    const counts = new ServiceCounts(new PlacementPolicies(() => view))
    this.#nodes = view.list('node').map((node) => {
      const info = new NodeInfo(node, counts)
      for (const task of view.tasksOfNode(node.id)) info.updateTask(task)
      return info
    })
  }

  of(node: Node): RebootImpact {
    const { view } = this
    const stopped = new Set<string>()
    const evictions = new Map<string, UpdateOrder>()
    const moves = view.list('volume').filter((volume) => volume.home === node.id && this.#canMove(volume))
    const moving = new Set(moves.flatMap((volume) => this.#volumes.users(volume).map((task) => task.id)))
    let keepsMembers = false
    const placed: [NodeInfo, Task][] = []
    for (const task of view.tasksOfNode(node.id)) {
      const service = view.get('service', task.serviceId)
      if (!service || isJob(service) || !isWanted(task) || !holdsNode(task)) continue
      const stop = (reason: string): void => void stopped.add(`service ${service.spec?.annotations?.name} (${reason})`)
      const runsElsewhere = (): boolean =>
        view
          .tasksOfService(service.id)
          .some((other) => other.nodeId !== node.id && isRunning(other) && !isLostNode(view.get('node', other.nodeId)))
      if (isGlobal(service)) {
        if (isRunning(task) && !runsElsewhere()) stop('it runs on no other node')
        continue
      }
      if (moving.has(task.id)) continue
      // Also of a task that is starting or restarting: a drain would separate it from its data.
      const data = localDataOf(task)
      if (data !== null) {
        // The other replicas serve meanwhile.
        if (minAvailable(service, desiredReplicas(service))) keepsMembers = true
        else stop(data)
        continue
      }
      if (!isRunning(task)) continue
      const target = this.#findTarget(task)
      if (target) {
        target.updateTask({ ...task, nodeId: target.node.id })
        placed.push([target, task])
      }
      if (target && !isSingleWriter(service, task)) evictions.set(task.id, UpdateOrder.START_FIRST)
      else if (runsElsewhere()) evictions.set(task.id, UpdateOrder.STOP_FIRST)
      else stop(target ? 'it writes to a volume, and its update order is stop-first' : 'no other node can run it')
    }
    for (const [target, task] of placed) target.forget(task.id)
    const interrupted = view.tasksOfNode(node.id).filter((task) => evictions.get(task.id) !== UpdateOrder.START_FIRST)
    return {
      downtime: [...stopped, ...this.#clusterDowntime(node)],
      evictions,
      moves,
      keepsTasks: keepsMembers || stopped.size > 0,
      refusal: stopRefusal(view, interrupted),
    }
  }

  /** Not if one of its tasks would leave other data behind. */
  #canMove(volume: Volume): boolean {
    if (!isStandbyReady(this.view, this.#volumes, volume)) return false
    const users = this.#volumes.tasks(volumeName(volume)).filter(({ isPerNode }) => !isPerNode)
    return users.length > 0 && users.every(({ task }) => localDataOf(task, memberNames(this.view, volume)) === null)
  }

  #findTarget(task: Task): NodeInfo | undefined {
    const unassigned = { ...task, nodeId: '' }
    const explanation = new Explanation(unassigned)
    return this.#nodes.find((info) => info.node.id !== task.nodeId && explanation.check(unassigned, info) === null)
  }

  #clusterDowntime(node: Node): string[] {
    const { view } = this
    const others = view.list('node').filter((other) => other.id !== node.id)
    const downtime: string[] = []
    if (isGatewayNode(view, node) && !others.some((other) => isServing(view, other)))
      downtime.push('all domains (no other gateway serves them)')
    const managers = others.filter(isManager)
    const reachable = managers.filter(
      (other) =>
        other.managerStatus?.reachability === Reachability.REACHABLE && other.status?.state !== NodeState.NODE_DOWN,
    )
    if (isManager(node) && reachable.length * 2 <= managers.length + 1)
      downtime.push('the management of the swarm (the quorum needs this manager)')
    return downtime
  }
}

/** The data that the task would leave behind; null if it has none. */
export function localDataOf(task: Task, movedVolumes?: readonly string[]): string | null {
  for (const mount of task.spec?.container?.mounts ?? []) {
    const { type, source, target } = mount
    const use = movedVolumes ? volumeUseOf(mount, task) : null
    if (use && (movedVolumes?.includes(use.name) || use.labels[HOME_LABEL] === 'none')) continue
    if (!hasLocalData(mount)) continue
    if (type === MountType.BIND) return `it writes to ${source} on this node`
    return source ? `its volume ${source} is on this node` : `it loses the data of its anonymous volume ${target}`
  }
  return null
}

/** Whether the task and its replacement must not run at the same time. */
const isSingleWriter = (service: Service, task: Task): boolean =>
  service.spec?.update?.order !== UpdateOrder.START_FIRST &&
  (task.spec?.container?.mounts.some((mount) => mount.type === MountType.VOLUME && !mount.readonly) ?? false)
