// The copies that were a volume's data before the current one. Pure.
import {
  CopyState,
  FormerCopy,
  FormerCopyReason,
  type Node,
  ProtectionState,
  type Timestamp,
  type Volume,
  type VolumeCopy,
} from '#proto'
import { isMember } from '../../common/rules/volume-kind.js'
import { clusterMs, hostnameOf, isIncompleteCopy, isLostNode } from '../objects/index.js'
import { volumeName } from './lookup.js'
import { copiesById, copiesByVolumeId } from './node-reports.js'
import type { NodeCopy, VolumeIndex } from './volume-index.js'

/** Older ones are still listed while their nodes report them, but without a reason and a time. */
const FORMER_COPIES_MAX = 16

/** Why and when another copy becomes a volume's data. */
export interface Replacement {
  readonly reason: FormerCopyReason
  readonly time: Timestamp
}

/** A retired copy as its node reports it. */
export interface ReportedFormerCopy extends NodeCopy {
  readonly former: FormerCopy
}

/** Adds the current copy to the former ones. `hasFailed`: its tasks could not be stopped, nor its writes flushed. */
export function withFormerCopy(
  index: VolumeIndex,
  volume: Volume,
  { reason, time, hasFailed }: Replacement & { readonly hasFailed: boolean },
): Volume {
  if (volume.home === '') return volume
  const former = FormerCopy.create({
    nodeId: volume.home,
    hostname: volume.homeHostname,
    copyId: volume.copyId,
    generation: volume.generation,
    reason,
    writesUntil: hasFailed ? failureTime(index, volume, time) : time,
    isComplete: !hasFailed,
  })
  return { ...volume, formerCopies: [...volume.formerCopies, former].slice(-FORMER_COPIES_MAX) }
}

/** Adds a member's directory in its group's current copy to its retired copies. The group's home retires that directory. */
export function withFormerMembership(
  index: VolumeIndex,
  member: Volume,
  group: Volume,
  replacement: Replacement,
): Volume {
  const directory = { ...group, generation: member.generation, formerCopies: member.formerCopies }
  const hasFailed = isLostNode(index.view.get('node', group.home))
  return { ...member, formerCopies: withFormerCopy(index, directory, { ...replacement, hasFailed }).formerCopies }
}

/** When the managers first knew of the home's failure. An operator may replace it days later. */
function failureTime({ view }: VolumeIndex, { home, protection }: Volume, now: Timestamp): Timestamp {
  const node = view.get('node', home)
  const failed: ProtectionState[] = [ProtectionState.PROTECTION_FAILING_OVER, ProtectionState.PROTECTION_NEEDS_OPERATOR]
  return [
    isLostNode(node) && node?.meta?.updatedAt,
    protection && failed.includes(protection.state) && protection.since,
  ]
    .flatMap((time) => time || [])
    .reduce((a, b) => (clusterMs(b) < clusterMs(a) ? b : a), now)
}

/** The stored retired copies without those that their nodes no longer have, or whose nodes were removed. */
export const remainingFormerCopies = ({ view }: VolumeIndex, volume: Volume): FormerCopy[] =>
  volume.formerCopies.filter(({ nodeId, generation, copyId }) => {
    const node = view.get('node', nodeId)
    const isReported =
      copiesByVolumeId(node, volume.id).some((copy) => isFormer(volume, copy) && copy.generation === generation) ||
      copiesById(node, copyId).some((copy) => copy.members.includes(volumeName(volume)))
    return node !== null && (isLostNode(node) || isReported)
  })

/** A copy gets another id when it is retired, but keeps its generation. A member's own copies are all former ones. */
const isFormer = (volume: Volume, { volumeId, generation, state }: VolumeCopy): boolean =>
  volumeId === volume.id &&
  (generation < volume.generation || isMember(volume)) &&
  (state === CopyState.COPY_ACTIVE || state === CopyState.COPY_RETIRED)

/** The retired copies that nodes report, the latest first. */
export const formerCopies = (index: VolumeIndex, volume: Volume): ReportedFormerCopy[] =>
  (index.allCopies.get(volumeName(volume)) ?? [])
    .filter(({ copy }) => isFormer(volume, copy))
    .map(({ node, copy }) => ({
      node,
      copy,
      former:
        volume.formerCopies.find((f) => f.nodeId === node.id && f.generation === copy.generation) ??
        unrecorded(volume, node, copy),
    }))
    .sort(latestFirst)

/** Within a generation, the home's copy comes before that of its standby, which is not recorded. */
const latestFirst = (a: ReportedFormerCopy, b: ReportedFormerCopy): number =>
  b.copy.generation - a.copy.generation || Number(a.former.writesUntil === null) - Number(b.former.writesUntil === null)

/** A standby that has ended, a copy on a host that has joined again, or one that Shoal 0.3.0 has replaced. */
function unrecorded({ home, lastFailover }: Volume, node: Node, copy: VolumeCopy): FormerCopy {
  const mayHaveFailedOver = lastFailover !== null && node.id !== home && copy.state === CopyState.COPY_ACTIVE
  return FormerCopy.create({
    nodeId: node.id,
    hostname: hostnameOf(node),
    generation: copy.generation,
    reason: mayHaveFailedOver ? FormerCopyReason.FORMER_FAILOVER : FormerCopyReason.FORMER_UNKNOWN,
  })
}

/**
 * A node that the volume has failed over from, until it has retired its copy; null after that. Only the Volume object says
 * that this copy is outdated, so the object has to stay.
 */
export const formerHome = (index: VolumeIndex, volume: Volume): Node | null =>
  formerCopies(index, volume).find(
    ({ copy, former }) => former.reason === FormerCopyReason.FORMER_FAILOVER && copy.state === CopyState.COPY_ACTIVE,
  )?.node ?? null

/** The complete retired copy with the volume's latest data on a node that is up, also a group's; null if there is none. */
export function latestRetiredCopy(index: VolumeIndex, volume: Volume): ReportedFormerCopy | null {
  const isUsable = ({ node, copy }: NodeCopy): boolean =>
    copy.state === CopyState.COPY_RETIRED && !isLostNode(node) && !isIncompleteCopy(index.view, copy)
  const retired = index.copiesContaining(volumeName(volume)).filter(isUsable)
  const describe = ({ node, copy }: NodeCopy): ReportedFormerCopy => {
    const owner = index.view.get('volume', copy.volumeId)
    const listed = owner && formerCopies(index, owner).find((former) => former.copy === copy)
    return listed ?? { node, copy, former: unrecorded(volume, node, copy) }
  }
  // After a swarm restore, a node may have retired the current generation or a later one.
  const own = retired
    .filter(({ copy }) => copy.volumeId === volume.id && (volume.isFromBackup || isFormer(volume, copy)))
    .map(describe)
    .sort(latestFirst)
  const ofGroups = retired
    .filter(({ copy }) => copy.name !== volumeName(volume))
    .sort((a, b) => (a.copy.id < b.copy.id ? 1 : -1))
  return own[0] ?? (ofGroups[0] ? describe(ofGroups[0]) : null)
}
