import { ClusterMember } from '#proto'
import { INSTALL_WIREGUARD, usedTunnelPorts } from '../../common/rules/data-path.js'
import type { OverlayContext } from '../context.js'
import type { NetworkProblem } from '../contract.js'
import { mappedAddress } from '../ingress/host-route.js'
import { overheadOf } from '../mtu.js'
import type { DataPathProbes } from '../probes/data-path-probes.js'
import { ownAddresses } from '../swarm/network-entry.js'
import { addressesOf } from '../swarm/network-state.js'
import { routesSubnets, segmentFinder } from '../swarm/segments.js'
import type { ExpectedNetwork } from './expected-state.js'
import { largestPacket } from './largest-packet.js'
import { ping } from './probe.js'
import { problem, REPAIR_HINT } from './problem.js'
import { probeTcp } from './tcp-probe.js'
import { unreachableCause } from './unreachable-cause.js'

export type ProbeRoutes = Pick<DataPathProbes, 'routeTo'>
type Context = Pick<OverlayContext, 'native' | 'clock'> & { readonly probes: ProbeRoutes }

const SMALL_BYTES = 64
/** How many containers of a node are asked at most, since one of them may be set up not to answer. */
const TARGETS = 3
/**
 * Sizes of packets that are usual: those of Ethernet, PPPoE, clouds and tunnels, down to the smallest that IPv6
 * permits.
 */
const KNOWN_MTUS = [8951, 8500, 1492, 1480, 1476, 1460, 1454, 1450, 1440, 1420, 1400, 1380, 1350, 1300, 1280]
/** Links pass this much more than their MTU, to leave room for a VLAN tag. */
const VLAN_TAG_BYTES = 4
/** How long a node may take to refuse a connection, ms. */
const CONNECT_TIMEOUT_MS = 1000

/** Where an echo request is sent from and to. */
interface Route {
  /** Null for the host's. */
  readonly netns: string | null
  readonly from?: string
  readonly to: string
}

/**
 * Pings containers on each other node from a local one: first with small packets, then with the largest. The ingress
 * network is probed from the host namespace, like the host's own clients of published ports.
 */
export async function checkConnectivity(ctx: Context, networks: readonly ExpectedNetwork[]): Promise<NetworkProblem[]> {
  const peers = networks[0]?.peers ?? []
  return (await Promise.all(peers.map((peer) => checkPeer(ctx, networks, peer)))).flat()
}

async function checkPeer(
  ctx: Context,
  all: readonly ExpectedNetwork[],
  peer: ClusterMember,
): Promise<NetworkProblem[]> {
  const keyless = all.filter((n) => usesEncryption(n) && !peer.dataPathKeys?.length && isOn(n, peer))
  if (keyless.length > 0) {
    const network = keyless.map((n) => n.record.name).join(', ')
    const cause = 'it has no keys for encrypted networks'
    const remedy = `there, ${INSTALL_WIREGUARD}; then restart shoald`
    const others = await checkPeer(
      ctx,
      all.filter((n) => !keyless.includes(n)),
      peer,
    )
    return [problem({ kind: 'encryption', network, peer: peer.hostname, cause, remedy }), ...others]
  }
  return checkPath(ctx, all, peer)
}

const usesEncryption = (n: ExpectedNetwork): boolean => n.isEncrypted
const isOn = (n: ExpectedNetwork, peer: ClusterMember): boolean =>
  Object.values(n.state.endpoints).some((e) => e.nodeId === peer.nodeId)

async function checkPath(
  ctx: Context,
  networks: readonly ExpectedNetwork[],
  peer: ClusterMember,
): Promise<NetworkProblem[]> {
  const found = await Promise.all(networks.map(async (n) => ({ n, ...(await probePath(ctx, n, peer)) })))
  const unreachable = found.filter((f) => f.bytes === 0).map((f) => f.n)
  if (unreachable.length > 0) {
    const network = unreachable.length < networks.length ? unreachable.map((n) => n.record.name).join(', ') : ''
    const { cause, remedy } = await diagnoseUnreachable(unreachable, peer)
    return [problem({ kind: 'unreachable', network, peer: peer.hostname, peerId: peer.nodeId, cause, remedy })]
  }
  return found.flatMap(({ n, bytes, isUnrouted }) => [
    ...(bytes === null || bytes >= n.packetMtu ? [] : [mtuProblem(n, peer, bytes)]),
    ...(isUnrouted ? [routingProblem(n, peer)] : []),
  ])
}

const routingProblem = (n: ExpectedNetwork, peer: ClusterMember): NetworkProblem =>
  problem({
    kind: 'unreachable',
    network: n.record.name,
    peer: peer.hostname,
    peerId: peer.nodeId,
    cause: 'overlay packets get there and back, but its containers do not answer those of another subnet',
    remedy: REPAIR_HINT,
  })

/** `bytes`: the largest packet of containers that passes. */
function mtuProblem(n: ExpectedNetwork, peer: ClusterMember, bytes: number): NetworkProblem {
  const overhead = overheadOf(n)
  const measured = bytes + overhead
  const mtu = KNOWN_MTUS.find((known) => known <= measured && measured <= known + VLAN_TAG_BYTES) ?? measured
  return problem({
    kind: 'pathMtu',
    network: n.record.name,
    peer: peer.hostname,
    cause: `packets of more than ${mtu} bytes are dropped on the path, and the network sends up to ${n.packetMtu + overhead}`,
    remedy: `recreate the network with --opt com.docker.network.driver.mtu=${mtu}, or fix the path MTU`,
  })
}

interface PathResult {
  /** The largest packet that gets to the node and back; 0 if none does; null if it was not measured. */
  readonly bytes: number | null
  /** Whether the node is reached, but none of its containers from another subnet. */
  readonly isUnrouted?: boolean
}

async function probePath(ctx: Context, n: ExpectedNetwork, peer: ClusterMember): Promise<PathResult> {
  const { direct, routed = [] } = routesSubnets(n.record, n.segments)
    ? routesBySubnet(n, peer)
    : { direct: routesTo(ctx, n, peer) }
  if (direct.length + routed.length === 0) return { bytes: null }
  const [inSubnet, acrossSubnets] = await Promise.all([firstAnswering(ctx, direct), firstAnswering(ctx, routed)])
  const route = inSubnet ?? acrossSubnets
  if (route) return { bytes: await probePathMtu(ctx, n, route), isUnrouted: routed.length > 0 && !acrossSubnets }
  // If the two nodes have no containers in a common subnet, only the probe network shows whether the path works.
  const probe = direct.length === 0 && ctx.probes.routeTo(peer, usesEncryption(n))
  return probe && (await firstAnswering(ctx, [probe])) ? { bytes: null, isUnrouted: true } : { bytes: 0 }
}

async function firstAnswering(ctx: Context, routes: readonly Route[]): Promise<Route | undefined> {
  const reached = await Promise.all(routes.map((route) => ping(ctx, { ...route, bytes: SMALL_BYTES })))
  return routes[reached.indexOf(true)]
}

/** The largest packet that gets there and back, on a route that small ones pass. */
async function probePathMtu(ctx: Context, n: ExpectedNetwork, route: Route): Promise<number> {
  const passes = (bytes: number): Promise<boolean> => ping(ctx, { ...route, bytes })
  if (await passes(n.packetMtu)) return n.packetMtu
  return largestPacket({ passing: SMALL_BYTES, failing: n.packetMtu }, passes)
}

/** To the node's containers, or else to its address in the probe network. */
function routesTo(ctx: Context, n: ExpectedNetwork, peer: ClusterMember): Route[] {
  const there = addressesOn(n, peer)
  const source = sourceOf(n)
  if (source && there.length > 0) {
    const addresses = there.slice(0, TARGETS)
    return (n.record.ingress ? addresses.map(mappedAddress) : addresses).map((to) => ({ ...source, to }))
  }
  // A node has a probe network only for the transports of its own networks. All nodes have the ingress network.
  const route = n.record.ingress ? ctx.probes.routeTo(peer, usesEncryption(n)) : null
  return route ? [route] : []
}

/** To the node's containers, from local ones in the same subnet (`direct`) and in another (`routed`). */
function routesBySubnet(n: ExpectedNetwork, peer: ClusterMember): { direct: Route[]; routed: Route[] } {
  const segmentOf = segmentFinder(n.segments)
  const all = n.containers.map(({ netns, attachment }) => ({ netns, from: ownAddresses(attachment)[0]! }))
  const sources = [...Map.groupBy(all, ({ from }) => segmentOf(from))]
  const routes = (isDirect: boolean): Route[] =>
    addressesOn(n, peer)
      .flatMap((to) => {
        const source = sources.find(([segment]) => (segment === segmentOf(to)) === isDirect)?.[1][0]
        return source ? { ...source, to } : []
      })
      .slice(0, TARGETS)
  return { direct: routes(true), routed: routes(false) }
}

/** An address of each ready endpoint on the node. */
const addressesOn = (n: ExpectedNetwork, peer: ClusterMember): string[] =>
  Object.values(n.state.endpoints)
    .filter((e) => e.nodeId === peer.nodeId && e.ready)
    .map((e) => addressesOf(e)[0]!)

function sourceOf(n: ExpectedNetwork): Omit<Route, 'to'> | null {
  if (n.record.ingress) return { netns: null }
  const c = n.containers[0]
  return c ? { netns: c.netns, from: c.attachment.record.ipv4Address || c.attachment.record.ipv6Address } : null
}

function diagnoseUnreachable(
  unreachable: readonly ExpectedNetwork[],
  peer: ClusterMember,
): Promise<{ cause: string; remedy: string }> {
  const { wire, self, isWireGuardDataPath = false } = unreachable[0]!
  const ports = [
    ...(unreachable.every(usesEncryption) ? [] : [wire.port]),
    ...(unreachable.some(usesEncryption) ? usedTunnelPorts(wire.port, isWireGuardDataPath) : []),
  ]
  return unreachableCause(
    { self: self ?? ClusterMember.create(), peer, ports },
    async () => (await probeTcp(peer.dataPathAddress, wire.port, CONNECT_TIMEOUT_MS)) !== 'silence',
  )
}
