/** Published ports on bridges in the gateway mode "routed": they are opened at the container's address. Pure. */
import type { PortPublication } from '../contract.js'
import type { Target } from '../firewall/host-firewall.js'
import type { RoutedPort } from '../firewall/host-table.js'

/** The ports of a container, by how they are reached. */
export interface SplitPorts {
  /** Those that need a port of the host. */
  readonly mapped: readonly PortPublication[]
  readonly routed: readonly RoutedPort[]
}

/**
 * `target`: the container's addresses. `routed`: those of them that are in the gateway mode "routed". A port that names
 * an address of the host, such as 127.0.0.1, stays a port of the host, so that it is never open to more clients than
 * the user meant.
 */
export function splitRoutedPorts(ports: readonly PortPublication[], target: Target, routed: Target): SplitPorts {
  if (routed.v4 === '' && routed.v6 === '') return { mapped: ports, routed: [] }
  const families = [
    { any: '0.0.0.0', address: target.v4, isRouted: routed.v4 !== '' },
    { any: '::', address: target.v6, isRouted: routed.v6 !== '' },
  ].filter((f) => f.address !== '')
  const split = { mapped: [] as PortPublication[], routed: [] as RoutedPort[] }
  for (const p of ports) {
    const concerned = families.filter((f) => p.hostIp === '' || p.hostIp === f.any)
    if (concerned.length === 0) split.mapped.push(p)
    for (const { any, address, isRouted } of concerned)
      if (isRouted) split.routed.push({ protocol: p.protocol, address, port: p.containerPort })
      else split.mapped.push({ ...p, hostIp: any })
  }
  return split
}
