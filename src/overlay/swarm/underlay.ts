import type { ClusterMember } from '#proto'
import type { NetworkRecord } from '../contract.js'
import { type Slot, TUNNEL_OVERHEAD, tunnelAddress } from '../encryption/wireguard-keys.js'
import type { NetNative } from '../native.js'
import { overlayMtus } from './mtu.js'
import { ENCRYPTED } from './network-state.js'
import type { VxlanConfig } from './overlay-sandbox.js'

type Listings = Pick<NetNative, 'netAddresses' | 'netLinks'>

/** The MTU of the interface that has the address. Packets to other nodes leave by it. */
export async function underlayMtu(native: Listings, address: string): Promise<number> {
  const dev = (await native.netAddresses(null)).find((a) => a.address === address)?.dev
  return (dev ? (await native.netLinks(null)).find((l) => l.name === dev)?.mtu : undefined) ?? 1500
}

/** What a network's VXLAN devices are made with, and the largest packet of its containers. */
export async function vxlanConfigOf(
  native: Listings,
  n: NetworkRecord,
  self: { readonly address: string; readonly port: number },
): Promise<{ readonly wire: VxlanConfig; readonly packetMtu: number }> {
  const usesEncryption = n.options[ENCRYPTED] !== undefined
  const { devices, containers } = overlayMtus(
    n,
    await underlayMtu(native, self.address),
    usesEncryption ? TUNNEL_OVERHEAD : 0,
  )
  // Through a tunnel, the source is the tunnel's own address.
  return { wire: { port: self.port, local: usesEncryption ? '' : self.address, mtu: devices }, packetMtu: containers }
}

/** Whether devices that were made with one can serve for the other. */
export const sameVxlanConfig = (a: VxlanConfig, b: VxlanConfig): boolean =>
  a.port === b.port && a.local === b.local && a.mtu === b.mtu

/** The node with its tunnel address as data path address. Without a tunnel it is unreachable. */
export const throughTunnel = (m: ClusterMember, slot: Slot): ClusterMember => ({
  ...m,
  dataPathAddress: m.dataPathKeys?.[slot] && m.ingressIndex > 0 ? tunnelAddress(m.ingressIndex, slot) : '',
})
