import type { ClusterMember } from '#proto'
import type { OverlayContext } from '../context.js'
import type { NetworkFault } from '../contract.js'
import { tunnelPorts } from '../encryption/keys.js'
import { mappedAddress } from '../ingress/host-route.js'
import { VXLAN_OVERHEAD } from '../swarm/mtu.js'
import { addressesOf, ENCRYPTED } from '../swarm/network-state.js'
import { isReached } from './exchange.js'
import { fault } from './fault.js'
import type { NetworkHere } from './here.js'
import { tcpAnswer } from './tcp-answer.js'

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
const REFUSE_MS = 1000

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
export async function pathFaults(ctx: Context, networks: readonly NetworkHere[]): Promise<NetworkFault[]> {
  const peers = networks[0]?.peers ?? []
  return (await Promise.all(peers.map((peer) => toPeer(ctx, networks, peer)))).flat()
}

async function toPeer(ctx: Context, all: readonly NetworkHere[], peer: ClusterMember): Promise<NetworkFault[]> {
  const keyless = all.filter((n) => isSecret(n) && !peer.dataPathKeys?.length && isOn(n, peer))
  if (keyless.length > 0) {
    const network = keyless.map((n) => n.record.name).join(', ')
    const cause = 'it has no keys for encrypted networks'
    const remedy = `install wireguard-tools there, and wireguard-go where its kernel has no WireGuard; then restart shoald`
    const others = await toPeer(
      ctx,
      all.filter((n) => !keyless.includes(n)),
      peer,
    )
    return [fault({ kind: 'encryption', network, peer: peer.hostname, cause, remedy }), ...others]
  }
  return cutOrNarrow(ctx, all, peer)
}

const isSecret = (n: NetworkHere): boolean => n.record.options[ENCRYPTED] !== undefined
const isOn = (n: NetworkHere, peer: ClusterMember): boolean =>
  Object.values(n.state.endpoints).some((e) => e.nodeId === peer.nodeId)

async function cutOrNarrow(
  ctx: Context,
  networks: readonly NetworkHere[],
  peer: ClusterMember,
): Promise<NetworkFault[]> {
  const found = await Promise.all(networks.map(async (n) => ({ n, bytes: await carried(ctx, n, peer) })))
  const cut = found.filter((f) => f.bytes === 0).map((f) => f.n)
  if (cut.length > 0) {
    const network = cut.length < networks.length ? cut.map((n) => n.record.name).join(', ') : ''
    return [fault({ kind: 'unreachable', network, peer: peer.hostname, ...(await whyCut(cut, peer)) })]
  }
  return found.flatMap(({ n, bytes }) =>
    bytes === null || bytes >= n.packetMtu
      ? []
      : fault({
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
async function carried(ctx: Context, n: NetworkHere, peer: ClusterMember): Promise<number | null> {
  const there = Object.values(n.state.endpoints).filter((e) => e.nodeId === peer.nodeId && e.ready)
  const source = sourceOf(n)
  if (!source || there.length === 0) return null
  const addresses = there.slice(0, TARGETS).map((e) => addressesOf(e)[0]!)
  const targets = n.record.ingress ? addresses.map(mappedAddress) : addresses
  const reached = await Promise.all(targets.map((to) => isReached(ctx, { ...source, to, bytes: SMALL_BYTES })))
  const to = targets[reached.indexOf(true)]
  if (to === undefined) return 0
  if (await isReached(ctx, { ...source, to, bytes: n.packetMtu })) return n.packetMtu
  const smaller = KNOWN_MTUS.map((m) => m - VXLAN_OVERHEAD).filter((m) => m < n.packetMtu)
  const fits = await Promise.all(smaller.map((bytes) => isReached(ctx, { ...source, to, bytes })))
  return smaller[fits.indexOf(true)] ?? SMALL_BYTES
}

function sourceOf(n: NetworkHere): Source | null {
  if (n.record.ingress) return { netns: null }
  const c = n.containers[0]
  return c ? { netns: c.netns, from: c.attachment.record.ipv4Address || c.attachment.record.ipv6Address } : null
}

/**
 * Finds out why no packet arrives. If the host refuses a connection, it is up and accepts packets of others, so
 * something drops only VXLAN.
 */
async function whyCut(cut: readonly NetworkHere[], peer: ClusterMember): Promise<{ cause: string; remedy: string }> {
  const { port } = cut[0]!.wire
  const at = peer.dataPathAddress
  const used = [...(cut.every(isSecret) ? [] : [port]), ...(cut.some(isSecret) ? tunnelPorts(port) : [])]
  const ports = `UDP port${used.length > 1 ? 's' : ''} ${used.join(', ')}`
  return (await tcpAnswer(at, port, REFUSE_MS)) !== 'silence'
    ? {
        cause: `${at} answers, but overlay packets do not get there and back`,
        remedy: `open ${ports} between all nodes, in both directions`,
      }
    : {
        cause: `${at} does not answer`,
        remedy: `check that the node is up and routable; open ${ports} between all nodes`,
      }
}
