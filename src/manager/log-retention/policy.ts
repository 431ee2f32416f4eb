// What managers tell nodes about logs, from the cluster's state. Pure.
import type { LogDeletions, LogPolicy, LogService, Node } from '#proto'
import { isExcludedFromRetention, LOG_BUDGET_BYTES, LOG_RETENTION } from '../../common/rules/log-retention.js'
import { isLostNode, stackOf } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

export function policyFor(view: ReadView, nodeId: string): LogPolicy {
  const spec = view.cluster()?.spec
  const services = new Map<string, LogService>()
  for (const { serviceId: id } of view.tasksOfNode(nodeId)) {
    // Not the task's own copy of the labels, which may be from before an opt-out.
    const annotations = view.get('service', id)?.spec?.annotations
    if (!annotations || services.has(id)) continue
    const isExcluded = isExcludedFromRetention(annotations.labels)
    services.set(id, { id, name: annotations.name, stack: stackOf({ annotations }), isExcluded })
  }
  return {
    retentionMs: (spec?.logRetentionSeconds ?? 0) * 1000,
    budgetBytes: spec?.logRetentionBytes || LOG_BUDGET_BYTES,
    services: [...services.keys()].sort().map((id) => services.get(id)!),
    nodeId,
    hostname: view.get('node', nodeId)?.description?.hostname || nodeId,
  }
}

export const deletionsOf = (view: ReadView, nowMs: number): LogDeletions => ({
  deletions: view.cluster()?.logDeletions ?? [],
  nowMs,
})

/** Whether retention is on or has been. Only then can a node have kept lines. */
export const hasUsedRetention = (view: ReadView): boolean =>
  (view.cluster()?.spec?.logRetentionSeconds ?? null) !== null

/** Whether the node answers calls about logs. A simulated worker does not, and omits the feature for that reason. */
export const supportsLogs = (node: Node): boolean => node.description?.features.includes(LOG_RETENTION) ?? false

/** Whether a node is worth calling. That includes the state "unknown", which all nodes have after an election. */
export const mayAnswer = (node: Node | null): boolean => !isLostNode(node) && !node?.status?.unresponsive
