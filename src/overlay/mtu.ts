import { invalid } from '../common/index.js'
import { BRIDGE_OPTION, mtuOf } from './bridge-options.js'
import type { NetworkRecord } from './contract.js'

/** How many bytes VXLAN over IPv4 adds to a packet. */
export const VXLAN_OVERHEAD = 50

/** How many bytes WireGuard over IPv4 adds to a packet. */
const WIREGUARD_OVERHEAD = 60

/** How much longer the header of IPv6 is than that of IPv4. */
const IPV6_OVERHEAD = 20

/** How the packets of a network travel between nodes. VXLAN inside WireGuard always uses IPv4. */
export interface Encapsulation {
  readonly isOverIpv6: boolean
  readonly isEncrypted: boolean
}

/** How many bytes are added to a container's packet. */
export const overheadOf = ({ isOverIpv6, isEncrypted }: Encapsulation): number =>
  VXLAN_OVERHEAD + (isEncrypted ? WIREGUARD_OVERHEAD : 0) + (isOverIpv6 ? IPV6_OVERHEAD : 0)

/** The MTU of the WireGuard interfaces. */
export const tunnelMtu = (pathMtu: number, isOverIpv6: boolean): number =>
  pathMtu - overheadOf({ isOverIpv6, isEncrypted: true }) + VXLAN_OVERHEAD

/** The kernel removes IPv6 from an interface with a smaller MTU (RFC 8200, 5). */
export const IPV6_MTU_MIN = 1280

/** The MTUs of an overlay network, in bytes. */
export interface OverlayMtus {
  /**
   * The MTU of the network's own devices. If the user has named the path's MTU, it is that, which is more than any
   * packet needs. So interfaces continue to work that were made when containers could use all of it. For the
   * same reason it does not shrink when the node changes to IPv6.
   */
  readonly devices: number
  readonly containers: number
}

/**
 * As with Docker, the MTU option of an overlay network says what the path between nodes carries, and containers have
 * that less the overhead. Without the option, the path's MTU is `linkMtu`. Pure.
 */
export function overlayMtus(
  n: Pick<NetworkRecord, 'options'>,
  linkMtu: number,
  how: Encapsulation = { isOverIpv6: false, isEncrypted: false },
): OverlayMtus {
  const asked = mtuOf(n, 0)
  const path = asked || Math.min(65535, linkMtu)
  const mtuWith = (e: Encapsulation): number => Math.max(68, path - overheadOf(e))
  return { devices: asked || mtuWith({ ...how, isOverIpv6: false }), containers: mtuWith(how) }
}

/** @throws invalid `mtuTooSmall` if containers with this MTU cannot have IPv6 */
export function checkIpv6Mtu(networkName: string, containersMtu: number, how: Encapsulation): void {
  if (containersMtu >= IPV6_MTU_MIN) return
  const needed = IPV6_MTU_MIN + overheadOf(how)
  throw invalid(
    'mtuTooSmall',
    `network ${networkName} has an MTU of ${containersMtu} on this node, and IPv6 needs ${IPV6_MTU_MIN}: create it without --ipv6, or with --opt ${BRIDGE_OPTION.mtu}=${needed}, which fragments packets on a smaller path`,
  )
}
