import type { TaskState } from '#proto'
import type { Store, Transaction } from './store-contract.js'
import { stateOf } from './task.js'
import { throwUnavailable } from './work-loop.js'

/** A write that a pass has planned from what it read. */
export interface PlannedWrite {
  /** Returns false if the state is no longer the one that the plan was made for. Nothing is written then. */
  readonly write: (tx: Transaction) => boolean
}

/**
 * Makes the writes of one pass, and returns those that did not happen, with the error if there was one.
 *
 * @throws unavailable if there was no leader or quorum for one of them. The whole pass then has to be repeated later
 */
export async function writePlanned<W extends PlannedWrite>(
  store: Pick<Store, 'batch'>,
  planned: readonly W[],
): Promise<readonly { readonly planned: W; readonly error: Error | null }[]> {
  const isApplied: boolean[] = []
  const results = await store.batch(
    planned.map(({ write }, i) => (tx) => {
      isApplied[i] = write(tx)
    }),
  )
  throwUnavailable(results)
  return results.flatMap((error, i) => (error === null && isApplied[i] ? [] : { planned: planned[i]!, error }))
}

/** Writes into a task's status why it stays in this state. If it has left it, there is nothing to write. */
export const writePendingReason =
  (waiting: { readonly taskId: string; readonly state: TaskState; readonly reason: string }) =>
  (tx: Transaction): boolean => {
    const { taskId, state, reason } = waiting
    const task = tx.get('task', taskId)
    if (task?.status != null && stateOf(task) === state && task.status.err !== reason)
      tx.update('task', { ...task, status: { ...task.status, timestamp: tx.now, err: reason } })
    return true
  }
