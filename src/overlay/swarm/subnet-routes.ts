// Containers reach the other subnets of their overlay network by their own subnet's gateway, which is in the network's
// namespace on their node.
import type { EndpointRecord } from '../contract.js'
import { hasErrno, type LinkOperation, type NetNative } from '../native.js'
import { type Segment, segmentOf } from './segments.js'

type Endpoint = Pick<EndpointRecord, 'interfaceName' | 'ipv4Address' | 'ipv6Address'>

export interface SubnetRoute {
  readonly to: string
  readonly via: string
  readonly dev: string
}

/** Above that of a directly connected subnet, so that the route of another network with these addresses stays. */
const METRIC = 1024

/** Whether containers need routes between the network's subnets. On the ingress network only the mesh sends to them. */
export const hasSubnetRoutes = (network: { readonly ingress: boolean }, segments: readonly Segment[]): boolean =>
  !network.ingress && segments.length > 1

/** The routes of a container to the subnets that its endpoint is not in. Pure. */
export function subnetRoutes(segments: readonly Segment[], endpoint: Endpoint): SubnetRoute[] {
  const own = segmentOf(segments, endpoint.ipv4Address || endpoint.ipv6Address)
  if (!own) return []
  return segments
    .filter(({ subnet }) => subnet !== own.subnet)
    .map(({ subnet }) => ({ to: subnet, via: own.gateway, dev: endpoint.interfaceName }))
}

/** Idempotent. A container that has exited, or whose interface is gone, down or without its address, gets none. */
export async function addSubnetRoutes(
  native: Pick<NetNative, 'netLink'>,
  netns: string,
  routes: readonly SubnetRoute[],
): Promise<void> {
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
