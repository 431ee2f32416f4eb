// Decides whether the services of a volume with automatic failover can be fenced. Pure.
import type { Service, Volume } from '#proto'
import { failoverMaxLossMs, MAX_LOSS_LABEL } from '../../common/index.js'
import { fenceObstacle } from '../../common/rules/volume-failover.js'
import { GROUP_LABEL } from '../../common/rules/volume-group.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { networksOf } from '../objects/index.js'
import { effectiveLabels, indexWith } from './effective-labels.js'
import { findVolume, volumeName } from './lookup.js'
import { mountsNamedVolume, sampleTask, sampleTasksByVolume, wantedHomeUses } from './uses.js'
import type { VolumeIndex } from './volume-index.js'

type View = VolumeIndex['view']

/**
 * Returns why a volume's home would refuse to start tasks if the service were stored like this, with the remedy. Null if it
 * would not. Updates and all kinds of rollback ask this before they stop a task.
 */
export function fenceConflict(view: View, next: Service): string | null {
  if (!mountsNamedVolume(next.spec)) return null
  const index = indexWith(view, next)
  const mounted = [...sampleTasksByVolume(next).keys()].flatMap((name) => findVolume(view, name) ?? [])
  for (const volume of new Set(mounted)) {
    const users = index.services(volumeName(volume))
    if (!users.some(({ service }) => obstacleOf(service))) continue
    if (!users.some(({ service }) => service === next) || !failoverMaxLossMs(effectiveLabels(index, volume))) continue
    const isAdded = !failoverMaxLossMs(volume.spec?.annotations?.labels)
    // Without a standby it is not armed, so the tasks start.
    if (!isAdded && volume.standby === null) continue
    const unfenced = (isAdded ? users.map(({ service }) => service) : [next]).find(obstacleOf)
    if (!unfenced) continue
    const isOnMount = users.some(({ service, use }) => service === next && failoverMaxLossMs(use.labels))
    return conflictText(volumeName(volume), unfenced, isOnMount ? REMEDY : keptLabelRemedy(volume))
  }
  return null
}

/** Returns the same for the labels that mounts ask for, also of volumes and groups that do not exist yet. */
export function requestedFenceConflict(view: View, next: Service): string | null {
  if (!mountsNamedVolume(next.spec)) return null
  const index = indexWith(view, next)
  for (const own of wantedHomeUses(view, sampleTask(next))) {
    if (!failoverMaxLossMs(own.labels) && !obstacleOf(next)) continue
    const users = [{ service: next, use: own }, ...index.services(own.name)]
    const unfenced = users.find(({ service }) => obstacleOf(service))?.service
    if (unfenced && users.some(({ use }) => failoverMaxLossMs(use.labels)))
      return conflictText(own.name, unfenced, REMEDY)
  }
  return null
}

/** Names a service that mounts the volume or group and cannot be fenced, with the setting that prevents it; "" if there is none. */
export function unfencedServiceText(index: VolumeIndex, name: string): string {
  const service = index.services(name).find((user) => obstacleOf(user.service))?.service
  return service ? `service ${service.spec?.annotations?.name} ${obstacleOf(service)}` : ''
}

const REMEDY = 'remove that or the label'

function keptLabelRemedy(volume: Volume): string {
  const labels = isGroup(volume) ? `${GROUP_LABEL} and the group's other labels` : 'its other labels'
  return `the volume keeps that label even if this mount lacks it. To remove the label, first deploy all mounts with ${labels}, but without ${MAX_LOSS_LABEL}`
}

const conflictText = (volume: string, service: Service, remedy: string): string =>
  `volume ${volume}: ${MAX_LOSS_LABEL} needs tasks that can be fenced, and service ${service.spec?.annotations?.name} ${obstacleOf(service)}: ${remedy}`

const obstacleOf = ({ spec }: Service): string =>
  fenceObstacle({
    networks: networksOf(spec).map((network) => network.target),
    isPrivileged: spec?.task?.container?.host?.privileged ?? false,
    addedCapabilities: spec?.task?.container?.capabilityAdd ?? [],
  })
