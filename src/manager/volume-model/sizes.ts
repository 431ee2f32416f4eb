// The size that a volume is to have, and the one that it has. Pure.

import { type Node, type Volume, type VolumeCopy, VolumeOrigin, VolumeState } from '#proto'
import { conflict, labelledSizeBytes, SIZE_LABEL, withSizeLabel } from '../../common/index.js'
import type { Labels } from '../../common/rules/labels.js'
import { labelledGroup } from '../../common/rules/volume-group.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { hostnameOf } from '../objects/index.js'
import { mountLabels } from './homes.js'
import { volumeName } from './lookup.js'
import type { VolumeIndex } from './volume-index.js'

/** The size of the volume's next copy, to which the current one grows too; 0 for a plain directory. */
export const wantedSizeBytes = (volume: Volume): number => labelledSizeBytes(volume.spec?.annotations?.labels) ?? 0

/** The copy that tasks use, as its home last reported it. */
export const currentCopy = (index: VolumeIndex, volume: Volume): VolumeCopy | undefined =>
  index.copies(volumeName(volume)).find(({ node, copy }) => node.id === volume.home && copy.id === volume.copyId)?.copy

/**
 * Unless a mount has a size label, a volume keeps the size that it has, also through moves and restores. So does one that is
 * to join a group, whose size the label has.
 */
export function withKeptSize(index: VolumeIndex, volume: Volume, labels: Labels): Labels {
  const isJoining = !isGroup(volume) && Boolean(labelledGroup(labels))
  if (!isJoining && mountLabels(index, volumeName(volume))?.[SIZE_LABEL] !== undefined) return labels
  const copy = currentCopy(index, volume)
  if (copy && !copy.size?.mountError) return withSizeLabel(labels, copy.size?.sizeBytes ?? 0)
  // One that could not be created with its size has none to keep.
  return volume.state === VolumeState.VOLUME_PENDING && volume.origin !== VolumeOrigin.ORIGIN_COPY
    ? labels
    : withSizeLabel(labels, wantedSizeBytes(volume))
}

/** Whether only a new copy gives the volume that size: it gets or loses its file system, or shrinks. */
export const needsConversion = (copy: VolumeCopy | undefined, sizeBytes: number): boolean =>
  copy !== undefined && (copy.size ? sizeBytes < copy.size.sizeBytes : sizeBytes > 0)

/** Why the node cannot have a volume of this size, with the remedy; null if it can. The node itself checks its space. */
export function sizeObstacle(node: Node, sizeBytes: number): string | null {
  if (sizeBytes === 0) return null
  const obstacle = node.description ? node.description.volumeSizeObstacle : 'it has not connected yet'
  return obstacle ? `${SIZE_LABEL} cannot be used on ${hostnameOf(node)}: ${obstacle}` : null
}

/** @throws conflict `sizeUnsupported` */
export function requireSizeSupport(node: Node, sizeBytes: number): void {
  const obstacle = sizeObstacle(node, sizeBytes)
  if (obstacle !== null) throw conflict('sizeUnsupported', obstacle)
}
