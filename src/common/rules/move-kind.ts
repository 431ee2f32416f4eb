// The kinds of volume moves. All are stored as one message, and only this file reads the fields that distinguish them.
import type { Volume, VolumeMove } from '#proto'

/** What a move does with one volume. Volumes that move together can have different kinds. */
export type MoveKind =
  /** The files are sent into a new copy on the target. A member leaves its group that way. */
  | { readonly type: 'copy' }
  /** The target is the standby. It receives a last snapshot, and the two nodes exchange their roles. */
  | { readonly type: 'toStandby' }
  /** A conversion: the files are sent into the new copy of the named group, which the volume joins. */
  | { readonly type: 'join'; readonly group: string }
  /** A conversion: all members leave this group, so it gets no new copy. */
  | { readonly type: 'dissolve' }
  /** A copy that the target has staged replaces the data. With `needsHome`, the move fails if the home goes down. */
  | { readonly type: 'restore'; readonly needsHome: boolean }
  /** The named group is restored, but this member keeps its data: its files are sent into the staged copy. */
  | { readonly type: 'keep'; readonly group: string; readonly needsHome: boolean }
  /** The home replaces the data with one of the volume's restore points, within the present copy. */
  | { readonly type: 'point' }

type StoredKind = Pick<VolumeMove, 'isStaged' | 'needsHome' | 'isToStandby' | 'group' | 'isDissolving' | 'isInPlace'>

/** Decodes the kind of a move. */
export function moveKind({ isStaged, needsHome, isToStandby, group, isDissolving, isInPlace }: StoredKind): MoveKind {
  if (isInPlace) return { type: 'point' }
  if (isStaged) return group === '' ? { type: 'restore', needsHome } : { type: 'keep', group, needsHome }
  if (isDissolving) return { type: 'dissolve' }
  if (isToStandby) return { type: 'toStandby' }
  return group === '' ? { type: 'copy' } : { type: 'join', group }
}

/** Encodes a kind as the fields of a VolumeMove. */
export function moveFields(kind: MoveKind): StoredKind {
  const unset: StoredKind = {
    isStaged: false,
    needsHome: false,
    isToStandby: false,
    group: '',
    isDissolving: false,
    isInPlace: false,
  }
  switch (kind.type) {
    case 'copy':
      return unset
    case 'point':
      return { ...unset, isInPlace: true }
    case 'toStandby':
      return { ...unset, isToStandby: true }
    case 'join':
      return { ...unset, group: kind.group }
    case 'dissolve':
      return { ...unset, isDissolving: true }
    case 'restore':
      return { ...unset, isStaged: true, needsHome: kind.needsHome }
    case 'keep':
      return { ...unset, isStaged: true, needsHome: kind.needsHome, group: kind.group }
  }
}

/** Returns the type of a move, or null if there is no move. */
export const moveType = (move: StoredKind | null | undefined): MoveKind['type'] | null =>
  move ? moveKind(move).type : null

/** Whether there is a move, and it is part of a restore. */
export function isRestore(move: StoredKind | null | undefined): boolean {
  switch (moveType(move)) {
    case 'restore':
    case 'keep':
    case 'point':
      return true
    case 'copy':
    case 'toStandby':
    case 'join':
    case 'dissolve':
    case null:
      return false
  }
}

/** Whether the move reads the volume's present files, so that it needs the node that has them. */
export function readsSource(kind: MoveKind): boolean {
  switch (kind.type) {
    case 'copy':
    case 'toStandby':
    case 'join':
    case 'keep':
      return true
    case 'restore':
    case 'dissolve':
    case 'point':
      return false
  }
}

/** Whether the volume needs a copy of its own on the target, in addition to what that node has as a standby. */
export function needsNewCopy(kind: MoveKind): boolean {
  switch (kind.type) {
    case 'copy':
    case 'restore':
      return true
    case 'toStandby':
    case 'join':
    case 'keep':
    case 'dissolve':
    case 'point':
      return false
  }
}

/** Returns the name of the group whose new copy receives the volume's files, or null if no group does. */
export function targetGroup(kind: MoveKind): string | null {
  switch (kind.type) {
    case 'join':
    case 'keep':
      return kind.group
    case 'copy':
    case 'toStandby':
    case 'restore':
    case 'point':
    case 'dissolve':
      return null
  }
}

/** Whether there is a move, and it gives the volume other data: that of a backup, or of any volume's restore point. */
export const replacesData = (move: VolumeMove | null | undefined): boolean =>
  isRestore(move) || move?.isFromPoint === true

/** Whether the leader has committed a restore from a point, and the home has not confirmed it yet. */
export const isRestorePending = ({ pointRestore }: Volume): boolean =>
  pointRestore?.isApplied === false && pointRestore.error === ''
