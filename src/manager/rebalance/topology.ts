import type { Task } from '#proto'
import { FILTERS } from '../placement/filters.js'
import type { NodeInfo } from '../placement/node-info.js'
import { preferenceValue } from '../placement/placement.js'

/** A node in a plan. */
export interface PlanNode {
  /** Its position among all nodes. */
  readonly index: number
  readonly info: NodeInfo
  /** The tasks of all services that it has after the planned moves. */
  total: number
}

/** The nodes that are eligible for a service, grouped by its spread preferences. */
export interface Topology {
  readonly nodes: readonly PlanNode[]
  /** By a node's index: the group that it is in for each preference, the first one first. Absent if not eligible. */
  readonly groups: readonly (readonly number[] | undefined)[]
  readonly groupCount: number
}

/** The filters whose answer does not depend on other tasks. */
const STATIC_FILTERS = FILTERS.filter(
  (filter) => !['resources', 'hostPort', 'maxReplicas', 'maxTasks'].includes(filter.name),
)

/** Returns a function that finds the topology for a task. Services with the same requirements share one. */
export function topologies(all: readonly PlanNode[]): (sample: Task) => Topology {
  const known = new Map<string, Topology>()
  return (sample) => {
    const preferences = (sample.spec?.placement?.preferences ?? []).map((p) => p.spreadOver)
    const key = JSON.stringify([preferences, STATIC_FILTERS.map((filter) => filter.requested(sample))])
    return known.getOrInsertComputed(key, () => newTopology(all, sample, preferences))
  }
}

function newTopology(all: readonly PlanNode[], sample: Task, preferences: readonly string[]): Topology {
  const nodes = all.filter(
    ({ info }) => !info.node.status?.unresponsive && STATIC_FILTERS.every((filter) => filter.fits(sample, info)),
  )
  const ids = new Map<string, number>()
  const groups: (number[] | undefined)[] = all.map(() => undefined)
  for (const { index, info } of nodes) {
    let parent = -1
    groups[index] = preferences.map((preference) => {
      const key = `${parent}/${preferenceValue(info, preference)}`
      parent = ids.get(key) ?? ids.size
      ids.set(key, parent)
      return parent
    })
  }
  return { nodes, groups, groupCount: ids.size }
}
