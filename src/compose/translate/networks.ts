import { virtualIpKey } from '../../common/api/compose-options.js'
import { inRange, parseIp } from '../../common/ip.js'
import type { Network, Service } from '../model.js'
import type { Project } from '../project.js'
import { hasReplicas, mapServices, mapValues } from './map-services.js'
import { swarmServiceName, validName } from './names.js'

/** The networks that every node has. They have no aliases. */
export const PREDEFINED_NETWORKS: readonly string[] = ['host', 'none', 'bridge']

/** The options of a bridge, with the values that describe an overlay network too. */
export const BRIDGE_DEFAULTS: Readonly<Record<string, string>> = {
  'com.docker.network.bridge.enable_icc': 'true',
  'com.docker.network.bridge.enable_ip_masquerade': 'true',
  'com.docker.network.bridge.host_binding_ipv4': '0.0.0.0',
  'com.docker.network.bridge.default_bridge': 'false',
}

/** Makes overlay networks of the project's bridges, with the names and fixed addresses that containers have on them. */
export function withOverlayNetworks(p: Project, unattachable: readonly string[]): Project {
  const networks = mapValues(p.networks, (network, key) => (network.external ? network : overlay(p, key, unattachable)))
  const { services } = mapServices(p, (s, name): Service => {
    const mode = s.network_mode === 'default' ? 'bridge' : s.network_mode
    if (!mode) return { ...s, networks: withAliases(p, name) }
    // No key in a file has a colon.
    const key = `network_mode:${mode}`
    networks[key] = { name: mode, external: true }
    return { ...s, network_mode: undefined, networks: { [key]: null } }
  })
  return { ...p, services, networks }
}

function overlay(p: Project, key: string, unattachable: readonly string[]): Network {
  const network = p.networks[key]!
  const name = validName(network.name!)
  const options = Object.entries(network.driver_opts ?? {}).filter(([option]) => !(option in BRIDGE_DEFAULTS))
  const config = network.ipam?.config?.map((pool) => ({
    ...pool,
    aux_addresses: { ...pool.aux_addresses, ...fixedAddresses(p, key, pool.subnet) },
  }))
  return {
    ...network,
    name,
    driver: 'overlay',
    driver_opts: Object.fromEntries(options),
    // Any container can connect to a bridge.
    attachable: network.attachable ?? (network.driver !== 'overlay' && !unattachable.includes(name)),
    ipam: network.ipam && { ...network.ipam, config },
  }
}

/** The auxiliary addresses that make the fixed addresses in a subnet the virtual IPs of their services. */
function fixedAddresses(p: Project, key: string, subnet: string | undefined): Record<string, string> {
  // A network cannot be changed when another profile is enabled.
  const entries = Object.entries({ ...p.disabled, ...p.services }).flatMap(([name, { networks }]) =>
    [networks?.[key]?.ipv4_address, networks?.[key]?.ipv6_address]
      .filter((address) => address && isInSubnet(address, subnet))
      .map((address) => [virtualIpKey(swarmServiceName(p, name)), address]),
  )
  return Object.fromEntries(entries)
}

/** Whether an address is in a subnet. False if either is malformed. */
export const isInSubnet = (address: string, subnet = ''): boolean =>
  parseIp(address) !== null && inRange(address, subnet)

/** A service's networks, with the name of its container as an alias. */
function withAliases(p: Project, name: string): Service['networks'] {
  const s = p.services[name]!
  const containerName = s.container_name ?? (hasReplicas(s) ? [] : [p.name, name, 1].join(p.separator))
  const isRenamed = swarmServiceName(p, name) !== `${p.name}_${name}`
  return mapValues(s.networks ?? {}, (endpoint, key) => {
    if (PREDEFINED_NETWORKS.includes(p.networks[key]?.name ?? '')) return endpoint
    const aliases = new Set([endpoint?.aliases ?? [], containerName].flat())
    // Every service of a stack gets its key as an alias.
    if (isRenamed) aliases.add(name)
    else if (!endpoint?.aliases?.includes(name)) aliases.delete(name)
    return { ...endpoint, aliases: [...aliases] }
  })
}
