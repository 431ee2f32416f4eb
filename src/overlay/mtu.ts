import { invalid } from '../common/index.js'
import { BRIDGE_OPTION, mtuOf } from './bridge-options.js'
import type { NetworkRecord } from './contract.js'

/** How many bytes VXLAN over IPv4 adds to a packet. */
export const VXLAN_OVERHEAD = 50

/** The kernel removes IPv6 from an interface with a smaller MTU (RFC 8200, 5). */
export const IPV6_MTU_MIN = 1280

/** The MTUs of an overlay network, in bytes. */
export interface OverlayMtus {
  /**
   * The MTU of the network's own devices. If the user has named the path's MTU, it is that, which is more than any
   * packet needs. So interfaces continue to work that were made when containers could use all of it.
   */
  readonly devices: number
  readonly containers: number
}

/**
 * As with Docker, the MTU option of an overlay network says what the path between nodes carries, and containers have
 * that less what VXLAN adds. Without the option, the path's MTU is `linkMtu`.
 * `tunnelOverhead`: what encryption adds. Pure.
 */
export function overlayMtus(n: Pick<NetworkRecord, 'options'>, linkMtu: number, tunnelOverhead = 0): OverlayMtus {
  const asked = mtuOf(n, 0)
  const path = asked || Math.min(65535, linkMtu)
  const containers = Math.max(68, path - VXLAN_OVERHEAD - tunnelOverhead)
  return { devices: asked || containers, containers }
}

/** @throws invalid `mtuTooSmall` if containers with this MTU cannot have IPv6 */
export function checkIpv6Mtu(networkName: string, containersMtu: number, tunnelOverhead: number): void {
  if (containersMtu >= IPV6_MTU_MIN) return
  const needed = IPV6_MTU_MIN + VXLAN_OVERHEAD + tunnelOverhead
  throw invalid(
    'mtuTooSmall',
    `network ${networkName} has an MTU of ${containersMtu} on this node, and IPv6 needs ${IPV6_MTU_MIN}: create it without --ipv6, or with --opt ${BRIDGE_OPTION.mtu}=${needed}, which fragments packets on a smaller path`,
  )
}
