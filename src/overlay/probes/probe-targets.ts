import type { ClusterMember } from '#proto'
import { PROBED_PEERS_MAX } from '../../common/rules/data-path-probes.js'

/** One of this node's overlay networks, as far as it decides who exchanges traffic. */
export interface NetworkUse {
  readonly isIngress: boolean
  readonly isEncrypted: boolean
  /** The nodes that have an endpoint on it. */
  readonly nodeIds: ReadonlySet<string>
}

/**
 * The nodes that this node probes for these networks. Both nodes of a pair choose each other, since they have the same
 * members and endpoints. In a large cluster these are a node's neighbours in the order of ids, which is random and
 * changes little when a node joins. Pure.
 */
export function probeTargets(
  networks: readonly NetworkUse[],
  members: readonly ClusterMember[],
  selfNodeId: string,
): ClusterMember[] {
  const sorted = members.filter((m) => m.answersProbes).sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1))
  const self = sorted.findIndex((m) => m.nodeId === selfNodeId)
  if (self < 0) return []
  const ring = [...sorted.slice(self + 1), ...sorted.slice(0, self)]
  const peers = ring.filter((peer) => networks.some((n) => connects(n, selfNodeId, peer.nodeId)))
  if (peers.length <= PROBED_PEERS_MAX) return peers
  return [...peers.slice(0, PROBED_PEERS_MAX / 2), ...peers.slice(-PROBED_PEERS_MAX / 2)]
}

/** Every cluster has an ingress network. One that is neither used nor encrypted is no reason to open a port. */
const connects = (n: NetworkUse, a: string, b: string): boolean =>
  n.isIngress ? n.isEncrypted || n.nodeIds.size > 0 : n.nodeIds.has(a) && n.nodeIds.has(b)
