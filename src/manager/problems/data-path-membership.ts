// Finds the nodes that take no part in the data path. Probes cannot: nobody probes such a node.

import type { Cluster, Node } from '#proto'
import { isV6 } from '../../common/ip.js'
import { printable } from '../../common/printable.js'
import { addressFamily, INSTALL_WIREGUARD, isDataPathAddress } from '../../common/rules/data-path.js'
import { onHost, remedy, step } from '../../common/rules/remedy.js'
import { dataPathKeysOf, millis, usesWireGuard } from '../objects/index.js'
import type { Finding, Problem } from './contract.js'
import { nodeNames } from './node-names.js'
import { nodeName } from './node-rules.js'

/** The nodes whose address family counts as the swarm's. */
interface Majority {
  readonly family: string
  readonly nodes: readonly Node[]
}

const reportedAddress = (node: Node): string => node.description?.dataPathAddress ?? ''
const isLoopback = (address: string): boolean => address.startsWith('127.')

/** One problem for each of these ready nodes that is outside the data path. */
export function nodesOutsideDataPath(nodes: readonly Node[], cluster: Cluster | null): Problem[] {
  const described = nodes.filter((node) => reportedAddress(node) !== '')
  const majority = majorityOf(described)
  return described.flatMap((node): Problem[] => {
    const reason = addressReason(node, majority) ?? hostReason(node, cluster)
    const subject = { type: 'node', name: nodeName(node), id: node.id } as const
    return reason ? [{ kind: 'data_path_unavailable', subject, ...reason }] : []
  })
}

/** With a tie, the oldest node decides. Null if no node has an address that another host could reach. */
function majorityOf(all: readonly Node[]): Majority | null {
  const usable = all.filter((n) => isDataPathAddress(reportedAddress(n)) && !isLoopback(reportedAddress(n)))
  const oldestMs = (group: readonly Node[]): number => Math.min(...group.map((n) => millis(n.meta?.createdAt ?? null)))
  const [nodes = []] = [false, true]
    .map((wanted) => usable.filter((n) => isV6(reportedAddress(n)) === wanted))
    .sort((a, b) => b.length - a.length || oldestMs(a) - oldestMs(b))
  return nodes[0] ? { family: addressFamily(reportedAddress(nodes[0])), nodes } : null
}

function addressReason(node: Node, majority: Majority | null): Finding | null {
  const address = reportedAddress(node)
  const its = `is outside the data path: its address ${printable(address, 64)}`
  const change = () =>
    onHost(
      nodeName(node),
      step`run on ${nodeName(node)}, with an ${majority?.family ?? 'IP'} address that the other nodes reach: shoal node update --data-path-addr ADDRESS self`,
    )
  if (!isDataPathAddress(address) || (majority && isLoopback(address)))
    return { cause: `${its} cannot carry overlay traffic between hosts`, ...remedy(change()) }
  const family = addressFamily(address)
  if (majority && family !== majority.family)
    return {
      cause: `${its} is ${family}, and ${majority.family} is used by ${nodeNames(majority.nodes)}`,
      ...remedy(change(), `if it has none, change the others to ${family}`),
    }
  return null
}

function hostReason(node: Node, cluster: Cluster | null): Finding | null {
  if (usesWireGuard(cluster) && dataPathKeysOf(node).length === 0)
    return {
      cause: 'is outside the data path: it has no WireGuard keys',
      remedy: `on ${nodeName(node)}, ${INSTALL_WIREGUARD}; then restart shoald`,
    }
  const error = node.description?.networkStatus?.dataPathError
  if (!error) return null
  return {
    cause: error,
    ...remedy(`correct that on ${nodeName(node)}, which keeps retrying`, step`see shoal network doctor`),
  }
}
