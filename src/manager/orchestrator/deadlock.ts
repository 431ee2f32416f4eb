import { type Task, TaskState } from '#proto'
import { stateOf, taskConstraints } from '../objects/index.js'
import { hostPortsOf, matchesConstraints, reservationsOf } from '../placement/index.js'
import type { ServiceDraft } from './service-draft.js'

/**
 * Whether a stop-first successor has found no node while its predecessor holds something that the update gives up: a
 * host port, a part of its reservations, or its node. Another service's update may be waiting for just that, and hold
 * what this one needs.
 */
export function mayBeDeadlocked(draft: ServiceDraft, successor: Task): boolean {
  const old = draft.predecessorOf(successor)
  if (!old || stateOf(successor) !== TaskState.TASK_PENDING || !successor.status?.err) return false
  const constraints = taskConstraints(successor)
  // No other service is in the way of a mistyped constraint.
  if (!draft.hasNodeFor(constraints)) return false
  const node = draft.node(old.nodeId)
  if (node !== null && !matchesConstraints(constraints, node)) return !draft.writesAtHome(old)
  const ports = hostPortsOf(successor)
  return hostPortsOf(old).some((port) => !ports.includes(port)) || reservesLess(successor, old)
}

function reservesLess(successor: Task, old: Task): boolean {
  // The specifications are compared, since only the old task has been assigned named resources.
  const wants = reservationsOf(successor)
  const has = reservationsOf({ ...old, assignedGenericResources: [] })
  return (
    wants.nanoCpus < has.nanoCpus ||
    wants.memoryBytes < has.memoryBytes ||
    has.generic.some((h) => !wants.generic.some((w) => w.kind === h.kind && w.value === h.value && w.count >= h.count))
  )
}
