import type { LocalNetworkSpec, NetworkRecord } from './contract.js'
import { type BridgeState, GATEWAY_MODES, type GatewayMode } from './firewall/host-table.js'
import { formatIp, isV6, parseIp } from './ip.js'

/** Options by which Docker's clients set up a bridge network. */
export const BRIDGE_OPTION = {
  name: 'com.docker.network.bridge.name',
  icc: 'com.docker.network.bridge.enable_icc',
  masquerade: 'com.docker.network.bridge.enable_ip_masquerade',
  hostBinding: 'com.docker.network.bridge.host_binding_ipv4',
  sourceAddress: 'com.docker.network.host_ipv4',
  sourceAddress6: 'com.docker.network.host_ipv6',
  gatewayMode4: 'com.docker.network.bridge.gateway_mode_ipv4',
  gatewayMode6: 'com.docker.network.bridge.gateway_mode_ipv6',
  inhibitIpv4: 'com.docker.network.bridge.inhibit_ipv4',
  interfacePrefix: 'com.docker.network.container_iface_prefix',
  isDefault: 'com.docker.network.bridge.default_bridge',
  mtu: 'com.docker.network.driver.mtu',
} as const

/**
 * The device of the default network. With Docker's name for it, a dockerd that is installed later would use it as its
 * own.
 */
export const defaultBridge = (instance: string): string => `${instance}0`
/** The network by which containers of cluster networks reach the outside, with the name that clients know. */
export const EGRESS_NETWORK = 'docker_gwbridge'
/** The device of that network. */
export const egressBridge = (instance: string): string => `${instance}_gwbridge`
/** How that network is made. Containers of different cluster networks share it, and must not reach each other there. */
export const egressSpec = (instance: string): LocalNetworkSpec => ({
  name: EGRESS_NETWORK,
  driver: 'bridge',
  internal: false,
  attachable: false,
  ipv6: false,
  ipam: { driver: 'default', options: {}, pools: [] },
  options: {
    [BRIDGE_OPTION.name]: egressBridge(instance),
    [BRIDGE_OPTION.icc]: 'false',
    [BRIDGE_OPTION.masquerade]: 'true',
  },
  labels: {},
  configOnly: false,
  configFrom: null,
})
/** Earlier names of both devices. Older networks keep them as long as dockerd does not want them. */
export const DOCKERS_BRIDGES = ['docker0', 'docker_gwbridge']

const isOn = (value: string | undefined): boolean => value === undefined || /^(true|1|t|yes|on)$/i.test(value)

/** The name of a network's bridge. */
export const bridgeName = (n: NetworkRecord): string => n.options[BRIDGE_OPTION.name] || `br-${n.id.slice(0, 12)}`

/** Whether this is the default network. */
export const isDefaultBridge = (n: NetworkRecord): boolean => n.options[BRIDGE_OPTION.isDefault] === 'true'

/** Whether endpoints reach each other directly. */
export const isInterConnected = (n: NetworkRecord): boolean => isOn(n.options[BRIDGE_OPTION.icc])

/** The network's MTU in bytes, or `standard` if it has none of its own. */
export const mtuOf = (n: Pick<NetworkRecord, 'options'>, standard: number): number => {
  const mtu = Number(n.options[BRIDGE_OPTION.mtu])
  return Number.isInteger(mtu) && mtu >= 68 && mtu <= 65535 ? mtu : standard
}

/** Older versions stored the option without a check. An invalid value counts as "nat", as it did there. */
export function gatewayMode(n: Pick<NetworkRecord, 'options' | 'internal'>, family: 4 | 6): GatewayMode {
  const given = n.options[family === 4 ? BRIDGE_OPTION.gatewayMode4 : BRIDGE_OPTION.gatewayMode6]
  return GATEWAY_MODES.find((mode) => mode === given && (mode === 'isolated') === n.internal) ?? 'nat'
}

/** Whether the bridge has the gateway address of this family. */
export const hasHostAddress = (n: NetworkRecord, family: 4 | 6): boolean =>
  gatewayMode(n, family) !== 'isolated' && (family === 6 || !isOn(n.options[BRIDGE_OPTION.inhibitIpv4] ?? 'false'))

/** What the host's table has to know of the network's bridge. */
export const bridgeState = (n: NetworkRecord): BridgeState => ({
  bridge: bridgeName(n),
  subnet: n.ipam.pools.find((p) => !isV6(p.subnet))?.subnet ?? '',
  subnet6: n.ipam.pools.find((p) => isV6(p.subnet))?.subnet ?? '',
  masquerade: isOn(n.options[BRIDGE_OPTION.masquerade]),
  sourceAddress: n.options[BRIDGE_OPTION.sourceAddress] ?? '',
  sourceAddress6: validIpv6(n.options[BRIDGE_OPTION.sourceAddress6]),
  gatewayMode4: gatewayMode(n, 4),
  gatewayMode6: gatewayMode(n, 6),
  internal: n.internal,
  interConnected: isInterConnected(n),
})

/** The address in its normal form; "" if the text is no IPv6 address. */
export function validIpv6(text = ''): string {
  const ip = text.includes('%') ? null : parseIp(text)
  return ip?.bits === 128 ? formatIp(ip) : ''
}
