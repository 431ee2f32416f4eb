// Lookups in what a node reports about its volumes. Searching a list for each volume would take quadratic time.
import type { FenceReport, GrantReport, Node, NodeDescription, SourceReport, StandbyStatus, VolumeCopy } from '#proto'

/** Returns the node's reports with this key, in their order. */
type Lookup<T> = (node: Node | null, key: string) => readonly T[]

/** Returns a lookup that indexes each list once. The store's lists are immutable. */
function indexed<T>(listOf: (description: NodeDescription) => readonly T[], keyOf: (report: T) => string): Lookup<T> {
  const indexes = new WeakMap<readonly T[], Map<string, T[]>>()
  return (node, key) => {
    if (!node?.description) return []
    const list = listOf(node.description)
    let index = indexes.get(list)
    if (index === undefined) {
      index = new Map()
      for (const report of list) index.getOrInsert(keyOf(report), []).push(report)
      indexes.set(list, index)
    }
    return index.get(key) ?? []
  }
}

export const copiesById: Lookup<VolumeCopy> = indexed(
  ({ volumes }) => volumes,
  ({ id }) => id,
)

export const copiesByVolumeId: Lookup<VolumeCopy> = indexed(
  ({ volumes }) => volumes,
  ({ volumeId }) => volumeId,
)

export const standbysByCopyId: Lookup<StandbyStatus> = indexed(
  ({ volumeStandbys }) => volumeStandbys,
  ({ copyId }) => copyId,
)

export const fencesByVolumeId: Lookup<FenceReport> = indexed(
  ({ volumeFences }) => volumeFences,
  ({ volumeId }) => volumeId,
)

export const grantsByVolumeId: Lookup<GrantReport> = indexed(
  ({ volumeGrants }) => volumeGrants,
  ({ volumeId }) => volumeId,
)

export const sourcesByVolumeId: Lookup<SourceReport> = indexed(
  ({ volumeSources }) => volumeSources,
  ({ volumeId }) => volumeId,
)
