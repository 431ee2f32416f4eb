import type { Task } from '#proto'
import type { NodeInfo } from './node-info.js'
import type { PlacementPolicy } from './placement-policies.js'
import { reservationsOf } from './resources.js'

/** The weights of the criteria, the most important first. Their sum is exact below 2^53. */
const FAILING = 2 ** 51
const AVOIDED = 2 ** 50
const SPREAD = { ofService: 2 ** 30, notRequired: 2 ** 29, reserved: 2 ** 19, reservedSteps: 2 ** 10 - 1 }
const BINPACK = { notRequired: 2 ** 49, free: 2 ** 20, freeSteps: 2 ** 28, totalMax: 2 ** 20 - 1 }

/**
 * The rank of a node for a task whose service has a placement policy; the lowest is the best. A node with a service that
 * avoids this one comes late, and one with a service that requires this one early, since those tasks would have to move
 * otherwise.
 *
 * @param placed how many tasks like this one were given to the node and are not recorded on it yet
 */
export function policyRank(
  policy: PlacementPolicy,
  task: Task,
  node: NodeInfo,
  { placed, nowMs }: { readonly placed: number; readonly nowMs: number },
): number {
  const has = (serviceId: string): boolean => node.tasksOfService(serviceId) > 0
  const penalty = (node.isLastResort(task, nowMs) ? FAILING : 0) + (policy.avoidedBy.some(has) ? AVOIDED : 0)
  const ofService = node.tasksToSpread(task.serviceId) + placed
  const total = node.totalTasks + placed
  const isRequired = ofService === 0 && policy.requiredBy.some(has)
  const reserved = policy.strategy === null ? 0 : reservedShare(task, node, placed + 1)
  if (policy.strategy === 'binpack')
    return (
      penalty +
      (isRequired ? 0 : BINPACK.notRequired) +
      Math.round((1 - reserved) * BINPACK.freeSteps) * BINPACK.free +
      Math.max(0, BINPACK.totalMax - total)
    )
  return (
    penalty +
    ofService * SPREAD.ofService +
    (isRequired ? 0 : SPREAD.notRequired) +
    Math.round(reserved * SPREAD.reservedSteps) * SPREAD.reserved +
    total
  )
}

/** The mean of the reserved shares of the node's CPUs and memory, from 0 to 1, with `count` more tasks like this one. */
function reservedShare(task: Task, { node, available }: NodeInfo, count: number): number {
  const wants = reservationsOf(task)
  const share = (resource: 'nanoCpus' | 'memoryBytes'): number => {
    const reserved = resource === 'memoryBytes' ? (node.description?.reservedMemoryBytes ?? 0) : 0
    const capacity = Number(node.description?.resources?.[resource] ?? 0) - reserved
    return capacity > 0 ? Math.min(1, (capacity - available[resource] + count * wants[resource]) / capacity) : 0
  }
  return (share('nanoCpus') + share('memoryBytes')) / 2
}
