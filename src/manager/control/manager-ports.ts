import { PortProtocol, type ServiceSpec } from '#proto'
import { parseHostPort } from '../../common/host-port.js'
import { badSpec, hostnameOf, ingressPortsOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

const tcpIngressPorts = (spec: ServiceSpec | null): number[] =>
  ingressPortsOf(spec?.endpoint?.ports)
    .filter((p) => p.protocol === PortProtocol.TCP)
    .map((p) => p.publishedPort)

/**
 * Refuses a new port of the routing mesh that a manager listens on. A daemon restores the mesh before it starts its
 * manager, so the service would take the port at the next restart.
 *
 * @throws invalid
 */
export function checkManagerPorts(view: ReadView, spec: ServiceSpec, stored: ServiceSpec | null): void {
  const added = new Set(tcpIngressPorts(spec))
  for (const port of tcpIngressPorts(stored)) added.delete(port)
  if (added.size === 0) return
  for (const node of view.list('node')) {
    const port = parseHostPort(node.managerStatus?.address ?? '')?.port ?? Number.NaN
    if (port > 0 && added.has(port))
      throw badSpec(
        `port '${port}' is already in use by the swarm manager on ${hostnameOf(node)}: publish another port`,
      )
  }
}
