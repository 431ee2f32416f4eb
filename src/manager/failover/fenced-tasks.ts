// The tasks that an automatic failover has left on the former home.
import { type Task, TaskEndReason, TaskState, TaskStatus } from '#proto'
import { holdsNode, isLostNode } from '../objects/index.js'
import type { ReadView, Transaction } from '../store/contract.js'
import { VolumeIndex } from '../volumes/index.js'

/** Those whose successors would wait for them, since their node is not down yet. */
export function fencedTasks(view: ReadView): Task[] {
  const index = new VolumeIndex(view)
  return view
    .list('volume')
    .filter(({ lastFailover, copyId }) => lastFailover?.isAutomatic && lastFailover.copyId === copyId)
    .flatMap((volume) => index.users(volume).filter((task) => task.nodeId !== volume.home))
    .filter((task) => !isLostNode(view.get('node', task.nodeId)))
}

/** Such a task answers no client and has another copy, so its successor need not wait until it has stopped. */
export function orphanFencedTask(tx: Transaction, id: string): void {
  const task = tx.get('task', id)
  if (task === null || !holdsNode(task)) return
  const status = TaskStatus.create({
    ...task.status,
    state: TaskState.TASK_ORPHANED,
    endReason: TaskEndReason.END_EVICTED,
    timestamp: tx.now,
    message: 'orphaned: its volume has failed over',
  })
  tx.update('task', { ...task, status })
}
