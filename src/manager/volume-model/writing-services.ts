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
export function writingServices(view: ReadView, volume: Volume): Service[] {
  const services = view.list('service')
  const keys = new Map(services.map((service) => [service.id, [stackKey(service), ...networkIds(view, service)]]))
  const members = new Map<string, string[]>()
  for (const [id, own] of keys) for (const key of own) members.getOrInsert(key, []).push(id)
  const found = new Set(view.servicesUsingVolumes(memberNames(view, volume)).map(({ id }) => id))
  for (const id of found)
    for (const key of keys.get(id) ?? []) {
      for (const other of members.get(key) ?? []) found.add(other)
      members.delete(key)
    }
  return services.filter(({ id }) => found.has(id))
}

const stackKey = ({ id, spec }: Service): string => (stackOf(spec) ? `stack/${stackOf(spec)}` : `service/${id}`)

/** The routing mesh and the gateway's network do not connect services with each other. */
function networkIds(view: ReadView, service: Service): string[] {
  // Until an update has ended, some tasks have the earlier networks.
  const earlier = isUpdating(service) || isPaused(service) ? networksOf(service.previousSpec) : []
  return [...networksOf(service.spec), ...earlier].flatMap(({ target }) => {
    const network = view.get('network', target) ?? view.byName('network', target)
    return !network || network.spec?.ingress || network.spec?.gateway ? [] : network.id
  })
}
