import type { NetworkAttachmentConfig, Node, PortConfig, Service, ServiceSpec, Task, TaskSpec } from '#proto'
import { NodeAvailability, NodeState, PublishMode, TaskMoveState, TaskState } from '#proto'
import type { ClusterMs } from '../../common/index.js'
import { DEFAULT_STOP_GRACE_MS } from '../../common/rules/spec-normal-form.js'
import { clusterMs, NANOS_PER_MS } from './time.js'

/** Whether the task has ended. The observed state says how. */
export const isTerminal = (task: Task): boolean => task.status !== null && task.status.state > TaskState.TASK_RUNNING

/** Whether the task's desired state is to run (or, for a job, to complete). Only then does it count for its service. */
export const isWanted = (task: Task): boolean => task.desiredState < TaskState.TASK_SHUTDOWN

/** Whether the task belongs to an iteration of a job before the present one. */
export const isOfEarlierRun = (task: Task, service: Service): boolean =>
  (task.jobIteration?.index ?? 0) !== (service.jobStatus?.jobIteration ?? 0)

/** Returns the observed state. A task without a status is new. */
export const stateOf = (task: Task): TaskState => task.status?.state ?? TaskState.TASK_NEW

/** Whether the task occupies its node: it was assigned, and is not known to have ended. */
export const holdsNode = (task: Task): boolean =>
  task.nodeId !== '' && stateOf(task) >= TaskState.TASK_ASSIGNED && !isTerminal(task)

/** Whether the task is to be moved to another node, or is being moved (`rebalance/`). */
export const hasUnfinishedMove = (task: Task): boolean =>
  task.move !== null && task.move.state <= TaskMoveState.TASK_MOVE_STARTED

/** Whether the task runs beside the successor that a move has created. The move decides which of them stays. */
export const isMoving = (task: Task): boolean => task.move?.state === TaskMoveState.TASK_MOVE_STARTED && isWanted(task)

/** Returns the time at which the task's last status was applied, in ms of cluster time. */
export const statusMs = (task: Task): ClusterMs => clusterMs(task.status?.appliedAt ?? task.status?.timestamp)

/** Returns when the task opened its first port, in ms of cluster time; 0 if it has not reported one. */
export const listeningSinceMs = ({ status }: Task): ClusterMs =>
  status?.startup?.listeningSinceMs ? clusterMs(status.startup.listeningSince ?? status.appliedAt) : 0

/** Returns when the task first answered "/" after a starting page, in ms of cluster time; 0 if it has not reported that. */
export const answeringSinceMs = ({ status }: Task): ClusterMs =>
  status?.startup?.answeringSinceMs ? clusterMs(status.startup.answeringSince ?? status.appliedAt) : 0

/** Returns the time at which the task was created, in ms of cluster time. */
export const createdMs = (task: Task): ClusterMs => clusterMs(task.meta?.createdAt)
/**
 * Sorts tasks by creation. On a tie, the one with the higher desired state is older; then the id decides, so that every
 * manager sorts alike.
 */
export const byCreation = (a: Task, b: Task): number =>
  createdMs(a) - createdMs(b) || b.desiredState - a.desiredState || (a.id < b.id ? -1 : a.id > b.id ? 1 : 0)

/** Whether tasks cannot live on the node, because it is gone or down. */
export const isLostNode = (node: Node | null): boolean => node === null || node.status?.state === NodeState.NODE_DOWN
/** Whether the node's availability is drain. */
export const isDrained = (node: Node | null): boolean => node?.spec?.availability === NodeAvailability.DRAIN
/** Whether the node has reported that it cannot write to its data root. */
export const hasFullDisk = (node: Node): boolean => node.description?.disk?.isFull ?? false
/** Whether tasks have to leave the node. */
export const isInvalidNode = (node: Node | null): boolean => isLostNode(node) || isDrained(node)

/**
 * Returns the networks that the specification attaches tasks to. Older clients list them in the service instead of its
 * task.
 */
export const networksOf = (spec: ServiceSpec | null): readonly NetworkAttachmentConfig[] =>
  spec?.task?.networks.length ? spec.task.networks : (spec?.networks ?? [])

/** The status of a task that is allocated and waits for a node. */
export const PENDING_STATUS = { state: TaskState.TASK_PENDING, message: 'pending task scheduling' } as const

/** Returns the ports that the routing mesh publishes. */
export const ingressPortsOf = (ports: readonly PortConfig[] | undefined): readonly PortConfig[] =>
  (ports ?? []).filter((p) => p.publishMode === PublishMode.INGRESS)

/** Whether the service publishes ports by the routing mesh. */
export const usesIngress = (service: Service): boolean => ingressPortsOf(service.spec?.endpoint?.ports).length > 0

/** Whether the service's tasks run to their end. */
export const isJob = (service: Pick<Service, 'spec'>): boolean =>
  (service.spec?.mode?.replicatedJob ?? null) !== null || (service.spec?.mode?.globalJob ?? null) !== null

/** Whether the service has one task on each node. */
export const isGlobal = (service: Service): boolean =>
  (service.spec?.mode?.global ?? null) !== null || (service.spec?.mode?.globalJob ?? null) !== null

/** Whether the task was stopped by hand. `place`: a slot number or, for global services, a node id. */
export const isHalted = ({ halt }: Service, place: string): boolean =>
  halt !== null && (halt.all || halt.places.includes(place))

/**
 * The predefined networks of every engine. They are attached by name, and the cluster allocates no addresses for them.
 */
const NODE_LOCAL = new Set(['host', 'bridge', 'none'])
/** Whether the name or driver means such a network. */
export const isNodeLocalNetwork = (nameOrDriver: string): boolean => NODE_LOCAL.has(nameOrDriver)

/** The message that the constraint enforcer writes into a task's status. Older versions record nothing else. */
export const ENFORCER_MESSAGE = 'task rejected by constraint enforcer'

/** The same once the task's node has said that the container is gone. */
export const ENFORCED_MESSAGE = 'task rejected by constraint enforcer, and ended'

/**
 * Whether a manager has rejected the task while its node may still run the container. Its addresses stay allocated
 * until the node reports that it has stopped, or the object is deleted.
 */
export const mayStillRun = (task: Task): boolean =>
  stateOf(task) === TaskState.TASK_REJECTED &&
  (task.status?.endReason ? task.status.mayStillRun : task.status?.message === ENFORCER_MESSAGE)

/**
 * Whether the task's addresses stay allocated: its container may exist, or be created. A task that was shut down before
 * it had a node never gets a container, and no node will report on it.
 */
export const keepsAddresses = (task: Task): boolean =>
  isTerminal(task) ? mayStillRun(task) : task.nodeId !== '' || isWanted(task)

/** Returns how long a task may take to stop before it is killed, in ms. */
export function stopGraceMs(spec: TaskSpec | null | undefined): number {
  const grace = spec?.container?.stopGracePeriod ?? null
  return grace === null ? DEFAULT_STOP_GRACE_MS : Number(grace) / NANOS_PER_MS
}
