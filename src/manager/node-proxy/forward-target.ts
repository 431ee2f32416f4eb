import type { Task } from '#proto'
import { isLostNode, isRunning, isUnready, isWanted } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/**
 * Chooses the task for a connection of `service forward`: a ready one if there is any, and of those the lowest slot, so
 * that a client's connections reach the same replica. Null if none runs. `slot` 0 allows any.
 *
 */
export function forwardTarget(view: ReadView, serviceId: string, slot: number): Task | null {
  const running = view.tasksOfService(serviceId).flatMap((task) => {
    const node = view.get('node', task.nodeId)
    if (!node || isLostNode(node) || !isRunning(task) || !isWanted(task) || (slot !== 0 && task.slot !== slot))
      return []
    return { task, node, rank: node.status?.unresponsive ? 2 : Number(isUnready(task)) }
  })
  running.sort((a, b) => a.rank - b.rank || a.task.slot - b.task.slot)
  return running[0]?.task ?? null
}
