import type { Project } from '../project.js'
import type { Mount } from '../service-fields.js'
import { mapServices, serviceOfContainer } from './map-services.js'
import { validName } from './names.js'

/** Parses an entry of `volumes_from`. The service is undefined for a container outside the project. */
export function parseVolumesFrom(p: Project, entry: string): { service: string | undefined; isReadOnly: boolean } {
  const [first = '', second = ''] = entry.split(':')
  return { service: first === 'container' ? serviceOfContainer(p, second) : first, isReadOnly: entry.endsWith(':ro') }
}

/** The services whose mounts others inherit. */
export const volumesFromSources = (p: Project): string[] =>
  Object.values(p.services).flatMap((s) =>
    (s.volumes_from ?? []).flatMap((entry) => parseVolumesFrom(p, entry).service ?? []),
  )

/** Replaces `volumes_from` by the other service's mounts. Its anonymous volumes get names, so that both can mount them. */
export function withVolumesFrom(p: Project, imageVolumes?: ReadonlyMap<string, readonly string[]>): Project {
  const sources = new Set(volumesFromSources(p))
  const volumes = { ...p.volumes }
  const resolved = new Map<string, Mount[]>()
  const withName = (service: string, mount: Mount): Mount => {
    if (mount.type !== 'volume' || mount.source) return mount
    const source = validName(`${service}${mount.target}`)
    volumes[source] ??= { name: `${p.name}_${source}` }
    return { ...mount, source }
  }
  const mountsOf = (name: string): Mount[] => {
    const s = p.services[name]
    if (!s || resolved.has(name)) return resolved.get(name) ?? []
    // References to containers can form a cycle.
    resolved.set(name, [])
    const inherited = (s.volumes_from ?? []).flatMap((entry) => {
      const { service, isReadOnly } = parseVolumesFrom(p, entry)
      const mounts = mountsOf(service!).filter(({ type }) => type !== 'tmpfs')
      return mounts.map((mount) => (isReadOnly ? { ...mount, read_only: true } : mount))
    })
    const ofImage = (imageVolumes?.get(name) ?? []).map((target): Mount => ({ type: 'volume', target }))
    const all = [...ofImage, ...inherited, ...(s.volumes ?? [])]
    const mounts = [...new Map(all.map((mount) => [mount.target?.replace(/\/+$/, ''), mount])).values()]
    resolved.set(name, sources.has(name) ? mounts.map((mount) => withName(name, mount)) : mounts)
    return resolved.get(name)!
  }
  const { services } = mapServices(p, (s, name) =>
    s.volumes_from || sources.has(name) ? { ...s, volumes: mountsOf(name), volumes_from: undefined } : s,
  )
  return { ...p, services, volumes }
}
