// Describes what a change of a node, or of an upgrade or reboot, means for the timeline. Pure.
import {
  type Cluster,
  MaintenanceKind,
  type Node,
  NodeAvailability,
  NodeRole,
  NodeState,
  OperationState,
  Reachability,
} from '#proto'
import { nodeName } from '../problems/index.js'
import type { ReadView } from '../store/index.js'
import { type Change, namedNode, nodeSubject, SWARM } from './occurrence.js'

const AVAILABILITIES: Readonly<Record<NodeAvailability, string>> = {
  [NodeAvailability.ACTIVE]: 'was activated',
  [NodeAvailability.PAUSE]: 'was paused',
  [NodeAvailability.DRAIN]: 'was drained',
}

export const nodeChange = (view: ReadView, node: Node, message: string): Change => ({
  ...nodeSubject(namedNode(view, node.id, nodeName(node))),
  kind: 'node',
  message,
})

/** Whether the node has the problem `node_down` or `manager_unreachable`, whose entries say more than missed heartbeats. */
const hasConnectionProblem = ({ status, managerStatus }: Node): boolean =>
  status?.state === NodeState.NODE_UNKNOWN || managerStatus?.reachability === Reachability.UNREACHABLE

/** A node that is down is a problem, and is recorded as one. */
export function* nodeChanges(view: ReadView, old: Node | null, node: Node): Iterable<Change> {
  const changed = (message: string): Change => nodeChange(view, node, message)
  const role = node.role === NodeRole.MANAGER ? 'manager' : 'worker'
  // A node has no name before its first report.
  if (!node.description) return
  if (!old?.description) return yield changed(`joined as a ${role}`)
  if (nodeName(old) !== nodeName(node)) yield changed(`was renamed from ${nodeName(old)}`)
  if (old.role !== node.role) yield changed(`became a ${role}`)
  if (node.spec && old.spec?.availability !== node.spec.availability)
    yield changed(AVAILABILITIES[node.spec.availability])
  if (node.status?.unresponsive && !old.status?.unresponsive && !hasConnectionProblem(node))
    yield { ...changed('is missing heartbeats'), severity: 'warning' }
  const [before, after] = [old.description.maintenance, node.description.maintenance]
  if (!before || !after) return
  if (before.bootId !== after.bootId) yield changed('was rebooted')
  if (before.version !== after.version) yield changed(`is at version ${after.version}, after ${before.version}`)
}

const OPERATION_STATES: Readonly<Record<OperationState, string>> = {
  [OperationState.OPERATION_RUNNING]: 'started',
  [OperationState.OPERATION_PAUSED]: 'paused',
  [OperationState.OPERATION_COMPLETED]: 'completed',
  [OperationState.OPERATION_CANCELLED]: 'was cancelled',
}

export function* maintenanceChanges(old: Cluster | null, cluster: Cluster): Iterable<Change> {
  const [before, operation] = [old?.maintenance?.operation, cluster.maintenance?.operation]
  if (!operation || (before?.id === operation.id && before.state === operation.state)) return
  const what = {
    [MaintenanceKind.KIND_UPGRADE]: `upgrade to ${operation.version}`,
    [MaintenanceKind.KIND_ROLLBACK]: 'rollback of the upgrade',
    [MaintenanceKind.KIND_REBOOT]: 'reboot of the nodes',
  }[operation.kind]
  const isPaused = operation.state === OperationState.OPERATION_PAUSED
  const message = `${what} ${OPERATION_STATES[operation.state]}${isPaused ? `: ${operation.message}` : ''}`
  yield { ...SWARM, kind: 'maintenance', severity: isPaused ? 'warning' : 'info', message }
}
