// The kinds of Volume objects. All are stored as one message, and only this file reads the fields that distinguish them.
import type { Volume } from '#proto'

/** What a Volume object stands for (docs/internals/volume-groups.md). */
export type VolumeKind =
  /** A volume that is in no group. Containers mount it, and it has its own home, standby and backups. */
  | { readonly type: 'single' }
  /** A group. It has the home, standby and backups of its members, and no container mounts it by name. */
  | { readonly type: 'group' }
  /** A member of the named group. Containers mount it, and its data is a directory in the group's copy. */
  | { readonly type: 'member'; readonly group: string }

type StoredKind = Pick<Volume, 'isGroup' | 'group'>

/** Decodes the kind of a Volume object. */
export function volumeKind({ isGroup, group }: StoredKind): VolumeKind {
  if (isGroup) return { type: 'group' }
  return group === '' ? { type: 'single' } : { type: 'member', group }
}

/** Returns the volume as another kind of object. */
export function withKind(volume: Volume, kind: VolumeKind): Volume {
  switch (kind.type) {
    case 'single':
      return { ...volume, isGroup: false, group: '' }
    case 'group':
      return { ...volume, isGroup: true, group: '' }
    case 'member':
      return { ...volume, isGroup: false, group: kind.group }
  }
}

/** Whether the object exists and is a group. */
export const isGroup = (volume: StoredKind | null | undefined): boolean =>
  !!volume && volumeKind(volume).type === 'group'

/** Whether the object exists and is a member of a group, so that it has no home, standby or backups of its own. */
export const isMember = (volume: StoredKind | null | undefined): boolean => groupOf(volume) !== null

/** Returns the name of a member's group, or null for any other object and for none. */
export function groupOf(volume: StoredKind | null | undefined): string | null {
  if (!volume) return null
  const kind = volumeKind(volume)
  switch (kind.type) {
    case 'member':
      return kind.group
    case 'single':
    case 'group':
      return null
  }
}
