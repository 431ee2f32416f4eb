import { type GatewayStatus, type Node, NodeState } from '#proto'
import type { ReadView } from '../store/index.js'
import { isSelected } from './binding.js'
import { portHolders } from './port-holders.js'

/** The nodes that are to run the gateway, whether they can or not. There are none while it waits for its ports. */
export function selectedNodes(view: ReadView): readonly Node[] {
  const gateway = view.cluster()?.gateway
  return gateway?.enabled && portHolders(view).length === 0
    ? view.list('node').filter((n) => isSelected(gateway, n))
    : []
}

/** The nodes that may pass requests on. One that is no longer selected does so until it learns of that. */
export const possibleGateways = (view: ReadView): Node[] => [
  ...new Set([...selectedNodes(view), ...view.list('node').filter(({ description }) => description?.gateway)]),
]

/** Whether the node runs the gateway, and so gets the certificates' keys. */
export function isGatewayNode(view: ReadView, node: Node): boolean {
  const gateway = view.cluster()?.gateway
  return !!gateway?.enabled && node.description !== null && isSelected(gateway, node) && portHolders(view).length === 0
}

/** What the node has reported for the current settings; null if it has not yet. */
export function currentStatus(view: ReadView, node: Node): GatewayStatus | null {
  const status = node.description?.gateway ?? null
  return status?.revision === view.cluster()?.gateway?.revision ? status : null
}

/** Whether the node is up, and its gateway serves with the current settings. */
export const isServing = (view: ReadView, node: Node): boolean =>
  node.status?.state === NodeState.NODE_READY && isGatewayNode(view, node) && currentStatus(view, node)?.error === ''

/** The node's name for messages. */
export const nodeName = (node: Node): string => node.description?.hostname || node.id

/** Why a selected node does not serve; "" if it does, and null while its gateway starts. */
export function gatewayError(view: ReadView, node: Node): string | null {
  if (node.status?.state !== NodeState.NODE_READY) return 'the node is not connected to a manager'
  return currentStatus(view, node)?.error ?? null
}
