import type { EndpointRecord, SandboxOwner } from '../contract.js'

/** A container's endpoint on one of the host's bridges, as the host's policy tables need it. */
export interface BridgeEndpoint extends Pick<EndpointRecord, 'macAddress' | 'ipv4Address' | 'ipv6Address'> {
  /** The bridge's device. */
  readonly bridge: string
  readonly isDefaultBridge: boolean
  /** The host's end of the veth pair. */
  readonly link: string
  /** Null for a container that does not run for a service. */
  readonly owner: SandboxOwner | null
}

/** For each address family: its name in nftables rules, its data type there, and the endpoint's field. */
export const IP_FAMILIES = [
  { protocol: 'ip', type: 'ipv4_addr', field: 'ipv4Address' },
  { protocol: 'ip6', type: 'ipv6_addr', field: 'ipv6Address' },
] as const

/** The hook for frames as a container has sent them: before br_netfilter (priority 0) applies DNAT. */
export const BRIDGE_PREROUTING = 'type filter hook prerouting priority -250; policy accept;'

/** Returns the endpoint's link as a set element. */
export const quotedLink = ({ link }: BridgeEndpoint): string => `"${link}"`
