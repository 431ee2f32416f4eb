// Records who had a DNS name or a volume first, since the specifications alone do not say.
import type { ScopedName, Service } from '#proto'
import { STACK_LABEL } from '../../common/index.js'
import type { AdmittedService, ServiceChange } from '../feature/index.js'
import { adminNames, clusterMs, isUpdating, networksOf, scopedNamesOn, stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { sampleTask, volumeUses } from '../volume-model/index.js'
import { isRestricted } from './caller.js'
import { namesOn, publicNames, shortName } from './dns-names.js'
import { unlabelledOwnVolumes } from './mounts.js'
import { StackScope, shown } from './scope.js'
import { VolumeOwners } from './volume-owners.js'

/** Sets `scopedNames` and `ownVolumes` of a service. */
export function recordOwnership(view: ReadView, change: ServiceChange): AdmittedService {
  const { next } = change
  const stack = stackOf(next.spec)
  if (stack === '') return { service: { ...next, scopedNames: [], ownVolumes: [] }, warnings: [] }
  // A name stays scoped while its owner is away, as between `stack rm` and the next deploy.
  const kept = next.scopedNames.filter(({ networkId, name }) =>
    [next.spec, next.previousSpec, next.stableSpec].some((spec) => namesOn(spec, networkId).includes(name)),
  )
  const added = networksOf(next.spec).flatMap(({ target }) => namesOfOthers(view, change, target))
  const warnings = added.map(
    ({ networkId, name }) =>
      `the name ${shown(name)} belongs to another stack on network ${view.get('network', networkId)?.spec?.annotations?.name}: only stack ${stack} reaches this service by it, and others by ${next.spec!.annotations!.name}`,
  )
  const ownVolumes = unlabelledOwnVolumes(new StackScope(view, stack), next.spec!)
  return { service: { ...next, scopedNames: [...kept, ...added], ownVolumes }, warnings }
}

/** Warns of the volumes that a service declares as its stack's, and that another stack owns. Only an admin can do that. */
export function foreignVolumeWarnings(view: ReadView, service: Service): string[] {
  const stack = stackOf(service.spec)
  const owners = new VolumeOwners(view)
  return volumeUses(sampleTask(service)).flatMap(({ name, labels }) => {
    const owner = labels[STACK_LABEL] === stack ? owners.ownerOf(name) : null
    if (owner === null || owner === stack || !name.startsWith(`${stack}_`)) return []
    return `volume ${name} belongs to stack ${shown(owner)}, and this service uses its data: rename the volume, or declare it as external`
  })
}

/** The service's names on a network that belong to another stack, and are not scoped yet. */
function namesOfOthers(view: ReadView, { old, next, caller }: ServiceChange, networkId: string): ScopedName[] {
  const scoped = scopedNamesOn(next, networkId)
  const isOwner = (other: Service, name: string): boolean => {
    if (
      other.pendingDelete ||
      stackOf(other.spec) === stackOf(next.spec) ||
      !heldNames(other, networkId).includes(name)
    )
      return false
    // Both have it already. Only equal short names, which an earlier version has stored, were not an admin's choice.
    if (old && heldNames(old, networkId).includes(name))
      return (
        isRestricted(caller) &&
        name === shortName(next.spec) &&
        name === shortName(other.spec) &&
        clusterMs(other.meta?.createdAt) < clusterMs(old.meta?.createdAt)
      )
    // `stack deploy` adds the short name by itself, so an admin has not chosen to share it with a deployer.
    return isRestricted(caller) || (name === shortName(next.spec) && isByDeployer(view, other))
  }
  return [...new Set(namesOn(next.spec, networkId))]
    .filter(
      (name) => !scoped.includes(name) && view.servicesUsingNetwork(networkId).some((other) => isOwner(other, name)),
    )
    .map((name) => ({ networkId, name }))
}

/** The public names, with those that an automatic rollback would bring back. */
const heldNames = (service: Service, networkId: string): string[] =>
  [service.spec, ...(isUpdating(service) ? [service.previousSpec, service.stableSpec] : [])].flatMap((spec) =>
    publicNames(service, networkId, spec),
  )

const isByDeployer = (view: ReadView, { author }: Service): boolean => author !== '' && !adminNames(view).has(author)
