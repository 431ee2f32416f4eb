import { notFound } from '../common/errors.js'
import type { ContainerSource, ImageSource, Inventory } from './contract.js'
import { matchesReference, referencedContainers } from './references.js'

/** The objects that the user has chosen. */
export type Selection = Pick<Inventory, 'images' | 'volumes' | 'networks' | 'containers'>

const SHORTEST_ID = 4

/**
 * Selects objects by name or id, with everything that they need. Without names it selects all. @throws notFound for a
 * name that nothing has
 */
export function select(all: Inventory, names: readonly string[]): Selection {
  if (names.length === 0) return all
  const isId = (id: string, name: string): boolean =>
    name.length >= SHORTEST_ID && id.replace('sha256:', '').startsWith(name.replace('sha256:', ''))
  const containers = new Set<ContainerSource>()
  const images = new Set<ImageSource>()
  const volumes = new Set<string>()
  const networks = new Set<string>()
  const add = (c: ContainerSource): void => {
    if (containers.has(c)) return
    containers.add(c)
    for (const i of all.images) if (i.id === c.image) images.add(i)
    for (const m of c.mounts) volumes.add(m.name)
    for (const n of Object.keys(c.endpoints)) networks.add(n)
    for (const reference of referencedContainers(c))
      for (const other of all.containers) if (matchesReference(other, reference)) add(other)
  }
  for (const name of names) {
    const tag = /[:@][^/]*$/.test(name) ? name : `${name}:latest`
    const found = {
      containers: all.containers.filter((c) => c.name === name || isId(c.id, name)),
      images: all.images.filter((i) => i.tags.includes(tag) || isId(i.id, name)),
      volumes: all.volumes.filter((v) => v.name === name),
      networks: all.networks.filter((n) => n.name === name || isId(n.id, name)),
    }
    if (Object.values(found).every((f) => f.length === 0)) {
      const left = all.left.find((l) => l.name === name)
      throw notFound(
        'noSuchObject',
        left ? `${name} cannot be taken over: ${left.reason}` : `docker has nothing called ${name}`,
      )
    }
    found.containers.forEach(add)
    for (const i of found.images) images.add(i)
    for (const v of found.volumes) volumes.add(v.name)
    for (const n of found.networks) networks.add(n.name)
  }
  return {
    containers: all.containers.filter((c) => containers.has(c)),
    images: all.images.filter((i) => images.has(i)),
    volumes: all.volumes.filter((v) => volumes.has(v.name)),
    networks: all.networks.filter((n) => networks.has(n.name)),
  }
}
