// The rules for nodes that follow from the cluster's data path (docs/internals/overlay-networks.md, "The data path").
import { type Cluster, DataPathMode, type IssueNodeCertificateRequest, type Node, NodeRole } from '#proto'
import { conflict, invalid, type ShoalError } from '../../common/index.js'
import { canonicalIp } from '../../common/ip.js'
import { INSTALL_WIREGUARD, isDataPathAddress } from '../../common/rules/data-path.js'
import { hostnameOf } from './nodes.js'

export const usesWireGuard = (cluster: Cluster | null): boolean =>
  cluster?.dataPath?.mode === DataPathMode.DATA_PATH_WIREGUARD

/** @throws invalid or conflict, with the remedy, if the host cannot take part in the cluster's data path */
export function checkJoiningHost(cluster: Cluster, role: NodeRole, host: IssueNodeCertificateRequest): void {
  if (host.isBehindNat && !usesWireGuard(cluster)) throw natNeedsWireGuard()
  if (host.isBehindNat && role === NodeRole.MANAGER)
    throw invalid(
      'managerBehindNat',
      'a manager cannot be behind NAT, because all nodes connect to it: use the worker token, or forward its ports and join with --advertise-addr instead of --behind-nat',
    )
  if (usesWireGuard(cluster) && !host.hasWireguard)
    throw conflict(
      'noWireGuard',
      `this swarm encrypts container traffic, and this host has no WireGuard: ${INSTALL_WIREGUARD}`,
    )
}

export const natNeedsWireGuard = (): ShoalError =>
  invalid(
    'natNeedsWireGuard',
    '--behind-nat needs a swarm that was created with --data-path wireguard: join from an address that all nodes can reach, such as that of a VPN, without --behind-nat',
  )

/** @throws conflict `managerBehindNat` */
export function checkPromotion(node: Node): void {
  if (node.description?.isBehindNat)
    throw conflict(
      'managerBehindNat',
      `node ${hostnameOf(node)} is behind NAT and cannot be a manager, because all nodes connect to managers: promote another node`,
      { node: node.id },
    )
}

/** The address for connections to a node's own ports. Empty if it can only be reached through the managers. */
export const directAddressOf = (node: Node | null | undefined): string =>
  node?.description?.isBehindNat ? '' : (node?.status?.address ?? '')

/**
 * The address at which a node takes the data plane's packets; "" if it has reported none that can be used. Each node
 * writes all of them into its tables in one transaction, so a single bad address would stop the networks of all.
 */
export function dataPathAddressOf(node: Node | null): string {
  if (!node?.description) return ''
  const reported = node.description.dataPathAddress
  const address = canonicalIp(reported)
  return isDataPathAddress(address) ? address : ''
}

/** 32 bytes in base64. The two padding bits are zero, so that a key has only one spelling. */
export const isWireGuardKey = (key: string): boolean => /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/.test(key)

/** The node's public keys, or none if one is malformed. Nodes would refuse it together with the keys of all others. */
export const dataPathKeysOf = (node: Node): string[] => {
  const keys = node.description?.dataPathKeys ?? []
  return keys.length === 2 && keys.every(isWireGuardKey) ? keys : []
}
