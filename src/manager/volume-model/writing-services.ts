// Finds the services whose requests can lead to a write to a volume. Pure.
import type { Service, Volume } from '#proto'
import { isPaused, isUpdating, networksOf, stackOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { memberNames } from './lookup.js'

/** Returns the services that mount the volume, and the others of their stacks. */
export function stackServices(view: ReadView, volume: Volume): Service[] {
  const keys = new Set(view.servicesUsingVolumes(memberNames(view, volume)).map(stackKey))
  return view.list('service').filter((service) => keys.has(stackKey(service)))
}

/** Returns those, and the stacks that share a network with them, also by way of a further stack. */
export const writingServices = (view: ReadView, volume: Volume): Service[] =>
  new ConnectedServices(view).ofVolume(volume).flat()

/** Groups the services that a stack or a network connects. The view must not change while it is in use. */
export class ConnectedServices {
  /** The group of each service, by its id. */
  #groups: Map<string, Service[]> | undefined

  constructor(private readonly view: ReadView) {}

  /** Returns the groups of the services that mount the volume. Each is the same array for all volumes. */
  ofVolume(volume: Volume): Service[][] {
    this.#groups ??= groupServices(this.view)
    const users = this.view.servicesUsingVolumes(memberNames(this.view, volume))
    return [...new Set(users.map(({ id }) => this.#groups!.get(id) ?? []))]
  }
}

function groupServices(view: ReadView): Map<string, Service[]> {
  const services = view.list('service')
  const keys = new Map(services.map((service) => [service.id, [stackKey(service), ...networkIds(view, service)]]))
  const members = new Map<string, string[]>()
  for (const [id, own] of keys) for (const key of own) members.getOrInsert(key, []).push(id)
  const groups = new Map<string, Service[]>()
  for (const service of services) {
    const [group, found] = [groups.get(service.id) ?? [], new Set([service.id])]
    group.push(service)
    for (const id of found) {
      groups.set(id, group)
      for (const key of keys.get(id)!) {
        for (const other of members.get(key) ?? []) found.add(other)
        members.delete(key)
      }
    }
  }
  return groups
}

export const stackKey = ({ id, spec }: Service): string => (stackOf(spec) ? `stack/${stackOf(spec)}` : `service/${id}`)

/** The routing mesh and the gateway's network do not connect services with each other. */
function networkIds(view: ReadView, service: Service): string[] {
  // Until an update has ended, some tasks have the earlier networks.
  const earlier = isUpdating(service) || isPaused(service) ? networksOf(service.previousSpec) : []
  return [...networksOf(service.spec), ...earlier].flatMap(({ target }) => {
    const network = view.get('network', target) ?? view.byName('network', target)
    return !network || network.spec?.ingress || network.spec?.gateway ? [] : network.id
  })
}
