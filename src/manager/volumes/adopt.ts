// `shoal volume adopt`.

import {
  CopyState,
  FormerCopyReason,
  type Node,
  ReleaseOutcome,
  type Volume,
  type VolumeCopy,
  VolumeOrigin,
  type VolumeRequest,
  VolumeState,
} from '#proto'
import { conflict, notFound } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { groupOf, isGroup, withKind } from '../../common/rules/volume-kind.js'
import { hostnameOf, isIncompleteCopy, lookUp } from '../objects/index.js'
import type { Transaction } from '../objects/store-contract.js'
import { releaseOfFormerCopy, requestRestore } from '../releases/index.js'
import {
  adoptStep,
  asGroup,
  asMember,
  findVolume,
  groupFromCopy,
  hasCurrentCopy,
  haveAllMembersLeft,
  isCurrentCopy,
  isHomeWorking,
  isUnplaced,
  labelsOf,
  memberNames,
  type NodeCopy,
  newerCopyNode,
  newVolume,
  nodesWithLaterCopy,
  type Replacement,
  requireHomeAllowed,
  requireNoMove,
  requireSpaceToAdopt,
  requireVolumeNode,
  saveVolume,
  standbyStatus,
  VolumeIndex,
  volumeName,
  volumeObject,
  withFormerMembership,
  withNewCopy,
} from '../volume-model/index.js'

/**
 * Makes a node's copy the volume's data. The reconciler replaces the tasks on other copies. A member that adopts a copy from
 * before it has joined leaves its group.
 */
export function adoptVolume(tx: Transaction, request: VolumeRequest, newId: () => string): ReleaseOutcome {
  const { name, nodeId, retired } = request
  const node = lookUp(tx, 'node', nodeId)
  const index = new VolumeIndex(tx)
  requireVolumeNode(node)
  requireHomeAllowed(index, name, node)
  const known = volumeObject(tx, name)
  const group = volumeObject(tx, groupOf(known) ?? '')
  for (const volume of [known, group]) if (volume) requireNoMove(tx, volume)
  const copy = chooseCopy(index, request, node)
  const formerMembers = request.copyId !== '' && haveAllMembersLeft(index, copy) ? copy.members : []
  const reclaimed = retired ? formerMembers : unknownMembers(index, { node, copy })
  if (retired) requireSpaceToAdopt(node, copy.id, request, tx.list('volume'))
  for (const { task } of index.tasks(name)) if (task.dataLeftOn !== '') tx.update('task', { ...task, dataLeftOn: '' })
  if (
    !retired &&
    known?.home === node.id &&
    hasCurrentCopy(node, known) &&
    nodesWithLaterCopy(index, known).length === 0 &&
    reclaimed.length === 0
  )
    return ReleaseOutcome.create()
  const next = retired
    ? { origin: VolumeOrigin.ORIGIN_COPY, copyId: copy.id }
    : { origin: VolumeOrigin.ORIGIN_EXISTING, copyId: newId() }
  // Data that the managers have not known before replaces none.
  const outcome = known
    ? requestRestore(tx, {
        id: next.copyId,
        volume: name,
        release: releaseOfFormerCopy(tx, known, copy),
        choice: request.choice,
      })
    : ReleaseOutcome.create()
  const bare =
    known ??
    (copy.members.length > 0
      ? groupFromCopy(index, { node, copy }, newId())
      : newVolume(newId(), name, labelsOf(index, name, node)))
  const adoptsGroup = isGroup(bare)
  const base = group ? withKind(withFormerMembership(index, bare, group, adoption(tx)), { type: 'single' }) : bare
  const volume = saveVolume(tx, withNewCopy(index, adoptsGroup ? asGroup(base) : base, { node, ...next }, adoption(tx)))
  if (adoptsGroup && copy.members.length > 0)
    matchMembers(tx, volume, { node, members: copy.members, reclaimed, isFirstCopy: bare.generation === 0 }, newId)
  if (adoptsGroup && memberNames(tx, volume).length === 0)
    throw conflict(
      'groupWithoutMembers',
      `the members of that copy of ${name} (${listOf(copy.members)}) have left the group, and their later data is not lost: ${retired ? `to replace it anyway, add --copy ${copy.id}` : 'see `shoal volume ls --cluster`'}`,
    )
  if (group) dissolveIfEmpty(tx, group, newId)
  return outcome
}

/** Returns the node's copy that the request means. @throws notFound `volumeNotFound`; conflict `volumeInGroup` */
function chooseCopy(index: VolumeIndex, { name, retired, copyId }: VolumeRequest, node: Node): VolumeCopy {
  const host = hostnameOf(node)
  // The id of a retired copy begins with the time of its retirement.
  const all = index.copiesContaining(name).toSorted((a, b) => (a.copy.id < b.copy.id ? -1 : 1))
  const copiesIn = (state: CopyState): VolumeCopy[] =>
    all.flatMap((found) => (found.node.id === node.id && found.copy.state === state ? found.copy : []))
  const candidates = copiesIn(retired ? CopyState.COPY_RETIRED : CopyState.COPY_ACTIVE).filter(
    ({ id }) => copyId === '' || id === copyId,
  )
  const own = candidates.filter((copy) => copy.name === name)
  const chosen = own.findLast((copy) => !isIncompleteCopy(index.view, copy)) ?? own.at(-1)
  const group = groupOf(volumeObject(index.view, name))
  const isPreferred = (copy: VolumeCopy): boolean =>
    !chosen || (copy.name === group && (retired ? copy.id > chosen.id : index.isOutdated(chosen) || chosen.id === ''))
  const ofGroup = candidates.findLast((copy) => copy.name !== name && isPreferred(copy))
  if (ofGroup) {
    const found = { node, copy: ofGroup }
    throw conflict(
      'volumeInGroup',
      `on ${host}, volume ${name} is in group ${ofGroup.name}, whose members change together: ${adoptStep('run', index, name, found).text}`,
    )
  }
  if (chosen) return chosen
  if (copyId !== '') {
    const others = all.flatMap((found) =>
      found.copy.state === CopyState.COPY_RETIRED ? `${found.copy.id} on ${hostnameOf(found.node)}` : [],
    )
    throw notFound(
      'volumeNotFound',
      `node ${host} has no retired copy ${printable(copyId, 100)} of volume ${name}: the volume has ${listOf(others.reverse()) || 'none'}`,
    )
  }
  throw notFound(
    'volumeNotFound',
    retired
      ? `node ${host} has no retired copy of volume ${name}: see \`shoal volume ls --cluster\``
      : copiesIn(CopyState.COPY_RETIRED).length === 0
        ? `node ${host} has no volume named ${name}: see \`shoal volume ls --cluster\``
        : `node ${host} has only a retired copy of volume ${name}, which lacks all later writes: use it with --retired`,
  )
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

/** The copy that has just become a group's data. */
interface GroupCopy {
  readonly node: Node
  readonly members: readonly string[]
  /** The members that get their data from it, even if they have other data. */
  readonly reclaimed?: readonly string[]
  /** The group has had no copy before. */
  readonly isFirstCopy?: boolean
}

/**
 * Makes the members of a group those that its new copy has. One that the copy lacks leaves, and its tasks wait for its data
 * instead of starting without. One that has left since comes back only if its later data is lost, or if it is among
 * the `reclaimed`.
 */
export function matchMembers(
  tx: Transaction,
  group: Volume,
  { node, members, reclaimed = [], isFirstCopy = false }: GroupCopy,
  newId: () => string,
): void {
  const index = new VolumeIndex(tx)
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
    if (isGroup(own) || homed?.id === group.id) continue
    const hasOtherData = homed ? hasData(index, homed) : index.copies(name).length > 0
    if (hasOtherData && !reclaimed.includes(name)) continue
    if (homed?.move) requireNoMove(tx, homed)
    saveVolume(tx, asMember(own ? next(own, null) : newVolume(newId(), name, labelsOf(index, name)), volumeName(group)))
    if (homed && isGroup(homed)) dissolveIfEmpty(tx, homed, newId)
  }
}

const hasData = (index: VolumeIndex, volume: Volume): boolean =>
  volume.move !== null || isHomeWorking(index, volume) || Boolean(standbyStatus(index.view, volume)?.hasSnapshot)

const adoption = (tx: Transaction): Replacement => ({ reason: FormerCopyReason.FORMER_ADOPT, time: tx.now })
