// Finds the directories in a group's copy that are no longer their volume's data.
import { VolumeState as CreationState, type Volume, VolumeOrigin } from '#proto'
import { volumeKind } from '../../common/rules/volume-kind.js'
import type { CopyIdentity } from '../../runtime/index.js'
import { nameOf, type VolumeState } from './volume-state.js'

/**
 * Returns the identity with which the volume's directory in the group's current copy is retired, or null if it stays. It
 * stays unless a command has given the volume other data, or another group on this node hides it.
 */
export function formerMemberIdentity(state: VolumeState, group: Volume, name: string): CopyIdentity | null {
  const volume = state.byName(name)
  if (volume === null || volume.move !== null || group.move !== null || !hasOtherData(state, volume, group)) return null
  const former = volume.formerCopies.findLast(({ copyId }) => copyId === group.copyId)
  return { volumeId: volume.id, generation: former?.generation ?? 0, copyId: group.copyId }
}

function hasOtherData(state: VolumeState, volume: Volume, group: Volume): boolean {
  const kind = volumeKind(volume)
  switch (kind.type) {
    case 'single':
      return volume.state === CreationState.VOLUME_CREATED && volume.origin !== VolumeOrigin.ORIGIN_ANY
    case 'member':
      return kind.group !== nameOf(group) && (volume.generation > 0 || state.byName(kind.group)?.home === group.home)
    case 'group':
      return false
  }
}
