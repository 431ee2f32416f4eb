import type { ClusterMember } from '#proto'
import type { OverlayContext } from '../context.js'
import type { NetworkProblem } from '../contract.js'
import { tunnelPorts } from '../encryption/wireguard-keys.js'
import { mappedAddress } from '../ingress/host-route.js'
import { VXLAN_OVERHEAD } from '../swarm/mtu.js'
import { addressesOf } from '../swarm/network-state.js'
import type { ExpectedNetwork } from './expected-state.js'
import { ping } from './probe.js'
import { problem } from './problem.js'
import { probeTcp } from './tcp-probe.js'

type Context = Pick<OverlayContext, 'native' | 'clock'>

const SMALL_BYTES = 64
/** How many containers of a node are asked at most, since one of them may be set up not to answer. */
const TARGETS = 3
/**
 * Sizes of packets that are usual: those of Ethernet, PPPoE, clouds and tunnels, down to the smallest that IPv6
 * permits.
 */
const KNOWN_MTUS = [8951, 8500, 1492, 1480, 1476, 1460, 1454, 1450, 1440, 1420, 1400, 1380, 1350, 1300, 1280]
/** How long a node may take to refuse a connection, ms. */
const CONNECT_TIMEOUT_MS = 1000

/** Where packets to other nodes' containers can be sent from. */
interface Source {
  /** Null for the host's. */
  readonly netns: string | null
  readonly from?: string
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
    const remedy = `install wireguard-tools there, and wireguard-go where its kernel has no WireGuard; then restart shoald`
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
  const found = await Promise.all(networks.map(async (n) => ({ n, bytes: await probePathMtu(ctx, n, peer) })))
  const unreachable = found.filter((f) => f.bytes === 0).map((f) => f.n)
  if (unreachable.length > 0) {
    const network = unreachable.length < networks.length ? unreachable.map((n) => n.record.name).join(', ') : ''
    return [
      problem({ kind: 'unreachable', network, peer: peer.hostname, ...(await diagnoseUnreachable(unreachable, peer)) }),
    ]
  }
  return found.flatMap(({ n, bytes }) =>
    bytes === null || bytes >= n.packetMtu
      ? []
      : problem({
          kind: 'pathMtu',
          network: n.record.name,
          peer: peer.hostname,
          cause: `packets of more than ${bytes + VXLAN_OVERHEAD} bytes are dropped on the path, and the network sends up to ${n.packetMtu + VXLAN_OVERHEAD}`,
          remedy: `recreate the network with --opt com.docker.network.driver.mtu=${bytes + VXLAN_OVERHEAD}, or fix the path MTU`,
        }),
  )
}

/**
 * The largest packet that gets to the node's containers and back; 0 if none does; null if there is no container to ask.
 */
async function probePathMtu(ctx: Context, n: ExpectedNetwork, peer: ClusterMember): Promise<number | null> {
  const there = Object.values(n.state.endpoints).filter((e) => e.nodeId === peer.nodeId && e.ready)
  const source = sourceOf(n)
  if (!source || there.length === 0) return null
  const addresses = there.slice(0, TARGETS).map((e) => addressesOf(e)[0]!)
  const targets = n.record.ingress ? addresses.map(mappedAddress) : addresses
  const reached = await Promise.all(targets.map((to) => ping(ctx, { ...source, to, bytes: SMALL_BYTES })))
  const to = targets[reached.indexOf(true)]
  if (to === undefined) return 0
  if (await ping(ctx, { ...source, to, bytes: n.packetMtu })) return n.packetMtu
  const smaller = KNOWN_MTUS.map((m) => m - VXLAN_OVERHEAD).filter((m) => m < n.packetMtu)
  const fits = await Promise.all(smaller.map((bytes) => ping(ctx, { ...source, to, bytes })))
  return smaller[fits.indexOf(true)] ?? SMALL_BYTES
}

function sourceOf(n: ExpectedNetwork): Source | null {
  if (n.record.ingress) return { netns: null }
  const c = n.containers[0]
  return c ? { netns: c.netns, from: c.attachment.record.ipv4Address || c.attachment.record.ipv6Address } : null
}

/**
 * Finds out why no packet arrives. If the host refuses a connection, it is up and accepts packets of others, so
 * something drops only VXLAN.
 */
async function diagnoseUnreachable(
  unreachable: readonly ExpectedNetwork[],
  peer: ClusterMember,
): Promise<{ cause: string; remedy: string }> {
  const { port } = unreachable[0]!.wire
  const at = peer.dataPathAddress
  const used = [
    ...(unreachable.every(usesEncryption) ? [] : [port]),
    ...(unreachable.some(usesEncryption) ? tunnelPorts(port) : []),
  ]
  const ports = `UDP port${used.length > 1 ? 's' : ''} ${used.join(', ')}`
  // The private address of a node behind NAT may belong to some other host on this node's network.
  if (peer.isBehindNat)
    return {
      cause: 'it is behind NAT, and overlay packets do not get there and back',
      remedy: `open ${ports} on all nodes that are not behind NAT; nodes behind NAT have to be on one LAN`,
    }
  return (await probeTcp(at, port, CONNECT_TIMEOUT_MS)) !== 'silence'
    ? {
        cause: `${at} answers, but overlay packets do not get there and back`,
        remedy: `open ${ports} between all nodes, in both directions`,
      }
    : {
        cause: `${at} does not answer`,
        remedy: `check that the node is up and routable; open ${ports} between all nodes`,
      }
}
