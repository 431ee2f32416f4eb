// Predicts whether a node will have the space for a rehearsal's copy, before the project's data has its size. Pure.
import { CopyState } from '#proto'
import { rehearsedStackOf } from '../../../common/api/rehearsal.js'
import { binarySize, HOST_FREE_BYTES_MIN, labelledSizeBytes } from '../../../common/index.js'
import type { Labels } from '../../../common/rules/labels.js'
import { standbyIntervalMs } from '../../../common/rules/volume-standby.js'
import { isLostNode } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { findVolume, standbyStatus, wantedSizeBytes } from '../../volume-model/index.js'

/** A volume or group of a stack, with the labels that a deploy will give it. */
interface PlannedVolume {
  readonly stack: string
  readonly name: string
  readonly labels: Labels
}

/** Says that the nodes cannot reserve the volume's size for the data, its standby and a copy; "" if they can. */
export function plannedSpaceObstacle(view: ReadView, { stack, name, labels }: PlannedVolume): string {
  const sizeBytes = labelledSizeBytes(labels)!
  const volume = findVolume(view, name)
  const standby = volume && standbyStatus(view, volume) ? volume.standby : null
  const isOwn = (copy: string): boolean =>
    copy === name ||
    (copy.startsWith(`${stack}-`) && rehearsedStackOf(copy.slice(0, stack.length - name.length)) === stack)
  let count = 0
  for (const node of view.list('node').filter((one) => !isLostNode(one))) {
    const { volumeFreeBytes = null, volumes = [] } = node.description ?? {}
    if (volumeFreeBytes === null) return ''
    // The space that the data, its standby and the copy of a running rehearsal have reserved counts as free.
    const ownBytes = volumes
      .filter((copy) => copy.state === CopyState.COPY_ACTIVE && isOwn(copy.name))
      .reduce(
        (sum, { size }) => sum + (size?.sizeBytes ?? 0),
        standby?.nodeId === node.id ? wantedSizeBytes(volume!) : 0,
      )
    count += Math.max(0, Math.floor((volumeFreeBytes + ownBytes - HOST_FREE_BYTES_MIN) / sizeBytes))
  }
  const wanted = standbyIntervalMs(labels) > 0 ? 3 : 2
  return count >= wanted
    ? ''
    : `a copy of ${name} needs ${binarySize(sizeBytes + HOST_FREE_BYTES_MIN)} of free space, which no node has left beside the data`
}
