// Which group a volume is to be in, and the members that need no conversion (docs/internals/volume-groups.md). Pure.

import { CopyState, type Node, type Service, type Volume, VolumeOrigin } from '#proto'
import { labelledSizeBytes, SIZE_LABEL, STACK_LABEL } from '../../common/index.js'
import type { Labels } from '../../common/rules/labels.js'
import { moveType } from '../../common/rules/move-kind.js'
import { groupLabels, labelledGroup, memberLabels } from '../../common/rules/volume-group.js'
import { groupOf, isGroup, withKind } from '../../common/rules/volume-kind.js'
import { hostnameOf, matchesConstraints, runsOnce, stackOf } from '../objects/index.js'
import type { Transaction } from '../objects/store-contract.js'
import { memberNames, volumeName, volumeObject } from './lookup.js'
import { plannedLabels, plannedMembers } from './planned-conversions.js'
import { isCurrentCopy } from './reported-copies.js'
import { isPerNode, type NodeCopy, type ServiceUse, VolumeIndex } from './volume-index.js'

/** A volume whose label asks for another group than the one that it is in. "" stands for no group. */
export interface GroupChange {
  readonly name: string
  readonly from: string
  readonly to: string
  /** Those of the mount or volume that asks for it. */
  readonly labels: Labels
  readonly isFromMount: boolean
}

/**
 * Null if the volume is where its label wants it. Without the label, it stays where it is. The oldest service's mount decides,
 * and a volume's own label only until it has joined.
 */
export function groupChange(index: VolumeIndex, name: string): GroupChange | null {
  const own = volumeObject(index.view, name)
  if (isGroup(own)) return null
  const from = groupOf(own) ?? ''
  const planned = plannedLabels(index.view, name)
  if (planned) {
    const to = labelledGroup(planned) ?? from
    return to === from ? null : { name, from, to, labels: planned, isFromMount: true }
  }
  const mount = index.services(name).find(({ service, use }) => use.group !== null && !isPerNode(service, use))
  const stack = mount && stackOf(mount.service.spec)
  const labels = mount
    ? { ...withoutStack(mount.use.labels), ...(stack && { [STACK_LABEL]: stack }) }
    : (own?.spec?.annotations?.labels ?? {})
  const to = mount || from === '' ? labelledGroup(labels) : null
  if (to === null || to === from || (to !== '' && groupNameConflict(index, to, labels[STACK_LABEL]))) return null
  return { name, from, to, labels, isFromMount: mount !== undefined }
}

/** A group belongs to the stack of its services, whatever their mounts say. */
const withoutStack = ({ [STACK_LABEL]: _, ...labels }: Labels): Labels => labels

/** The changes of all volumes that have an object or that a service names. */
export function groupChanges(index: VolumeIndex): GroupChange[] {
  const names = new Set([
    ...index.view.list('volume').map(volumeName),
    ...index.allServices.keys(),
    ...plannedMembers(index.view),
  ])
  return [...names].sort().flatMap((name) => groupChange(index, name) ?? [])
}

/** Why a group of this stack cannot have the name; null if it can. */
export function groupNameConflict(index: VolumeIndex, name: string, stack = ''): string | null {
  const known = volumeObject(index.view, name)
  if (known && isGroup(known)) return stackOf(known.spec) === stack ? null : `${name} is a group of another stack`
  if (index.copies(name).some(({ copy }) => copy.members.length > 0 && ![stack, ''].includes(copy.stack)))
    return `${name} is a group of another stack`
  const isTaken = known !== null || index.copies(name).some(({ copy }) => copy.members.length === 0)
  return isTaken ? `a volume named ${name} exists` : null
}

/** Whether no node has data of the volume outside the group that it is to be in, so that it needs no conversion. */
export function hasNoData(index: VolumeIndex, { name, from, to }: GroupChange): boolean {
  if (index.tasks(name).length > 0) return false
  const stored = volumeObject(index.view, from || name)
  const isInGroup = (found: NodeCopy): boolean =>
    found.copy.name === to && (!volumeObject(index.view, to)?.generation || isCurrentCopy(index, found))
  if (!stored?.generation && !index.dataCopies(name).every(isInGroup)) return false
  if (stored === null) return index.copies(name).length === 0
  return stored.home === '' && stored.move === null && (isGroup(stored) || stored.origin === VolumeOrigin.ORIGIN_EMPTY)
}

/** Whether the reconciler is about to change the volume's group, so that no task may get it yet. */
export function isChangingGroup(index: VolumeIndex, name: string): boolean {
  const change = groupChange(index, name)
  return change !== null && hasNoData(index, change)
}

/** A group that is being dissolved gets no new copy, so what a new member wrote meanwhile would be lost. */
const canChangeAtOnce = (index: VolumeIndex, change: GroupChange): boolean =>
  hasNoData(index, change) && moveType(volumeObject(index.view, change.to)?.move) !== 'dissolve'

/** Adds the volumes without data to their groups, and removes the groups that have no members. */
export function* planGroups(
  index: VolumeIndex,
  newVolume: (name: string, labels: Labels) => Volume,
): Iterable<(tx: Transaction) => void> {
  const changes = groupChanges(index).filter((change) => canChangeAtOnce(index, change))
  if (changes.length > 0)
    yield (tx) => {
      const present = new VolumeIndex(tx)
      for (const { name } of changes) {
        const change = groupChange(present, name)
        if (change && canChangeAtOnce(present, change)) changeGroup(tx, change, newVolume)
      }
    }
  for (const group of index.view.list('volume'))
    if (isObsolete(index, group))
      yield (tx) => {
        if (tx.get('volume', group.id) === group && memberNames(tx, group).length === 0) tx.remove('volume', group.id)
      }
}

function changeGroup(
  tx: Transaction,
  { name, to, labels }: GroupChange,
  newVolume: (name: string, labels: Labels) => Volume,
): void {
  const stored = volumeObject(tx, name)
  if (to !== '' && volumeObject(tx, to) === null) tx.create('volume', asGroup(newVolume(to, labels)))
  if (stored === null) tx.create('volume', asMember(newVolume(name, labels), to))
  else tx.update('volume', to === '' ? withKind(stored, { type: 'single' }) : asMember(stored, to))
}

/** Makes a group of a volume that has the group's name and a member's labels. A new one keeps what its home has. */
export const asGroup = (volume: Volume): Volume => ({
  ...withKind(withLabels(volume, groupLabels(volume.spec?.annotations?.labels ?? {})), { type: 'group' }),
  origin: volume.generation === 0 ? VolumeOrigin.ORIGIN_ANY : VolumeOrigin.ORIGIN_EMPTY,
})

/** The volume must have no home. */
export const asMember = (volume: Volume, group: string): Volume => ({
  ...withKind(withLabels(volume, memberLabels(volume.spec?.annotations?.labels ?? {})), { type: 'member', group }),
  origin: VolumeOrigin.ORIGIN_EMPTY,
})

export const withLabels = (volume: Volume, labels: Labels): Volume => ({
  ...volume,
  spec: volume.spec && { ...volume.spec, annotations: { name: volumeName(volume), labels } },
})

/** Its object tells the former home to retire its copy, so it stays until then. */
const isObsolete = (index: VolumeIndex, group: Volume): boolean =>
  isGroup(group) &&
  group.home === '' &&
  group.move === null &&
  group.queuedMove === null &&
  memberNames(index.view, group).length === 0 &&
  !index.copies(volumeName(group), CopyState.COPY_ACTIVE).some(({ copy }) => copy.volumeId === group.id)

/** The mounts of one group whose labels count. A rollback leaves a job that runs once as it is, so other services come first. */
export function decidingMounts<M extends { readonly service: Pick<Service, 'spec'> }>(
  mounts: readonly M[],
): readonly M[] {
  const lasting = mounts.filter(({ service }) => !runsOnce(service.spec!))
  return lasting.length > 0 ? lasting : mounts
}

/**
 * The labels of a group, from the mounts that name it; null if there are none. A deploy changes one service after the other,
 * so a label keeps its stored value until all agree. Only the size rises at once, since a full volume can hold up the deploy.
 */
export function agreedLabels(index: VolumeIndex, group: Volume): Record<string, string> | null {
  const name = volumeName(group)
  const users = index.memberServices(group).filter(({ use }) => use.group === name)
  if (users.length === 0) return null
  const labelsOf = ({ use }: ServiceUse): Labels => groupLabels(use.labels)
  const [mounts, deciding] = [users.map(labelsOf), decidingMounts(users).map(labelsOf)]
  const stored = group.spec?.annotations?.labels ?? {}
  const value = (key: string): string | undefined => {
    if (key === STACK_LABEL) return stored[key]
    const all = key === SIZE_LABEL ? mounts : deciding
    if (all.every((labels) => labels[key] === all[0]![key])) return all[0]![key]
    if (key !== SIZE_LABEL) return stored[key]
    return [stored, ...mounts].reduce((a, b) => ((labelledSizeBytes(b) ?? 0) > (labelledSizeBytes(a) ?? 0) ? b : a))[
      key
    ]
  }
  const keys = new Set([stored, ...mounts].flatMap((labels) => Object.keys(labels)))
  return Object.fromEntries([...keys].flatMap((key) => (value(key) === undefined ? [] : [[key, value(key)!]])))
}

/** The same for the home of a new group, whose services have these constraints. */
export const groupHomeObstacle = (node: Node, constraints: readonly string[]): string | null =>
  matchesConstraints(constraints, node)
    ? null
    : `${hostnameOf(node)} does not meet the constraints of the group's other services`
