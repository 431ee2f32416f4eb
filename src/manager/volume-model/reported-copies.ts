// When the managers believe a node that reports a copy of a volume with a home. A former home knows all the ids.
import { CopyState, type Node, type Volume, VolumeOrigin, VolumeState } from '#proto'
import { clusterMs, isLostNode, isManager } from '../objects/index.js'
import { memberNames, volumeName, volumeObject } from './lookup.js'
import type { NodeCopy, VolumeIndex } from './volume-index.js'

/** How long before its former node was marked down a host may have joined again, in ms. */
const REJOIN_OVERLAP_MS = 10 * 60_000
/** A copy that claims to be further ahead is false. Counting on from it could overflow the generation. */
const GENERATIONS_AHEAD_MAX = 1_000_000

/** The nodes that are up and report the current copy, other than the home. */
export function claimants(index: VolumeIndex, volume: Volume): readonly Node[] {
  const name = volumeName(volume)
  return [...index.copies(name), ...index.copies(name, CopyState.COPY_STAGED)]
    .filter(({ node, copy }) => copy.id === volume.copyId && node.id !== volume.home && !isLostNode(node))
    .map(({ node }) => node)
}

/**
 * The node as which the host of a lost home has joined again; null if there is none. It has joined after the volume's last
 * change, so it was never sent the copy's id, and not long before the home went down.
 */
export function rejoinedHome(index: VolumeIndex, volume: Volume): Node | null {
  const downMs = clusterMs(index.view.get('node', volume.home)?.meta?.updatedAt)
  const earliestMs = Math.max(clusterMs(volume.meta?.updatedAt), downMs - REJOIN_OVERLAP_MS)
  const hasJoinedSince = (node: Node): boolean => clusterMs(node.meta?.createdAt) > earliestMs
  return claimants(index, volume).find((node) => isManager(node) || hasJoinedSince(node)) ?? null
}

/** The copies, in any state, that claim a later generation than the store's. */
export const laterCopies = (index: VolumeIndex, volume: Volume): readonly NodeCopy[] =>
  (index.allCopies.get(volumeName(volume)) ?? []).filter(({ copy }) => {
    const ahead = copy.generation - volume.generation
    return copy.volumeId === volume.id && ahead > 0 && ahead <= GENERATIONS_AHEAD_MAX
  })

/** The nodes whose volume in use claims a later generation than the store's. */
export const nodesWithLaterCopy = (index: VolumeIndex, volume: Volume): readonly Node[] =>
  laterCopies(index, volume).flatMap(({ node, copy }) => (copy.state === CopyState.COPY_ACTIVE ? [node] : []))

/** Whether an active copy is the one that tasks use, or is about to get that copy's id from its node. */
export function isCurrentCopy({ view }: VolumeIndex, { node, copy }: NodeCopy): boolean {
  const volume = volumeObject(view, copy.name)
  if (volume?.home !== node.id) return false
  const keepsExisting = volume.origin === VolumeOrigin.ORIGIN_ANY || volume.origin === VolumeOrigin.ORIGIN_EXISTING
  return copy.id === volume.copyId || (volume.state === VolumeState.VOLUME_PENDING && keepsExisting)
}

/**
 * The active copies with data of the volume, or of a group's members, that have had a home but are neither current nor
 * outdated. They are from another swarm, or from after the state that the managers were restored from.
 */
export function unknownCopies(index: VolumeIndex, volume: Volume): NodeCopy[] {
  const names = new Set([volumeName(volume), ...memberNames(index.view, volume)])
  const unknown = [...names]
    .flatMap((name) => index.dataCopies(name))
    .filter(({ copy }) => copy.volumeId !== '' && copy.id !== volume.copyId && !index.isOutdated(copy))
    .filter((found) => !isCurrentCopy(index, found))
  return [...new Map(unknown.map((found) => [found.copy, found])).values()]
}
