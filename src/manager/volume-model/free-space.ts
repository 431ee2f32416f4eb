// Whether a node has the space for a volume with a size. Pure.
import { type Node, type Volume, VolumeOrigin, type VolumeRequest, VolumeState } from '#proto'
import { binarySize, conflict, HOST_FREE_BYTES_MIN } from '../../common/index.js'
import { moveKind, moveType, needsNewCopy } from '../../common/rules/move-kind.js'
import { hostnameOf } from '../objects/index.js'
import { volumeName } from './lookup.js'
import { wantedSizeBytes } from './sizes.js'

/**
 * Why the node cannot reserve that many bytes; null if it can, or has not reported its space. The copies of `volumes`
 * that it is still to create count as used.
 */
export function lackOfSpace(node: Node, bytes: number, volumes: readonly Volume[] = []): string | null {
  const reported = node.description?.volumeFreeBytes ?? null
  if (bytes <= 0 || reported === null) return null
  const reserved = volumes.reduce((sum, volume) => sum + (awaitsCopy(node, volume) ? wantedSizeBytes(volume) : 0), 0)
  const [needed, free] = [bytes + HOST_FREE_BYTES_MIN, Math.max(0, reported - reserved)]
  return needed <= free
    ? null
    : `it needs ${binarySize(needed)} of free space, and ${hostnameOf(node)} has ${binarySize(free)}`
}

/** @throws conflict `noSpace` if the node cannot reserve the whole size of a retired copy again */
export function requireSpaceToAdopt(
  node: Node,
  copyId: string,
  request: VolumeRequest,
  volumes: readonly Volume[],
): void {
  const description = node.description && { ...node.description, volumeFreeBytes: request.freeBytes }
  const lack = lackOfSpace({ ...node, description }, request.releasedBytes[copyId] ?? 0, volumes)
  if (lack)
    throw conflict(
      'noSpace',
      `the retired copy of volume ${request.name} cannot reserve its size again: ${lack}. Free some, or copy its files with \`shoal volume cp --retired\``,
    )
}

function awaitsCopy({ id, description }: Node, volume: Volume): boolean {
  const { move, standby, origin } = volume
  const lacks = (...ids: string[]): boolean => !description?.volumes.some((c) => c.id !== '' && ids.includes(c.id))
  if (move?.target === id && moveType(move) !== 'toStandby') return needsNewCopy(moveKind(move)) && lacks(move.copyId)
  if (standby?.nodeId === id) return lacks(standby.copyId, standby.formerCopyId)
  if (volume.home !== id || volume.state !== VolumeState.VOLUME_PENDING || !lacks(volume.copyId)) return false
  return origin === VolumeOrigin.ORIGIN_EMPTY || !description?.volumes.some((c) => c.name === volumeName(volume))
}
