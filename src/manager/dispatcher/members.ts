import { ClusterMember, type Node, type WeightedPeer } from '#proto'
import { isV6 } from '../../common/ip.js'
import { dataPathAddressOf, dataPathKeysOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** The node's place in the data plane. A node that never registered has none. */
export function memberOf(node: Node | null): ClusterMember | null {
  const dataPathAddress = dataPathAddressOf(node)
  if (!node || dataPathAddress === '') return null
  const { id: nodeId, ingressIndex } = node
  const { hostname, isBehindNat } = node.description!
  return ClusterMember.create({
    nodeId,
    hostname,
    ...(isV6(dataPathAddress) ? { dataPathIpv6Address: dataPathAddress } : { dataPathAddress }),
    ingressIndex,
    answersProbes: node.description!.networkStatus?.answersProbes ?? false,
    dataPathKeys: dataPathKeysOf(node),
    isBehindNat,
    // Without it, a node of 0.9.0 routes nothing to this one between subnets.
    hasSubnetRoutes: true,
  })
}

/** Every node's place in the data plane. */
export const clusterMembers = (view: ReadView): ClusterMember[] =>
  view.list('node').flatMap((node) => memberOf(node) ?? [])

/** The managers that agents may have their sessions with. */
export const managerPeers = (view: ReadView): WeightedPeer[] =>
  view
    .list('node')
    .flatMap((n) => (n.managerStatus?.address ? [{ nodeId: n.id, address: n.managerStatus.address }] : []))
