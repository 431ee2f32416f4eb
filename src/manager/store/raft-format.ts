// The format of a manager's Raft directory, by which an older version refuses it (docs/formats.md, "Downgrades").
import { hasFeature, isManager, managersOf, managersSupport } from '../objects/nodes.js'
import type { ReadView } from '../objects/store-contract.js'

const FEATURE = 'raft-format-2'

/**
 * Returns the format that a member needs in this state: 2 once the leader may write what versions before 0.5.0 would skip
 * or drop. States from before the member joined do not count, since it may have joined with an older version.
 */
export function requiredRaftFormat(view: Pick<ReadView, 'list' | 'cluster'>, raftId: number): number {
  if (!managersSupport(view, FEATURE)) return 1
  const managers = managersOf(view).filter(isManager)
  const isMember = managers.some((node) => node.managerStatus?.raftId === raftId)
  // A manager joins Raft before it has reported its version.
  return isMember && managers.every((node) => hasFeature(node, FEATURE)) ? 2 : 1
}
