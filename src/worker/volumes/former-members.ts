// Finds the directories in a group's copy that are no longer their volume's data.
import { VolumeState as CreationState, type Volume, VolumeOrigin } from '#proto'
import { volumeKind } from '../../common/volume-kind.js'
import type { CopyIdentity } from '../../runtime/index.js'
import { nameOf } from './volume-state.js'

/**
 * Returns the identity with which the volume's directory in the group's current copy is retired, or null if it stays. It
 * stays unless a command has given the volume other data.
 */
export function formerMemberIdentity(group: Volume, volume: Volume | null): CopyIdentity | null {
  if (volume === null || volume.move !== null || group.move !== null || !hasOtherData(volume, group)) return null
  const former = volume.formerCopies.findLast(({ copyId }) => copyId === group.copyId)
  return { volumeId: volume.id, generation: former?.generation ?? 0, copyId: group.copyId }
}

function hasOtherData(volume: Volume, group: Volume): boolean {
  const kind = volumeKind(volume)
  switch (kind.type) {
    case 'single':
      return volume.state === CreationState.VOLUME_CREATED && volume.origin !== VolumeOrigin.ORIGIN_ANY
    case 'member':
      return kind.group !== nameOf(group) && volume.generation > 0
    case 'group':
      return false
  }
}
