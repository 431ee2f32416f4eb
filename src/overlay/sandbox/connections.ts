// Reads the connections that the kernel tracks in a container's namespace.
import type { ClusterNetworkProvider } from '../cluster-network-provider.js'
import type { ServiceConnections } from '../contract.js'
import { hasErrno, type NetNative, type TrackedConnection } from '../native.js'
import type { SandboxState } from './sandbox-state.js'

/** The ports of DNS and NTP, which carry no requests of clients. */
const IGNORED_PORTS = [53, 123]

/** A container's own addresses. */
interface OwnAddresses {
  /** The container's addresses on the bridge by which it reaches the outside. */
  readonly egress: readonly string[]
  /** The container's addresses on overlay networks, without the ingress and gateway networks. */
  readonly overlay: readonly string[]
}

/** Returns the connections of a service's container. One that has just stopped has none. */
export async function readConnections(
  native: Pick<NetNative, 'netConntrackList'>,
  cluster: Pick<ClusterNetworkProvider, 'get'>,
  { netns, attachments, owner }: SandboxState,
): Promise<ServiceConnections> {
  const connections = await native.netConntrackList(netns!).catch((error: unknown) => {
    if (hasErrno(error, 'ENOENT', 'EINVAL')) return []
    throw error
  })
  const addressesOf = (isEgress: boolean): string[] =>
    attachments.flatMap(({ hidden, record: { networkId, ipv4Address, ipv6Address } }) => {
      const network = cluster.get(networkId)
      return Boolean(hidden) === isEgress && !network?.ingress && !network?.isGateway ? [ipv4Address, ipv6Address] : []
    })
  const addresses = { egress: addressesOf(true), overlay: addressesOf(false) }
  return { serviceId: owner!.serviceId, ...classifyConnections(connections, addresses) }
}

/** Says whether a container has connected to the outside, and whether other containers have connected to it. Pure. */
export function classifyConnections(
  connections: readonly TrackedConnection[],
  { egress, overlay }: OwnAddresses,
): Omit<ServiceConnections, 'serviceId'> {
  const own = [...egress, ...overlay]
  return {
    hasOutbound: connections.some(
      ({ source, destination, port }) =>
        egress.includes(source) && !own.includes(destination) && !IGNORED_PORTS.includes(port),
    ),
    hasInbound: connections.some(({ source, destination }) => overlay.includes(destination) && !own.includes(source)),
  }
}
