// Where the copies of a segment belong. Pure.
import type { LogSegment } from '#proto'
import { crc32c } from '../../common/index.js'

/** One node's copy of a segment. */
export interface Copy extends LogSegment {
  readonly nodeId: string
}

/** The next step for a segment. */
export type CopyStep =
  | { readonly kind: 'copy'; readonly source: Copy; readonly targetId: string; readonly offset: number }
  | { readonly kind: 'remove'; readonly copy: Copy }

/** Orders copies for reading: the longest first, and among equals the original. */
export const compareCopies = (a: Copy, b: Copy): number =>
  b.bytes - a.bytes || Number(b.isOriginal) - Number(a.isOriginal)

/** The ids of the connected nodes that can write. */
export interface Candidates {
  readonly managers: readonly string[]
  readonly workers: () => readonly string[]
}

/**
 * Returns the next step towards two complete copies; null if there is none. Copies go to managers, which may read all logs
 * anyway. A worker has one only while no other manager can write.
 *
 * @param refusedBy the nodes that have evicted or refused the segment
 */
export function nextStep(
  copies: readonly Copy[],
  refusedBy: readonly string[],
  candidates: Candidates,
): CopyStep | null {
  const isManager = ({ nodeId }: Copy): boolean => candidates.managers.includes(nodeId)
  const [source, ...others] = copies.toSorted(
    (a, b) => compareCopies(a, b) || Number(isManager(b)) - Number(isManager(a)),
  )
  if (!source) return null
  const managers = candidates.managers.filter((id) => id !== source.nodeId)
  const second = others.find((copy) => copy.bytes === source.bytes && (managers.length === 0 || isManager(copy)))
  if (second) {
    const copy = others.find((other) => other !== second && !other.isOriginal)
    return copy ? { kind: 'remove', copy } : null
  }
  const targets = managers.length > 0 ? managers : candidates.workers().filter((id) => id !== source.nodeId)
  const started = others.find((copy) => targets.includes(copy.nodeId))
  // Rendezvous hashing gives a node's segments the same target under every leader.
  const rank = (id: string): number => Math.imul(crc32c(Buffer.from(source.nodeId + id)), 0x9e3779b1)
  const targetId = started?.nodeId ?? targets.toSorted((a, b) => rank(a) - rank(b))[0]
  // An evicted segment is not passed on, or each eviction would cause the next one on another node.
  if (targetId === undefined || refusedBy.includes(targetId)) return null
  return { kind: 'copy', source, targetId, offset: started?.bytes ?? 0 }
}
