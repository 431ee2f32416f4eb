import { X509Certificate } from 'node:crypto'
import { type Cluster, type Node, NodeRole } from '#proto'
import type { Peer } from '../../common/grpc/index.js'
import { forbidden, unauthorized } from '../../common/index.js'

/** What this manager's copy of the store knows of nodes. */
export interface KnownNodes {
  readonly cluster: Cluster | null
  readonly node: (id: string) => Node | null
}

/** Whether the cluster has removed this node. */
export const isRemoved = (cluster: Cluster | null, nodeId: string): boolean =>
  cluster?.removedNodes.some((r) => r.nodeId === nodeId) ?? false

/**
 * Whether a manager certificate still grants manager rights. The role in the store decides, unless the certificate is
 * newer than the store's record of the node: a lagging replica has to accept new managers in order to catch up.
 */
export function isStillManager(peer: Peer, known: KnownNodes): boolean {
  if (peer.role !== 'manager') return false
  const node = known.node(peer.nodeId)
  if (!node || node.role === NodeRole.MANAGER || node.certificate.length === 0) return true
  const last = new X509Certificate(Buffer.from(node.certificate))
  return peer.serialNumber !== last.serialNumber && peer.issuedMs >= last.validFromDate.getTime()
}

/**
 * Returns the caller with the role that it has now. @throws unless it is a node of this cluster that was not removed,
 * and a manager if `wanted` asks for one
 */
export function authorise(peer: Peer | null, known: KnownNodes, wanted: 'manager' | 'any'): Peer {
  if (!peer) throw unauthorized('noCertificate', 'this call needs a node certificate')
  const { cluster } = known
  if (cluster && peer.clusterId !== cluster.id)
    throw forbidden('foreignCluster', `node ${peer.nodeId} belongs to another cluster`)
  if (isRemoved(cluster, peer.nodeId))
    throw forbidden('nodeRemoved', `node ${peer.nodeId} was removed from the cluster`)
  const role = isStillManager(peer, known) ? 'manager' : 'worker'
  if (wanted === 'manager' && role !== 'manager')
    throw forbidden('notManager', `Permission denied: node ${peer.nodeId} is a worker; this call is for managers`)
  return { ...peer, role }
}
