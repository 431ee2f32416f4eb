// `network_mode`, `pid` and `ipc` with the value `service:NAME`.
import type { Service } from '../model.js'
import type { Project } from '../project.js'
import { serviceOfContainer } from './map-services.js'
import { swarmServiceName } from './names.js'

/** The keys that can name another service, with their fields in the Compose options. */
export const NAMESPACE_KEYS = [
  ['network_mode', 'NetworkService'],
  ['pid', 'PidService'],
  ['ipc', 'IpcService'],
] as const

const WITH_LABEL = 'shoal.placement.with'

/** The service that `service:NAME` or `container:NAME` refers to, if the project has it. */
export function referencedService(p: Project, mode = ''): string | undefined {
  const [kind, name = ''] = mode.split(':')
  if (kind === 'container') return serviceOfContainer(p, name)
  return kind === 'service' && name in p.services ? name : undefined
}

/** Lets services join the namespaces of others, and keeps them on one node. */
export function withSharedNamespaces(p: Project): Project {
  const services = { ...p.services }
  const volumes = { ...p.volumes }
  for (const name of Object.keys(services))
    for (const [key, field] of NAMESPACE_KEYS) {
      const s = services[name]!
      const owner = referencedService(p, s[key])
      if (owner === undefined) continue
      const ownerName = swarmServiceName(p, owner)
      const neighbours = new Set([...(s.deploy?.labels?.[WITH_LABEL]?.split(',') ?? []), ownerName])
      services[name] = {
        ...s,
        [key]: key === 'network_mode' ? 'none' : undefined,
        depends_on: { [owner]: { condition: 'service_started', restart: true }, ...s.depends_on },
        deploy: { ...s.deploy, labels: { ...s.deploy?.labels, [WITH_LABEL]: [...neighbours].join() } },
        composeOptions: { ...s.composeOptions, [field]: ownerName },
      }
      if (!s.volumes?.some(({ type, read_only }) => type === 'volume' || (type === 'bind' && !read_only))) continue
      // The owner starts first, and has to choose the node with this service's data. A volume of both achieves that.
      const source = `${owner}-namespaces`
      volumes[source] = { name: `${p.name}_${source}` }
      for (const member of [name, owner]) services[member] = withEmptyVolume(services[member]!, source)
    }
  return { ...p, services, volumes }
}

function withEmptyVolume(s: Service, source: string): Service {
  const others = (s.volumes ?? []).filter((mount) => mount.source !== source)
  return { ...s, volumes: [...others, { type: 'volume', source, target: `/.shoal/${source}` }] }
}
