// Finds Volume objects by name, and resolves the members of groups.
import type { Volume } from '#proto'
import { groupOf, isMember, volumeKind } from '../../common/rules/volume-kind.js'
import type { ReadView } from '../objects/store-contract.js'

type VolumeView = Pick<ReadView, 'byName' | 'list'>

export const volumeName = (volume: Volume): string => volume.spec?.annotations?.name ?? ''

/** The object that has the home of the volume with exactly this name: its own, or its group's. Null without a home. */
export function findVolume(view: VolumeView, name: string): Volume | null {
  const own = volumeObject(view, name)
  return own && homedObject(view, own)
}

/** Returns the object that has the volume's home: its group's for a member, and otherwise its own. */
export function homedObject(view: VolumeView, volume: Volume): Volume | null {
  const kind = volumeKind(volume)
  switch (kind.type) {
    case 'member':
      return volumeObject(view, kind.group)
    case 'single':
    case 'group':
      return volume
  }
}

/** The object with exactly this name, also if it is that of a member. */
export function volumeObject(view: VolumeView, name: string): Volume | null {
  const found = view.byName('volume', name)
  if (found === null || volumeName(found) === name) return found
  return view.list('volume').find((v) => volumeName(v) === name) ?? null
}

/** The name of a member's group, or else the name itself. */
export const homeName = (view: VolumeView, name: string): string => groupOf(volumeObject(view, name)) ?? name

/** The groups, and the volumes that are in none. Only these have a home, a standby and backups. */
export const listHomed = (view: Pick<ReadView, 'list'>): Volume[] => view.list('volume').filter((v) => !isMember(v))

/** The names of the volumes whose data it has, sorted. A volume that is in no group is a group of one. */
export function memberNames(view: Pick<ReadView, 'volumesInGroup'>, volume: Volume): string[] {
  const name = volumeName(volume)
  switch (volumeKind(volume).type) {
    case 'group':
      return view.volumesInGroup(name).map(volumeName).sort()
    case 'single':
    case 'member':
      return [name]
  }
}
