import type { ClusterMember } from '#proto'
import type { NetworkRecord } from '../contract.js'
import { type Slot, tunnelAddress } from '../encryption/wireguard-keys.js'
import { isV6 } from '../ip.js'
import { overlayMtus } from '../mtu.js'
import type { NetNative } from '../native.js'
import type { Underlay } from './membership.js'
import type { VxlanConfig } from './overlay-sandbox.js'

type Listings = Pick<NetNative, 'netAddresses' | 'netLinks' | 'netRoutes'>

type Path = Pick<Underlay, 'address' | 'isOverIpv6' | 'isAddressMapped' | 'mtu' | 'lastLinkMtu'>

const MAIN_TABLE = 254

/** The MTU of the path to other nodes: the cluster's, or else that of the interface that packets leave by. */
export async function underlayMtu(native: Listings, underlay: Path): Promise<number> {
  const { address, isAddressMapped, mtu, lastLinkMtu = 1500 } = underlay
  if (mtu > 0) return mtu
  const defaultRoute = underlay.isOverIpv6 ? '::/0' : 'default'
  const dev = isAddressMapped
    ? (await native.netRoutes(null)).find((r) => r.to === defaultRoute && r.table === MAIN_TABLE)?.dev
    : (await native.netAddresses(null)).find((a) => a.address === address)?.dev
  return (dev ? (await native.netLinks(null)).find((l) => l.name === dev)?.mtu : undefined) ?? lastLinkMtu
}

/** The MTU of the interface that has the address. For an address that is on none, that of the default route. */
export async function linkMtuOf(native: Listings, address: string): Promise<number> {
  const isAddressMapped = !(await native.netAddresses(null)).some((a) => a.address === address)
  return underlayMtu(native, { address, isAddressMapped, isOverIpv6: isV6(address), mtu: 0 })
}

/** What a network's VXLAN devices are made with, and the largest packet of its containers. */
export async function vxlanConfigOf(
  native: Listings,
  n: NetworkRecord,
  underlay: Underlay,
  usesTunnels: boolean,
): Promise<{ readonly wire: VxlanConfig; readonly packetMtu: number }> {
  const { isOverIpv6 } = underlay
  const { devices, containers } = overlayMtus(n, await underlayMtu(native, underlay), {
    isOverIpv6,
    isEncrypted: usesTunnels,
  })
  // The route chooses the source: the tunnel's own address, or the one that a router translates.
  const anySource = isOverIpv6 && !usesTunnels ? '::' : ''
  const local = usesTunnels || underlay.isAddressMapped ? anySource : underlay.address
  return { wire: { port: underlay.port, local, mtu: devices }, packetMtu: containers }
}

/** Whether devices that were made with one can serve for the other. */
export const sameVxlanConfig = (a: VxlanConfig, b: VxlanConfig): boolean =>
  a.port === b.port && a.local === b.local && a.mtu === b.mtu

/** The node with its tunnel address as data path address. Without a tunnel it is unreachable. */
export const throughTunnel = (m: ClusterMember, slot: Slot): ClusterMember => ({
  ...m,
  dataPathAddress: m.dataPathKeys?.[slot] && m.ingressIndex > 0 ? tunnelAddress(m.ingressIndex, slot) : '',
})
