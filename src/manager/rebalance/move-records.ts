import { type MoveTarget, type Task, TaskMove, TaskMoveState, TaskState, UpdateOrder } from '#proto'
import { type Clock, filterInSteps, runInSlices, type Steps } from '../../common/index.js'
import {
  hasUnfinishedMove,
  isRunning,
  isWanted,
  type Operation,
  stateOf,
  stopRefusal,
  throwUnavailable,
} from '../objects/index.js'
import type { ReadView, Store, Transaction } from '../objects/store-contract.js'
import { describeMove, specIndex } from './candidates.js'
import type { MoveStatus } from './contract.js'

/**
 * Records moves in their tasks. Left out are tasks that have stopped since the plan was made, and services that have got
 * other moves. Returns the ids of the queued tasks.
 */
export async function queueMoves(store: Store, id: string, targets: readonly MoveTarget[]): Promise<string[]> {
  const view = store.view()
  const serviceIds = new Set(targets.map(({ taskId }) => view.get('task', taskId)?.serviceId ?? ''))
  const busy = new Set<string>()
  serviceIds.delete('')
  for (const serviceId of serviceIds)
    for (const task of view.iterateTasksOfService(serviceId)) if (hasUnfinishedMove(task)) busy.add(serviceId)
  const isQueued: boolean[] = []
  const results = await store.batch(
    targets.map(({ taskId, toNodeId }, i) => (tx) => {
      const task = tx.get('task', taskId)
      const service = task && tx.get('service', task.serviceId)
      if (!task || !service || !isRunning(task) || hasUnfinishedMove(task) || busy.has(service.id)) return
      const move = TaskMove.create({ id, taskId, fromNodeId: task.nodeId, toNodeId, specVersion: specIndex(service) })
      tx.update('task', { ...task, move })
      isQueued[i] = true
    }),
  )
  throwUnavailable(results)
  return targets.filter((_, i) => isQueued[i] && results[i] === null).map(({ taskId }) => taskId)
}

/** Cancels the unfinished moves of a rebalance or, with "", of all. Returns their number. */
export async function cancelMoves(store: Store, clock: Clock, id: string): Promise<number> {
  const isChosen = (task: Task): boolean => hasUnfinishedMove(task) && (id === '' || task.move?.id === id)
  const tasks = await runInSlices(filterInSteps(store.view().iterate('task'), isChosen), { clock })
  const ending: Ending = { state: TaskMoveState.TASK_MOVE_CANCELLED, error: 'cancelled by an operator', stop: 'new' }
  throwUnavailable(await store.batch(tasks.map((task) => endMove(task.id, ending))))
  return tasks.length
}

/** The task that the task's latest move has created; null if there is none. */
export const successorOf = (view: ReadView, task: Task): Task | null =>
  view
    .tasksOfSlot(task.serviceId, task.slot)
    .find((t) => t.createdByMove?.taskId === task.id && t.createdByMove.id === task.move?.id) ?? null

/** How a move ends. */
export interface Ending {
  readonly state: TaskMoveState
  readonly error: string
  /** Which of the two tasks is stopped. With `neither`, the orchestrator decides. */
  readonly stop: 'old' | 'new' | 'neither'
}

/** Ends the task's move, if it is still unfinished. A running task is only stopped while the other one runs. */
export const endMove =
  (taskId: string, { state, error, stop }: Ending) =>
  (tx: Transaction): void => {
    const task = tx.get('task', taskId)
    if (!task?.move || !hasUnfinishedMove(task)) return
    const successor = successorOf(tx, task)
    const ended = { ...task, move: { ...task.move, state, error, endedAt: tx.now } }
    if (stop === 'old') {
      if (successor !== null && isRunning(successor) && !stopRefusal(tx, [task])) tx.update('task', shutDown(ended))
      return
    }
    tx.update('task', ended)
    if (successor === null || !isWanted(successor)) return
    // An unassigned successor is bound to the target node, so it must not be what remains of the slot.
    if (stateOf(successor) < TaskState.TASK_ASSIGNED) tx.remove('task', successor.id)
    else if (stop === 'new' && isRunning(task) && !stopRefusal(tx, [successor])) tx.update('task', shutDown(successor))
  }

/** With `replace`, the node of a running task delays the stop until load balancers have dropped it. */
function shutDown(task: Task): Task {
  if (!isWanted(task)) return task
  return {
    ...task,
    desiredState: TaskState.TASK_SHUTDOWN,
    replace: isRunning(task) ? UpdateOrder.START_FIRST : task.replace,
  }
}

/** The moves of a rebalance or, with "", all unfinished ones. */
export function* listMoves(view: ReadView, id: string): Steps<MoveStatus[]> {
  const moves: MoveStatus[] = []
  for (const task of view.iterate('task')) {
    yield
    const { move, createdByMove: origin } = task
    if (move !== null && (id === '' ? hasUnfinishedMove(task) : move.id === id))
      moves.push({ ...describeMove(view, task, move.toNodeId), state: move.state, error: move.error })
    // The task history limit may have removed the old task already.
    if (origin?.id === id && isWanted(task) && view.get('task', origin.taskId) === null) {
      const old = { ...task, id: origin.taskId, nodeId: origin.fromNodeId }
      moves.push({ ...describeMove(view, old, origin.toNodeId), state: TaskMoveState.TASK_MOVE_COMPLETED, error: '' })
    }
  }
  return moves
}

/** A rebalance has the first of these states that one of its moves has. */
const OPERATION_STATES = [
  [TaskMoveState.TASK_MOVE_QUEUED, 'running'],
  [TaskMoveState.TASK_MOVE_STARTED, 'running'],
  [TaskMoveState.TASK_MOVE_FAILED, 'failed'],
  [TaskMoveState.TASK_MOVE_CANCELLED, 'cancelled'],
] as const

/** The rebalances of which a task still exists. */
export function* listRebalances(view: ReadView): Steps<Operation[]> {
  /** For each rebalance, the states of its moves with an error of each. */
  const byId = new Map<string, Map<TaskMoveState, string>>()
  for (const { move, createdByMove } of view.iterate('task')) {
    yield
    for (const { id } of [move, createdByMove].filter((m) => m !== null)) if (!byId.has(id)) byId.set(id, new Map())
    if (move) byId.get(move.id)!.set(move.state, move.error)
  }
  return [...byId].map(([id, errors]) => {
    const [moveState, state] =
      OPERATION_STATES.find(([s]) => errors.has(s)) ?? ([TaskMoveState.TASK_MOVE_COMPLETED, 'completed'] as const)
    const message = state === 'running' ? 'tasks are being moved' : (errors.get(moveState) ?? '')
    return { id, kind: 'rebalance', subject: '', state, message, claims: [] }
  })
}
