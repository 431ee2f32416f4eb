// The format of a manager's Raft directory, by which an older version refuses it (docs/formats.md, "Downgrades").
import type { FeatureName } from '../../common/rules/features.js'
import { hasFeature, isManager, managersOf, managersSupport } from '../objects/nodes.js'
import type { ReadView } from '../objects/store-contract.js'

/** The format of the previous release, which every manager reads. */
const PREVIOUS_FORMAT = 5
/** The feature of each later format, the latest first. */
const FORMATS: readonly (readonly [number, FeatureName])[] = [[6, 'raft-format-6']]

/**
 * Returns the format that a member needs in this state: that of a release, once the leader may write what the versions before
 * it would skip or drop. States from before the member joined do not count, since it may have joined with an older version.
 */
export function requiredRaftFormat(view: Pick<ReadView, 'list' | 'cluster'>, raftId: number): number {
  const managers = managersOf(view).filter(isManager)
  if (!managers.some((node) => node.managerStatus?.raftId === raftId)) return 1
  // A manager joins Raft before it has reported its version.
  const [format] = FORMATS.find(
    ([, feature]) => managersSupport(view, feature) && managers.every((node) => hasFeature(node, feature)),
  ) ?? [PREVIOUS_FORMAT]
  return format
}
