// The services that share volumes with one that is being admitted (`ServiceChange.otherServices`).
import { Service } from '#proto'
import type { PlannedSpecs } from '../feature/index.js'
import { specName } from '../objects/index.js'
import { sampleTasksByVolume } from '../objects/volume-uses.js'
import type { ReadView } from '../store/index.js'

type ServicesByVolume = ReadonlyMap<string, readonly Service[]>

/** The index of each deployment's planned services. It is built on first use. */
const plannedIndexes = new WeakMap<PlannedSpecs, ServicesByVolume>()

/** Returns the services other than `own` that use one of the volumes or groups once the planned changes are made. */
export function otherServices(
  view: ReadView,
  own: Service,
  volumes: readonly string[],
  planned?: PlannedSpecs,
): Service[] {
  const unchanged = view.servicesUsingVolumes(volumes).filter((service) => !planned?.specs.has(specName(service.spec)))
  const changed = planned ? volumes.flatMap((name) => plannedIndex(view, planned).get(name) ?? []) : []
  return [...unchanged, ...new Set(changed)].filter((service) => specName(service.spec) !== specName(own.spec))
}

function plannedIndex(view: ReadView, planned: PlannedSpecs): ServicesByVolume {
  const known = plannedIndexes.get(planned)
  if (known) return known
  const index = new Map<string, Service[]>()
  for (const [name, spec] of planned.specs) {
    const service = { ...(view.byName('service', name) ?? Service.create({ id: name })), spec }
    for (const volume of sampleTasksByVolume(service).keys()) index.getOrInsert(volume, []).push(service)
  }
  plannedIndexes.set(planned, index)
  return index
}
