// The node's own check that no volume starts empty in place of data that it has, whatever the managers know.
import { type Volume, VolumeOrigin } from '#proto'
import { conflict, type ShoalError } from '../../common/index.js'
import type { VolumeCopies, VolumeRecord } from '../../runtime/index.js'
import type { VolumeState } from './volume-state.js'

/** Whether the volume's current copy is the empty one after `volume abandon`. A first generation replaces nothing. */
export const isAbandoned = ({ origin, generation }: Volume): boolean =>
  origin === VolumeOrigin.ORIGIN_EMPTY && generation > 1

/** Returns the volume or member of this name, unless there is none or the managers have replaced its copy with a later one. */
export function existingData(
  copies: Pick<VolumeCopies, 'get' | 'groups'>,
  state: VolumeState,
  name: string,
): VolumeRecord | null {
  const isReplaced = ({ cluster }: VolumeRecord): boolean =>
    cluster !== undefined && cluster.generation < (state.volumes.get(cluster.volumeId)?.generation ?? 0)
  return [copies.get(name), copies.groups.member(name)].find((record) => record && !isReplaced(record)) ?? null
}

/** The error with which tasks are rejected instead. */
export const dataExists = ({ name, group }: VolumeRecord, nodeId: string): ShoalError =>
  conflict(
    'volumeHasData',
    `this node has data of volume ${name}${group ? ` in group ${group}` : ''} that the managers do not know, and does not replace it: use it with \`shoal volume adopt ${group ?? name} ${nodeId}\``,
  )
