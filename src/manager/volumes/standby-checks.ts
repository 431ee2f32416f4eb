// What a deploy says about the label shoal.standby.

import type { Service } from '#proto'
import {
  checkStandbyLabels,
  conflict,
  droppedStandbyWarnings,
  labelledSizeBytes,
  ShoalError,
  STANDBY_LABEL,
  standbyIntervalMs,
} from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { isOfProject } from '../../common/rules/listening.js'
import { GROUP_LABEL } from '../../common/rules/volume-group.js'
import { badSpec, matchesConstraints, serviceConstraints } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import {
  effectiveLabels,
  findVolume,
  HOME_LABEL,
  lackOfSpace,
  mountLabels,
  sampleTask,
  secondVolume,
  standbySupportObstacle,
  VolumeIndex,
  type VolumeUse,
  volumeName,
  wantedHomeUses,
} from '../volume-model/index.js'

/** @throws invalid `badSpec`; conflict `standbyUnsupported` */
export function checkStandbyMounts(view: ReadView, service: Service, old: Service | null): void {
  for (const mount of service.spec?.task?.container?.mounts ?? [])
    try {
      checkStandbyLabels(mount.volumeLabels)
    } catch (e) {
      throw badSpec(`volume ${printable(mount.source || `at ${mount.target}`)}: ${ShoalError.from(e).message}`)
    }
  const use = standbyUse(view, service)
  if (!use) return
  const index = new VolumeIndex(view)
  const other = secondVolume(view, index, wantedHomeUses(view, sampleTask(service)), use.name)
  if (other)
    throw badSpec(
      `volume ${use.name} has the label ${STANDBY_LABEL}, but the task also mounts volume ${other.name}, and two volumes cannot fail over to the same moment: give both the same label ${GROUP_LABEL}, or give a cache the label ${HOME_LABEL}=none${isOfProject(service.spec?.task) ? `. For an external volume, run \`shoal protect --import ${other.name}\`` : ''}`,
    )
  // Later deploys must work while a node is missing.
  if (standbyUse(view, old)?.name === use.name || findVolume(view, use.name)?.standby) return
  const dataNodes = index.dataNodes(use.name)
  const obstacles = view
    .list('node')
    .filter((node) => node.description && matchesConstraints(serviceConstraints(service), node))
    .map(
      (node) =>
        standbySupportObstacle(node) ??
        (dataNodes.includes(node.id) ? null : lackOfSpace(node, labelledSizeBytes(use.labels) ?? 0)),
    )
  if (obstacles.filter((obstacle) => obstacle === null).length >= 2) return
  throw conflict(
    'standbyUnsupported',
    `volume ${use.name}: ${STANDBY_LABEL} needs two nodes that can run the service: ${obstacles.find(Boolean) ?? 'add a node, or change the constraints'}`,
  )
}

/** Says what protection a volume has lost through a change of the service. */
export const standbyWarnings = (view: ReadView, service: Service): string[] => [
  ...droppedLabelWarnings(view, service),
  ...secondVolumeWarnings(view, service),
]

/** Warns of a second volume beside one whose standby another mount asks for, or none. A job may copy between the two. */
function secondVolumeWarnings(view: ReadView, service: Service): string[] {
  const uses = wantedHomeUses(view, sampleTask(service))
  if (uses.length < 2) return []
  const index = new VolumeIndex(view)
  return uses.flatMap(({ name }) => {
    const volume = findVolume(view, name)
    const other =
      volume &&
      volumeName(volume) === name &&
      standbyIntervalMs(effectiveLabels(index, volume)) > 0 &&
      secondVolume(view, index, uses, name)
    if (!other) return []
    return `volume ${name} cannot fail over while this service runs, since it also mounts volume ${other.name}: give both the same label ${GROUP_LABEL}, or give a cache the label ${HOME_LABEL}=none`
  })
}

/** Says what an update has turned off by leaving out a label. */
function droppedLabelWarnings(view: ReadView, service: Service): string[] {
  const before = standbyUse(view, { ...service, spec: service.previousSpec })
  const now = before && wantedHomeUses(view, sampleTask(service)).find(({ name }) => name === before.name)
  // A group keeps its labels if the mount no longer names it.
  if (!now || (now.members && now.group === null)) return []
  const after = now.members ? now.labels : mountLabels(new VolumeIndex(view), now.name)
  return droppedStandbyWarnings(now.name, before.labels, after)
}

const standbyUse = (view: ReadView, service: Service | null): VolumeUse | undefined =>
  service ? wantedHomeUses(view, sampleTask(service)).find((use) => standbyIntervalMs(use.labels) > 0) : undefined
