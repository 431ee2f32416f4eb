// The labels that apply to a volume, which are not always those of its mounts. Pure.
import { type Service, type Task, UpdateState, type Volume } from '#proto'
import { LABELS } from '../../common/rules/label-table.js'
import type { Labels } from '../../common/rules/labels.js'
import { labelledGroup, memberLabels } from '../../common/rules/volume-group.js'
import { isMember, volumeKind } from '../../common/rules/volume-kind.js'
import { SIZE_LABEL } from '../../common/rules/volume-size.js'
import type { Kind, Tables } from '../objects/store-contract.js'
import { BACKUP_LABEL, isBackupLabel } from './contract.js'
import { mountLabels } from './homes.js'
import { volumeName } from './lookup.js'
import { plannedLabels } from './planned-conversions.js'
import { withKeptSize } from './sizes.js'
import { sampleTask, sampleTasksByVolume, volumeUses } from './uses.js'
import { type ServiceUse, VolumeIndex } from './volume-index.js'

/**
 * Returns the labels that the volume has with the services of this index. The reconciler stores them in the Volume object,
 * where nodes, arming, protection and the forecast read them. To check a change in advance, pass `indexWith`.
 */
export function effectiveLabels(index: VolumeIndex, volume: Volume): Labels {
  const labels = mountedLabels(index, volume)
  const name = volumeName(volume)
  const planned = isMember(volume) ? undefined : plannedLabels(index.view, name)
  // The size of a volume that joins a group is that group's.
  const size = planned && [name, '', null].includes(labelledGroup(planned)) ? planned[SIZE_LABEL] : undefined
  return size === undefined ? labels : { ...labels, [SIZE_LABEL]: size }
}

function mountedLabels(index: VolumeIndex, volume: Volume): Labels {
  const stored = volume.spec?.annotations?.labels ?? {}
  const mounted = mountLabels(index, volumeName(volume))
  switch (volumeKind(volume).type) {
    case 'single':
      return withKeptSize(index, volume, mounted ?? withoutRemovedLabels(index, volumeName(volume), stored))
    case 'group':
      return withKeptSize(index, volume, mounted ?? stored)
    case 'member':
      // A member that is leaving keeps all labels of its mount, since they describe its new copy.
      return volume.move === null ? memberLabels(mounted ?? stored) : stored
  }
}

/** Returns the index that the cluster would have after this service was created, updated or rolled back. */
export function indexWith(view: VolumeIndex['view'], service: Service): VolumeIndex {
  const stored = view.get('service', service.id)
  const withService = (services: readonly Service[]): Service[] =>
    stored ? services.map((other) => (other.id === service.id ? service : other)) : [...services, service]
  const servicesUsingVolumes = (names: readonly string[]): Service[] => {
    const isUser = (other: Service): boolean => names.some((name) => sampleTasksByVolume(other).has(name))
    const users = view.servicesUsingVolumes(names)
    // The oldest service's labels win, and only the whole list has the position of one that gets a new mount.
    const needsPosition = stored !== null && users.length > 0 && !users.includes(stored)
    return (users.length === 0 ? [service] : withService(needsPosition ? view.list('service') : users)).filter(isUser)
  }
  return new VolumeIndex({
    byName: view.byName.bind(view),
    cluster: view.cluster.bind(view),
    get: view.get.bind(view),
    tasksOfService: view.tasksOfService.bind(view),
    tasksUsingVolumes: view.tasksUsingVolumes.bind(view),
    volumesInGroup: view.volumesInGroup.bind(view),
    servicesUsingVolumes,
    list: <K extends Kind>(kind: K) =>
      kind === 'service' ? (withService(view.list('service')) as Tables[K][]) : view.list(kind),
  })
}

/** Returns a volume's stored labels without the backup and standby labels that its mounts have just lost. */
function withoutRemovedLabels(index: VolumeIndex, name: string, labels: Labels): Labels {
  if (removableKeys(labels).length === 0) return labels
  const previousUses = index.services(name).flatMap((user) => previousTasks(index, user).flatMap(volumeUses))
  const removed = previousUses.flatMap((use) => (use.name === name ? removableKeys(use.labels) : []))
  const remaining = Object.fromEntries(Object.entries(labels).filter(([key]) => !removed.includes(key)))
  // The node's copy still has the schedule. The empty label overrides it, or it would count as unconfirmed.
  return removed.includes(BACKUP_LABEL) ? { ...remaining, [BACKUP_LABEL]: '' } : remaining
}

/** Returns tasks of the spec that the service had before. An automatic rollback leaves no previous spec, but its tasks. */
function previousTasks(index: VolumeIndex, { service, task }: ServiceUse): readonly Task[] {
  if (service.previousSpec === null && service.updateStatus?.state === UpdateState.ROLLBACK_STARTED)
    return index.view.tasksOfService(service.id)
  return [sampleTask({ id: service.id, spec: service.previousSpec }, task.slot)]
}

const removableKeys = (labels: Labels): string[] =>
  Object.keys(labels).filter((key) => isBackupLabel(key) || LABELS[key]?.isRemovable)
