import { isIPv4 } from 'node:net'
import { ClusterMember, ClusterMembers, ManagerMessage, type Node, type WeightedPeer } from '#proto'
import type { ReadView } from '../store/index.js'

/**
 * The address at which a node says that it takes the data plane's packets; "" if it is none that can be used. Each node
 * writes all of them into its tables in one transaction, so a single bad address would stop the networks of all.
 */
function dataPathOf(node: Node): string {
  const address = node.description?.dataPathAddress ?? ''
  const first = Number(address.split('.')[0])
  return isIPv4(address) && first > 0 && first < 224 ? address : ''
}

/** 32 bytes in base64. `wg` refuses a key whose two padding bits are not zero. */
const KEY = /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/

/** The node's public keys, or none if one is malformed. Nodes would refuse it together with the keys of all others. */
const keysOf = (node: Node): string[] => {
  const keys = node.description?.dataPathKeys ?? []
  return keys.length === 2 && keys.every((k) => KEY.test(k)) ? keys : []
}

/** The node's place in the data plane. A node that never registered has none. */
export function memberOf(node: Node | null): ClusterMember | null {
  const dataPathAddress = node ? dataPathOf(node) : ''
  if (!node || dataPathAddress === '') return null
  const { id: nodeId, ingressIndex } = node
  const { hostname, isBehindNat } = node.description!
  return ClusterMember.create({
    nodeId,
    hostname,
    dataPathAddress,
    ingressIndex,
    answersProbes: node.description!.networkStatus?.answersProbes ?? false,
    dataPathKeys: keysOf(node),
    isBehindNat,
  })
}

/** Every node's place in the data plane. */
export function clusterMembers(view: ReadView): ManagerMessage {
  const members = view.list('node').flatMap((node) => memberOf(node) ?? [])
  const { dataPathPort, dataPath } = view.cluster() ?? {}
  return ManagerMessage.create({ members: ClusterMembers.create({ members, dataPathPort, dataPath }) })
}

/** The managers that agents may have their sessions with. */
export const managerPeers = (view: ReadView): WeightedPeer[] =>
  view
    .list('node')
    .flatMap((n) => (n.managerStatus?.address ? [{ nodeId: n.id, address: n.managerStatus.address }] : []))
