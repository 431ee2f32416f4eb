import { type Cluster, type Node, type NodeAvailability, OperationState, type StoreSnapshot } from '#proto'

/**
 * The state of a backup, with its unfinished upgrade or reboot cancelled. The backup that managers make before an
 * upgrade always has one, and a restored cluster must not install that version again. Pure.
 */
export function withMaintenanceCancelled(state: StoreSnapshot): StoreSnapshot {
  const [cluster] = state.clusters
  const operation = cluster?.maintenance?.operation
  if (!operation || operation.state > OperationState.OPERATION_PAUSED) return state
  const nodes = state.nodes.map((stored): Node => {
    const node = { ...stored, maintenanceRequest: null }
    const step = operation.steps.find(({ nodeId }) => nodeId === node.id)
    if (!step || !node.spec || node.spec.availability !== step.setAvailability) return node
    const availability = step.previousAvailability as NodeAvailability
    return { ...node, spec: { ...node.spec, availability, drainOrder: null } }
  })
  const message = 'the swarm was restored from a backup'
  const cancelled = { ...operation, state: OperationState.OPERATION_CANCELLED, message }
  const restored: Cluster = { ...cluster, maintenance: { ...cluster.maintenance!, operation: cancelled } }
  return { ...state, clusters: [restored], nodes }
}
