// Whether a replacement's node would run out of memory. The scheduler counts only reservations, so it does not notice.
import type { Task } from '#proto'
import type { Reason } from '../../common/api/forecast.js'
import { binarySize } from '../../common/size.js'
import { holdsNode, hostnameOf, isWanted } from '../objects/index.js'
import { reservationsOf, totalsOf } from '../placement/index.js'
import type { MeasuredMemory } from '../usage/index.js'
import { reason } from './baseline.js'
import type { DryRun } from './dry-run.js'

/** The results of each run by node id, since many replacements share a node. */
const cache = new WeakMap<DryRun, Map<string, Reason[]>>()

export function memoryReasons(measured: MeasuredMemory, run: DryRun, { nodeId }: Task): Reason[] {
  const byNode = cache.getOrInsertComputed(run, () => new Map<string, Reason[]>())
  return byNode.getOrInsertComputed(nodeId, () => reasonsOfNode(measured, run, nodeId))
}

function reasonsOfNode(measured: MeasuredMemory, { view }: DryRun, nodeId: string): Reason[] {
  const node = view.get('node', nodeId)!
  let reservedBytes = 0
  let measuredBytes = 0
  for (const task of view.tasksOfNode(nodeId).filter((t) => isWanted(t) && holdsNode(t))) {
    const { memoryBytes } = reservationsOf(task)
    if (memoryBytes > 0) reservedBytes += memoryBytes
    else measuredBytes += measured.get(task.serviceId) ?? 0
  }
  const totalBytes = totalsOf(node).memoryBytes
  if (measuredBytes === 0 || reservedBytes + measuredBytes <= totalBytes) return []
  // The cause has no measured figure, since each change of a stored risk is a write.
  return [
    reason(
      'resources',
      `a new task would go to ${hostnameOf(node)}, whose ${binarySize(totalBytes)} of memory is less than its tasks would then use, as measured in the last hour`,
      'add memory or a node, and reserve what `shoal service explain` proposes',
    ),
  ]
}
