// The routes of containers to the other subnets of their overlay network. The network's namespace on the sender's node
// forwards the packets.
import type { Network } from '#proto'
import type { EndpointRecord } from '../contract.js'
import { isV6 } from '../ip.js'
import { hasErrno, type LinkOperation, type NetNative } from '../native.js'
import { segmentOf, subnetsOf } from './segments.js'

type Endpoint = Pick<EndpointRecord, 'interfaceName' | 'ipv4Address' | 'ipv6Address'>

export interface SubnetRoute {
  readonly to: string
  /** Without it, the subnet is on-link. */
  readonly via?: string
  readonly dev: string
}

/** Above that of a directly connected subnet, so that the route of another network with these addresses stays. */
const METRIC = 1024

/**
 * A route to each subnet that the endpoint is not in: by its own subnet's gateway for IPv4, and on-link for IPv6 (see
 * `ipv6RoutingPlan`). The ingress network needs none, since only the routing mesh sends to its tasks. Pure.
 */
export function subnetRoutes(network: Network, endpoint: Endpoint): SubnetRoute[] {
  if (network.spec?.ingress) return []
  const subnets = subnetsOf(network)
  return [endpoint.ipv4Address, endpoint.ipv6Address].flatMap((address) => {
    const own = address && segmentOf(subnets, address)
    if (!own) return []
    return subnets
      .filter(({ subnet }) => subnet !== own.subnet && isV6(subnet) === isV6(address))
      .map(({ subnet }) => ({ to: subnet, ...(!isV6(address) && { via: own.gateway }), dev: endpoint.interfaceName }))
  })
}

/** Idempotent. A container that has exited, or whose interface is gone, down or without its address, gets none. */
export async function addSubnetRoutes(
  native: Pick<NetNative, 'netLink'>,
  netns: string,
  routes: readonly SubnetRoute[],
): Promise<void> {
  if (routes.length === 0) return
  const tolerate = ['ENODEV', 'ENETDOWN', 'ENETUNREACH', 'EHOSTUNREACH', 'EACCES']
  try {
    await native.netLink(
      netns,
      routes.map((route): LinkOperation => ({ op: 'routeReplace', ...route, metric: METRIC, tolerate })),
    )
  } catch (e) {
    if (!hasErrno(e, 'ENOENT', 'EINVAL')) throw e
  }
}
