// Compares what the gateways reach. Pure.
import { MaintenanceAction, type Node, NodeState } from '#proto'
import type { ReadView } from '../store/index.js'
import { selectedNodes } from './gateway-nodes.js'

export const unreachableRoutes = (node: Node | null): number => node?.description?.gateway?.unreachableRoutes ?? 0

export const isDraining = (node: Node | null): boolean =>
  node?.maintenanceRequest?.action === MaintenanceAction.MAINTENANCE_REBOOT

/** Whether clients are better served by another gateway. Never true for all gateways at once. */
export function reachesFewerRoutes(view: ReadView, node: Node | null): boolean {
  const own = unreachableRoutes(node)
  return own > 0 && selectedNodes(view).some((other) => canTakeOver(other) && unreachableRoutes(other) < own)
}

/** The report of a silent node may be out of date. */
const canTakeOver = (node: Node): boolean =>
  node.status?.state === NodeState.NODE_READY &&
  !node.status.unresponsive &&
  !isDraining(node) &&
  node.description?.gateway?.error === ''
