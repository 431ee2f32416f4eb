// Copies on nodes' disks that the store does not describe, as in a new swarm or after `swarm restore`. Pure.

import { CopyState, type Node, NodeState, type Task, type Volume, VolumeOrigin } from '#proto'
import { STACK_LABEL } from '../../common/index.js'
import { discarding, onHost, remedy, step } from '../../common/rules/remedy.js'
import { retirementMs } from '../../common/rules/retired-copy.js'
import { isGroupName } from '../../common/rules/volume-group.js'
import { isGroup, isMember } from '../../common/rules/volume-kind.js'
import { hostnameOf, isLostNode, millis, stackOf } from '../objects/index.js'
import type { Transaction } from '../objects/store-contract.js'
import type { Unavailability } from './availability.js'
import type { VolumeUse } from './contract.js'
import { asGroup, asMember } from './groups.js'
import { hostnames, labelsOf, newVolume, saveVolume, withNewCopy } from './homes.js'
import { findVolume, volumeName, volumeObject } from './lookup.js'
import { useCopyStep } from './remedies.js'
import { isCurrentCopy } from './reported-copies.js'
import { isPerNode, type NodeCopy, VolumeIndex } from './volume-index.js'

/** Whether the store has never given the volume a copy. It may have an object, as a new group and its members do. */
export function isUnplaced({ view }: VolumeIndex, name: string): boolean {
  const objects = [volumeObject(view, name), findVolume(view, name)]
  return objects.every((volume) => volume === null || (volume.generation === 0 && volume.move === null))
}

/**
 * Makes the store describe the groups that nodes have, where services need them and only one copy has the data. The
 * membership is that on the disk. If the labels ask for another, that is a conversion like any other.
 */
export function* planUnknownCopies(index: VolumeIndex, newId: () => string): Iterable<(tx: Transaction) => void> {
  const names = [...neededNames(index)].filter((name) => isMisplaced(index, name) || groupCopyToRegister(index, name))
  if (names.length === 0) return
  for (const name of names)
    yield (tx) => {
      const present = new VolumeIndex(tx)
      const found = groupCopyToRegister(present, name)
      if (found) registerGroup(tx, found, newId)
      else if (isMisplaced(present, name)) tx.remove('volume', volumeObject(tx, name)!.id)
    }
}

/** The volumes and groups that services name, and the members that a group may have got since the swarm's backup. */
function neededNames(index: VolumeIndex): Set<string> {
  const mounted = [...index.allServices.values()]
    .flat()
    .filter(({ service, use }) => !isPerNode(service, use))
    .flatMap(({ use }) => (use.group ? [use.name, use.group] : [use.name]))
  const restored = index.view
    .list('volume')
    .filter((volume) => isGroup(volume) && volume.isFromBackup)
    .flatMap((group) => index.copies(volumeName(group)).filter((found) => isCurrentCopy(index, found)))
    .flatMap(({ copy }) => copy.members)
  return new Set([...mounted, ...restored])
}

/** Whether a volume has joined a group as a new one, before a node reported its data outside that group. */
function isMisplaced(index: VolumeIndex, name: string): boolean {
  if (!isMember(volumeObject(index.view, name)) || !isUnplaced(index, name)) return false
  const group = findVolume(index.view, name)
  return group !== null && index.dataCopies(name).some(({ copy }) => copy.name !== volumeName(group))
}

/** Returns the copy of a group that alone has the volume's data, or null if there is none or the operator has to choose. */
function groupCopyToRegister(index: VolumeIndex, name: string): NodeCopy | null {
  const [found, ...others] = isUnplaced(index, name) ? index.dataCopies(name) : []
  if (!found || others.length > 0 || found.copy.members.length === 0 || !isGroupName(found.copy.name)) return null
  const group = volumeObject(index.view, found.copy.name)
  if (group !== null && (!isGroup(group) || group.move !== null)) return null
  const isOnlyCopy = isUnplaced(index, found.copy.name) && index.dataCopies(found.copy.name).length === 1
  return (isOnlyCopy && !placedMember(index, found)) || isCurrentCopy(index, found) ? found : null
}

/** Returns a member of an unknown copy for which the store has other data. Only the operator can say which is right. */
const placedMember = (index: VolumeIndex, { copy }: NodeCopy): string | undefined =>
  copy.members.find((name) => !isUnplaced(index, name) && index.dataCopies(name).some((found) => found.copy === copy))

/** Why a group without a home cannot have the copy that a node reports; null if it can, or if there is none. */
export function registrationObstacle(index: VolumeIndex, group: string): Unavailability | null {
  for (const found of isUnplaced(index, group) ? index.dataCopies(group) : []) {
    const member = placedMember(index, found)
    if (member === undefined) continue
    const host = hostnameOf(found.node)
    return {
      cause: `waits for a choice: group ${group} on ${host} has other data of volume ${member} than the managers know`,
      ...remedy(
        'decide which data to keep',
        discarding('the present data of its members', useCopyStep(index, group, found)),
        discarding('that data', onHost(host, step`or run \`shoal volume rm ${member}\` on ${host}`)),
      ),
    }
  }
  return null
}

/** Makes the copy's node the home of its group, if that has none, and adds the members whose data is only in that group. */
export function registerGroup(tx: Transaction, found: NodeCopy, newId: () => string): void {
  const { node, copy } = found
  const index = new VolumeIndex(tx)
  const members = copy.members.filter(
    (name) =>
      name !== copy.name &&
      !isGroup(volumeObject(tx, name)) &&
      isUnplaced(index, name) &&
      index.dataCopies(name).every((other) => other.copy.name === copy.name),
  )
  if (isUnplaced(index, copy.name)) {
    const group = volumeObject(tx, copy.name) ?? groupFromCopy(index, found, newId())
    saveVolume(tx, withNewCopy(index, group, { node, origin: VolumeOrigin.ORIGIN_ANY, copyId: newId() }))
  }
  for (const name of members)
    saveVolume(tx, asMember(volumeObject(tx, name) ?? newVolume(newId(), name, labelsOf(index, name)), copy.name))
}

/** Returns a group without a home, with the stack and the trusted labels of a reported copy. */
export function groupFromCopy(index: VolumeIndex, { node, copy }: NodeCopy, id: string): Volume {
  const [service] = index.servicesRequesting(copy.name)
  const stack = copy.stack || (service && stackOf(service.spec))
  const labels = { ...index.copyLabels(copy.name, node), ...(stack && { [STACK_LABEL]: stack }) }
  return asGroup(newVolume(id, copy.name, labels))
}

/** Why a task must wait for a volume whose data is in a group's copy that the store lacks; null if it need not. */
function unknownGroupObstacle(index: VolumeIndex, name: string, task: Task): Unavailability | null {
  const copies = isUnplaced(index, name) ? index.dataCopies(name) : []
  const inGroup = copies.find(({ copy }) => copy.name !== name)
  if (!inGroup) return isMisplaced(index, name) ? { cause: 'has data outside its group', remedy: '' } : null
  // A volume without a home goes on with the data that its tasks have had.
  const used = [task.lastNodeId, ...index.tasks(name).map((user) => user.task.nodeId)]
  if (index.copies(name).some(({ node }) => used.includes(node.id))) return null
  const cause = `has data in group ${inGroup.copy.name} on ${hostnameOf(inGroup.node)}`
  if (groupCopyToRegister(index, name)) return { cause, remedy: '' }
  return (
    registrationObstacle(index, inGroup.copy.name) ?? {
      cause:
        copies.length > 1
          ? `exists on ${hostnames(copies.map(({ node }) => node))}`
          : `${cause}, but that group also exists elsewhere`,
      ...remedy(
        useCopyStep(index, name, copies[0]!),
        ...copies.slice(1).map((found) => useCopyStep(index, name, found, 'or ')),
      ),
    }
  )
}

/** Returns a standby from another swarm or a later state, if it has the only data of a volume that the store lacks. */
export function orphanedStandby(index: VolumeIndex, name: string): NodeCopy | null {
  if (!isUnplaced(index, name) || index.dataNodes(name).length > 0) return null
  const isOrphaned = ({ node, copy }: NodeCopy): boolean =>
    index.view.get('volume', copy.volumeId) === null &&
    (copy.isOrphaned || (copy.state === CopyState.COPY_STANDBY && !isLostNode(node)))
  // A member that the placed group lacks has been removed.
  return (
    index.copiesContaining(name).findLast((found) => isOrphaned(found) && isUnplaced(index, found.copy.name)) ?? null
  )
}

/** Why a task must wait for a volume with data that the store does not describe; null if it need not. */
export function unknownCopyObstacle(index: VolumeIndex, use: VolumeUse, task: Task): Unavailability | null {
  const standby = orphanedStandby(index, use.name) ?? (use.group ? orphanedStandby(index, use.group) : null)
  if (!standby) {
    const ofGroup = use.group && isUnplaced(index, use.name) ? registrationObstacle(index, use.group) : null
    return ofGroup ?? unknownGroupObstacle(index, use.name, task)
  }
  const cause = `has data only in a former standby on ${hostnameOf(standby.node)}`
  // Its node is about to retire or remove it.
  if (!standby.copy.isOrphaned) return { cause, remedy: '' }
  return {
    cause,
    ...remedy(
      'join the host that was its home',
      discarding('the last writes', useCopyStep(index, use.name, standby, 'or ')),
      discarding('that data', step`or run \`shoal volume prune --retired --filter name=${standby.copy.name}\``),
    ),
  }
}

/** Returns a node that has not reported to this leader yet and is not known to be down. It may have any volume. */
export const unreportedNode = ({ view }: VolumeIndex): Node | undefined =>
  view
    .list('node')
    .find((node) => node.description !== null && node.status?.state === NodeState.NODE_UNKNOWN && !isLostNode(node))

/** Whether a copy that was retired before this swarm began has data that no active copy has. Its home may never join. */
export function hasOnlyEarlierCopies(index: VolumeIndex, name: string): boolean {
  const createdMs = millis(index.view.cluster()?.meta?.createdAt ?? null)
  return index.copies(name, CopyState.COPY_RETIRED).some(({ copy }) => {
    const volumes = copy.members.length > 0 ? copy.members : [name]
    const isEarlier = copy.volumeId !== '' && (retirementMs(copy.id) ?? createdMs) < createdMs
    return isEarlier && volumes.some((volume) => index.dataCopies(volume).length === 0)
  })
}
