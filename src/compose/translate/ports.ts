import { storeOfImage } from '../../common/rules/data-stores.js'
import { closeFlags, isLoopback, LOCAL_ADDRESS, openPorts, type PublishedPort } from '../../common/rules/open-ports.js'
import type { Service } from '../model.js'
import type { Project } from '../project.js'
import type { Port } from '../service-fields.js'
import { hostAddress } from '../stack/host-options.js'
import { mapServices } from './map-services.js'
import { swarmServiceName } from './names.js'

/** Leaves the ports that `compose up` would publish. The routing mesh serves 0.0.0.0 and :: with one entry. */
export const withPublishedPorts = (p: Project): Project =>
  mapServices(p, (s) => {
    const keyOf = (port: Port): string => [hostAddress(port), port.published, port.target, port.protocol].join()
    const ports = whyUnpublished(p, s) ? [] : (s.ports ?? [])
    return { ...s, ports: [...new Map(ports.map((port) => [keyOf(port), port])).values()] }
  })

/** Converts a port of a Compose file to the form that the rules for ports take. */
export const publishedPort = (port: Port): PublishedPort => ({
  published: port.published === '0' ? '' : (port.published ?? ''),
  target: Number(port.target),
  protocol: port.protocol ?? 'tcp',
  place: hostAddress(port) ?? (port.mode === 'host' ? 'the nodes of its tasks' : 'every node'),
})

/** The plan's lines for the published ports. Those that are open to other machines come first. */
export const portLines = (p: Project): string[] => [...openPortLines(p), ...restrictedPortLines(p)]

function openPortLines(p: Project): string[] {
  const services = Object.entries(withPublishedPorts(p).services).map(([name, s]) => ({
    name,
    image: s.image ?? '',
    labels: { ...s.labels, ...s.deploy?.labels },
    ports: (s.ports ?? []).filter((port) => !isLoopback(port.host_ip)).map(publishedPort),
  }))
  return openPorts(services).map((group) => {
    const command = `shoal protect ${closeFlags(group, group.service.name).join(' ')}`
    return `P${group.text.slice(1)}: ${group.isRisky ? 'close that with' : 'unless that is intended, run'} "${command}"`
  })
}

function restrictedPortLines(p: Project): string[] {
  return Object.entries(p.services).flatMap(([name, s]) => {
    const node = `the node that "shoal service ps ${swarmServiceName(p, name)}" shows`
    if (s.network_mode === 'host') {
      const store = storeOfImage(s.image)
      const risk = store
        ? `, which exposes ${store.name} to other machines: remove network_mode, or make it listen only on ${LOCAL_ADDRESS}`
        : ''
      return `Ports of ${name}: on the host network of ${node}${risk}`
    }
    const why = whyUnpublished(p, s)
    if (why) return s.ports?.length ? `Ports of ${name}: not published, since ${why}` : []
    return (s.ports ?? []).flatMap((port) => {
      const ip = hostAddress(port)
      if (!ip) return []
      const published = port.published || 'PORT'
      const address = `${ip.includes(':') ? `[${ip}]` : ip}:${published}`
      const remedy = isLoopback(ip)
        ? `Reach it with "ssh -L ${published}:${address} NODE"`
        : 'That node needs this address'
      return `Port ${address} of ${name}: only on ${node}. ${remedy}`
    })
  })
}

/** Returns why Docker publishes no port of a container, or "" if it does. */
export function whyUnpublished(p: Project, { network_mode: mode, networks = {} }: Service): string {
  if (mode) return mode === 'host' || mode === 'none' ? `its network_mode is ${mode}` : ''
  return Object.keys(networks).every((key) => p.networks[key]?.internal) ? 'all its networks are internal' : ''
}
