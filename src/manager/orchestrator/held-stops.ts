// The stops that wait until gateways hold the routes of their stack. Updates, restarts, drains, moves and restores all
// stop tasks through a plan, so none of them has to know of holds (docs/internals/gateway.md, "Holds").
import { type Service, type Task, TaskState } from '#proto'
import { type Steps, someInSteps } from '../../common/index.js'
import { isLostNode, isReady, isWanted } from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import { needsHoldToStop } from '../project-policy/index.js'

const NONE: ReadonlySet<string> = new Set()

/**
 * Returns the ids of the tasks that need a hold: those that work and that the plan stops, if it leaves no such task.
 *
 * @param desired the desired states that the plan has changed, by task id
 */
export function* tasksToHold(
  view: Pick<ReadView, 'get' | 'list' | 'byName' | 'tasksOfService'>,
  draft: { readonly service: Service; tasks(): Iterable<Task> },
  desired: ReadonlyMap<string, TaskState>,
): Steps<ReadonlySet<string>> {
  const works = (task: Task | null): boolean => {
    const node = task && isReady(task) ? view.get('node', task.nodeId) : null
    return !isLostNode(node) && !node?.status?.unresponsive
  }
  const stopped = new Set<string>()
  for (const [id, state] of desired) {
    yield
    if (state === TaskState.TASK_SHUTDOWN && works(view.get('task', id))) stopped.add(id)
  }
  if (stopped.size === 0 || (yield* someInSteps(draft.tasks(), works))) return NONE
  return needsHoldToStop(view, draft.service) ? stopped : NONE
}

/** Returns the write that asks for the task's hold, or withdraws a request that is out of date; null if none is due. */
export function holdRequest(task: Task, needsHold: boolean): ((tx: Transaction) => void) | null {
  if (needsHold ? task.hold !== null : task.hold === null || !isWanted(task)) return null
  return (tx) => {
    const stored = tx.get('task', task.id)
    if (stored) tx.update('task', { ...stored, hold: needsHold ? { since: tx.now, isDrained: false } : null })
  }
}
