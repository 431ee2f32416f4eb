import { isIPv4 } from 'node:net'
import { type Node, NodeState } from '#proto'
import { usedTunnelPorts } from '../../common/rules/data-path.js'
import { udpPortsText } from '../../common/rules/data-path-probes.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { usesWireGuard } from '../objects/index.js'
import type { Finding, Problem, ProblemRule } from './contract.js'
import { nodesOutsideDataPath } from './data-path-membership.js'
import { nodeNames } from './node-names.js'
import { nodeName } from './node-rules.js'

const KIND = 'data_path_broken'
const DEFAULT_DATA_PATH_PORT = 4789
/** If more nodes than this would have the problem, it is one of the swarm. */
const NODE_PROBLEMS_MAX = 3

interface Ports {
  readonly vxlan: number
  readonly tunnels: readonly number[]
}

/** Two ready nodes that have reported each other as unreachable. */
interface BrokenPair {
  readonly nodes: readonly [Node, Node]
  readonly isTunnel: boolean
}

/** Ready nodes that are outside the data path, and broken paths between the others. */
export const dataPathProblems: ProblemRule = (view) => {
  // A node without its address has a problem that names the cause.
  const nodes = view
    .list('node')
    .filter((n) => n.status?.state === NodeState.NODE_READY && !n.description?.networkStatus?.missingAddress)
  const outside = nodesOutsideDataPath(nodes, view.cluster())
  const outsideIds = new Set(outside.map(({ subject }) => subject.id))
  const inside = nodes.filter((node) => !outsideIds.has(node.id))
  const vxlan = view.cluster()?.dataPathPort || DEFAULT_DATA_PATH_PORT
  const tunnels = usedTunnelPorts(vxlan, usesWireGuard(view.cluster()))
  return [...outside, ...brokenPaths(inside, { vxlan, tunnels })]
}

/**
 * Pairs of ready nodes that exchange no overlay traffic. A probe needs both directions, so it fails on both nodes, and
 * both must report it. That way no node can give another one a problem, and a node that has just started is in none.
 */
function brokenPaths(nodes: readonly Node[], used: Ports): Problem[] {
  const pairs = brokenPairs(nodes)
  if (pairs.length === 0) return []
  const affected = [...new Set(pairs.flatMap((pair) => pair.nodes))]
  const isTotal = affected.length > 2 && affected.every(reachesNoPeer)
  const groups = isTotal ? null : groupByNode(pairs)
  if (groups) return groups.map((group) => nodeProblem(group.node, group.pairs, used))
  const among = `${affected.length} nodes (${nodeNames(affected)})`
  const what = isTotal ? `no overlay traffic passes between ${among}` : `overlay traffic fails between some of ${among}`
  const { cause, ...advice } = explain(pairs, used)
  return [{ kind: KIND, subject: { type: 'swarm', name: '' }, cause: `${what}${cause}${natHint(affected)}`, ...advice }]
}

const reachesNoPeer = (node: Node): boolean => node.description?.networkStatus?.reachesNoPeer ?? false
const isBehindNat = (node: Node): boolean => node.description?.isBehindNat ?? false

function brokenPairs(nodes: readonly Node[]): BrokenPair[] {
  const byId = new Map(nodes.map((node) => [node.id, node]))
  const reported = new Set<string>()
  const pairs = new Map<string, BrokenPair>()
  for (const node of nodes)
    for (const { nodeId, isTunnel } of node.description?.networkStatus?.unreachablePeers ?? []) {
      const peer = byId.get(nodeId)
      if (!peer || peer === node) continue
      const reverse = `${peer.id} ${node.id} ${isTunnel}`
      if (reported.has(reverse)) pairs.set(reverse, { nodes: [peer, node], isTunnel })
      else reported.add(`${node.id} ${peer.id} ${isTunnel}`)
    }
  return [...pairs.values()]
}

/** Gives each pair to one of its nodes, starting with the node that is in most. Null if that takes too many nodes. */
function groupByNode(pairs: readonly BrokenPair[]): { node: Node; pairs: BrokenPair[] }[] | null {
  const groups: { node: Node; pairs: BrokenPair[] }[] = []
  for (let rest = pairs; rest.length > 0;) {
    if (groups.length === NODE_PROBLEMS_MAX) return null
    const counts = new Map<Node, number>()
    for (const node of rest.flatMap((pair) => pair.nodes)) counts.set(node, (counts.get(node) ?? 0) + 1)
    const node = [...counts.keys()].sort(
      (a, b) =>
        counts.get(b)! - counts.get(a)! ||
        Number(reachesNoPeer(b)) - Number(reachesNoPeer(a)) ||
        Number(!b.managerStatus) - Number(!a.managerStatus) ||
        (a.id < b.id ? -1 : 1),
    )[0]!
    groups.push({ node, pairs: rest.filter((pair) => pair.nodes.includes(node)) })
    rest = rest.filter((pair) => !pair.nodes.includes(node))
  }
  return groups
}

function nodeProblem(node: Node, pairs: readonly BrokenPair[], used: Ports): Problem {
  const peers = [...new Set(pairs.flatMap((pair) => pair.nodes))].filter((peer) => peer !== node)
  const whom = reachesNoPeer(node) && peers.length > 1 ? `any other node (${nodeNames(peers)})` : nodeNames(peers)
  const { cause, ...advice } = explain(pairs, used)
  return {
    kind: KIND,
    subject: { type: 'node', name: nodeName(node), id: node.id },
    cause: `cannot exchange overlay traffic with ${whom}${cause}${natHint([node, ...peers])}`,
    ...advice,
  }
}

/** The end of the cause, and the remedy. */
function explain(pairs: readonly BrokenPair[], used: Ports): Finding {
  const blocked = pairs.filter((pair) => !isBetweenNats(pair))
  if (blocked.length === 0)
    return {
      cause: ': they are behind different NATs',
      remedy:
        'keep all nodes that joined with --behind-nat on one LAN, or run the cluster over a VPN such as Tailscale',
    }
  const ports = udpPortsText([
    ...(blocked.some((pair) => !pair.isTunnel) ? [used.vxlan] : []),
    ...(blocked.some((pair) => pair.isTunnel) ? used.tunnels : []),
  ])
  return {
    cause: ` on ${ports}${blocked.length < pairs.length ? ', and some are behind different NATs' : ''}`,
    ...remedy(
      blocked.some(({ nodes: [a, b] }) => isBehindNat(a) !== isBehindNat(b))
        ? `open ${ports} for any source address on the nodes that are not behind NAT, and let the others send to them`
        : `open ${ports} between the nodes, in both directions`,
      step`see shoal network doctor`,
    ),
  }
}

/**
 * Points to a forgotten `--behind-nat`. It is no problem by itself: a host with several interfaces, or a VPN, looks the same
 * and works.
 */
function natHint(nodes: readonly Node[]): string {
  const node = nodes.find((n) => !n.managerStatus && !isBehindNat(n) && hasOtherSourceAddress(n))
  if (!node) return ''
  return `; ${nodeName(node)} connects from ${node.status!.address}, not from ${node.description!.dataPathAddress}: if it is behind NAT, it has to join again with --behind-nat, which needs --data-path wireguard`
}

const hasOtherSourceAddress = ({ status, description }: Node): boolean =>
  isIPv4(status?.address ?? '') &&
  isIPv4(description?.dataPathAddress ?? '') &&
  status!.address !== description!.dataPathAddress

/** The managers see a node behind NAT at the NAT's outside address. */
const isBetweenNats = ({ nodes: [a, b] }: BrokenPair): boolean =>
  isBehindNat(a) && isBehindNat(b) && a.status?.address !== b.status?.address
