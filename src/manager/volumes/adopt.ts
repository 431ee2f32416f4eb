// `shoal volume adopt`.

import {
  CopyState,
  FormerCopyReason,
  type Node,
  type Volume,
  type VolumeCopy,
  VolumeOrigin,
  type VolumeRequest,
  VolumeState,
} from '#proto'
import { conflict, notFound } from '../../common/index.js'
import { withKind } from '../../common/volume-kind.js'
import { hostnameOf, isIncompleteCopy, lookUp } from '../objects/index.js'
import type { Transaction } from '../store/contract.js'
import { hasCurrentCopy, isHomeWorking, newerCopyNode } from './availability.js'
import { requireNoMember } from './conversion.js'
import type { Replacement } from './former-copies.js'
import { requireSpaceToAdopt } from './free-space.js'
import { asGroup, asMember, requireGroupNode } from './groups.js'
import {
  labelsOf,
  listOf,
  newVolume,
  requireHomeAllowed,
  requireNoMove,
  requireVolumeNode,
  saveVolume,
  withNewCopy,
} from './homes.js'
import { findVolume, memberNames, volumeName, volumeObject } from './lookup.js'
import { isCurrentCopy, nodesWithLaterCopy } from './reported-copies.js'
import { standbyStatus } from './standby-state.js'
import { groupFromCopy, isUnplaced } from './unknown-copies.js'
import { type NodeCopy, VolumeIndex } from './volume-index.js'

/**
 * Makes a node's copy the volume's data. The reconciler replaces the tasks on other copies. A member that adopts a copy from
 * before it has joined leaves its group.
 */
export function adoptVolume(tx: Transaction, request: VolumeRequest, newId: () => string): void {
  const { name, nodeId, retired } = request
  const node = lookUp(tx, 'node', nodeId)
  const host = hostnameOf(node)
  const index = new VolumeIndex(tx)
  requireVolumeNode(node)
  requireHomeAllowed(tx, index, name, node)
  const known = volumeObject(tx, name)
  const group = volumeObject(tx, known?.group ?? '')
  for (const volume of [known, group]) if (volume) requireNoMove(tx, volume)
  const copiesOn = (state: CopyState, of = name): VolumeCopy[] =>
    index.copies(of, state).flatMap((c) => (c.node.id === node.id ? [c.copy] : []))
  // The id of a retired copy begins with the time of its retirement.
  const retiredCopies = copiesOn(CopyState.COPY_RETIRED).sort((a, b) => (a.id < b.id ? -1 : 1))
  const newestRetired = retiredCopies.findLast((copy) => !isIncompleteCopy(tx, copy)) ?? retiredCopies.at(-1)
  const copy = retired ? newestRetired : copiesOn(CopyState.COPY_ACTIVE)[0]
  const hasNewerData = ({ id, members }: VolumeCopy): boolean =>
    members.includes(name) && (!retired || id > (copy?.id ?? ''))
  if (group && copiesOn(retired ? CopyState.COPY_RETIRED : CopyState.COPY_ACTIVE, known!.group).some(hasNewerData))
    requireNoMember(known, (of) => `shoal volume adopt ${retired ? '--retired ' : ''}${of} ${host}`)
  if (copy === undefined)
    throw notFound(
      'volumeNotFound',
      retired
        ? `node ${host} has no retired copy of volume ${name}: see \`shoal volume ls --cluster\``
        : newestRetired === undefined
          ? `node ${host} has no volume named ${name}: see \`shoal volume ls --cluster\``
          : `node ${host} has only a retired copy of volume ${name}, which lacks all later writes: use it with --retired`,
    )
  const reclaimed = retired ? [] : unknownMembers(index, { node, copy })
  if (retired) requireSpaceToAdopt(node, copy.id, request, tx.list('volume'))
  for (const { task } of index.tasks(name)) if (task.dataLeftOn !== '') tx.update('task', { ...task, dataLeftOn: '' })
  if (
    !retired &&
    known?.home === node.id &&
    hasCurrentCopy(node, known) &&
    nodesWithLaterCopy(index, known).length === 0 &&
    reclaimed.length === 0
  )
    return
  const next = retired
    ? { origin: VolumeOrigin.ORIGIN_COPY, copyId: copy.id }
    : { origin: VolumeOrigin.ORIGIN_EXISTING, copyId: newId() }
  const bare =
    known ??
    (copy.members.length > 0
      ? groupFromCopy(index, { node, copy }, newId())
      : newVolume(newId(), name, labelsOf(index, name, node)))
  const isGroup = known?.isGroup ?? copy.members.length > 0
  if (isGroup) requireGroupNode(node)
  const volume = saveVolume(
    tx,
    withNewCopy(index, { ...(isGroup ? asGroup(bare) : bare), group: '' }, { node, ...next }, adoption(tx)),
  )
  if (isGroup && copy.members.length > 0) matchMembers(tx, volume, { node, members: copy.members, reclaimed }, newId)
  if (isGroup && memberNames(tx, volume).length === 0)
    throw conflict(
      'groupWithoutMembers',
      `the members of that copy of ${name} (${listOf(copy.members)}) have left the group, and their later data is not lost: see \`shoal volume ls --cluster\``,
    )
  if (group) dissolveIfEmpty(tx, group, newId)
}

/** The members of an active copy whose data there the store does not know. Adopting the copy chooses that data for them. */
function unknownMembers(index: VolumeIndex, found: NodeCopy): string[] {
  const { copy } = found
  if (copy.volumeId === '') return []
  return copy.members
    .filter((member) => index.dataCopies(member).some((other) => other.copy === copy))
    .filter((member) => !isCurrentCopy(index, found) || isUnplaced(index, member))
}

/** Its home retires the copy, and the group can be formed again while that node is down. */
function dissolveIfEmpty(tx: Transaction, group: Volume, newId: () => string): void {
  if (memberNames(tx, group).length > 0) return
  saveVolume(
    tx,
    withNewCopy(
      new VolumeIndex(tx),
      group,
      { node: null, origin: VolumeOrigin.ORIGIN_EMPTY, copyId: newId() },
      adoption(tx),
    ),
  )
}

/**
 * Makes the members of a group those that its new copy has. One that the copy lacks leaves, and its tasks wait for its data
 * instead of starting without. One that has left since comes back only if its later data is lost, or if it is among
 * the `reclaimed`.
 */
export function matchMembers(
  tx: Transaction,
  group: Volume,
  {
    node,
    members,
    reclaimed = [],
  }: { readonly node: Node; readonly members: readonly string[]; readonly reclaimed?: readonly string[] },
  newId: () => string,
): void {
  const index = new VolumeIndex(tx)
  const isFirstCopy = group.generation === 1 && group.origin === VolumeOrigin.ORIGIN_EXISTING
  const next = (volume: Volume, home: Node | null): Volume =>
    withNewCopy(index, volume, { node: home, origin: VolumeOrigin.ORIGIN_EMPTY, copyId: newId() }, adoption(tx))
  for (const name of memberNames(tx, group).filter((member) => !members.includes(member))) {
    const member = volumeObject(tx, name)!
    // A member that has never had data is created in the adopted copy.
    if (isFirstCopy && member.generation === 0) continue
    // It has left the group after the state that the managers were restored from.
    const newer = newerCopyNode(index, member)
    const single = newer
      ? withNewCopy(index, member, { node: newer, origin: VolumeOrigin.ORIGIN_EXISTING, copyId: newId() })
      : { ...next(member, node), state: VolumeState.VOLUME_CREATED }
    saveVolume(tx, withKind(single, { type: 'single' }))
  }
  for (const name of members) {
    const own = volumeObject(tx, name)
    const homed = findVolume(tx, name)
    if (own?.isGroup || homed?.id === group.id) continue
    const hasOtherData = homed ? hasData(index, homed) : index.copies(name).length > 0
    if (hasOtherData && !reclaimed.includes(name)) continue
    if (homed?.move) requireNoMove(tx, homed)
    saveVolume(tx, asMember(own ? next(own, null) : newVolume(newId(), name, labelsOf(index, name)), volumeName(group)))
    if (homed?.isGroup) dissolveIfEmpty(tx, homed, newId)
  }
}

const hasData = (index: VolumeIndex, volume: Volume): boolean =>
  volume.move !== null || isHomeWorking(index, volume) || Boolean(standbyStatus(index.view, volume)?.hasSnapshot)

const adoption = (tx: Transaction): Replacement => ({ reason: FormerCopyReason.FORMER_ADOPT, time: tx.now })
