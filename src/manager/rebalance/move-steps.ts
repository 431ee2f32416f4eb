import { NodeAvailability, NodeState, type Service, type Task, TaskMoveState, TaskState } from '#proto'
import { claimHolders } from '../derived-state/index.js'
import {
  constantHostname,
  holdsNode,
  isDirty,
  isInvalidNode,
  isRunning,
  isStable,
  isTerminal,
  isUnready,
  isWanted,
  type OperationClaim,
  statusMs,
  stopRefusal,
  updateRules,
} from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'
import { newTask } from '../orchestrator/new-task.js'
import { restartHistory } from '../orchestrator/restart-history.js'
import { specIndex } from './candidates.js'
import { UPDATING, whyNotMovable } from './movable.js'
import { type Ending, endMove, successorOf } from './move-records.js'

/** How long a new task may be pending with an error before its move fails, in ms. */
export const PENDING_TIMEOUT_MS = 10_000

export interface MoveStepInput {
  readonly view: ReadView
  readonly service: Service
  /** Its tasks with an unfinished move. */
  readonly tasks: readonly Task[]
  /** Whether a service that this one has to run with is still being moved. */
  readonly mustWait: boolean
  /** When the state of a node last changed, in ms of cluster time. The scheduler then needs time for another attempt. */
  readonly nodeChangedMs: (nodeId: string) => number
  readonly nowMs: number
  readonly newId: () => string
}

export interface MoveStep {
  readonly writes: readonly ((tx: Transaction) => void)[]
  /** Why moves fail in this step. */
  readonly failures: readonly string[]
  /** When to plan again if nothing changes before, in ms of cluster time; Infinity: never. */
  readonly wakeAtMs: number
}

/**
 * One step of a service's moves. It is pure, and reads all progress from the tasks, so another leader continues.
 *
 *   QUEUED ── within parallelism and delay ──> STARTED ── new task ran for the monitor period ──> COMPLETED
 *     │                                          ├─ new task ended, or found no room ──> FAILED
 *     └─ task, service or target changed ────────┴──> CANCELLED
 */
export function planMoveStep(input: MoveStepInput): MoveStep {
  const { view, service, tasks, nowMs } = input
  const rules = updateRules(service.spec?.update ?? null)
  const endings: { readonly task: Task; readonly ending: Ending }[] = []
  let wakeAtMs = Number.POSITIVE_INFINITY
  const busySlots = new Set<number>()
  const queued: Task[] = []
  for (const task of rules.delayMs > 0 ? view.iterateTasksOfService(service.id) : []) {
    const delayEndMs = task.createdByMove !== null && isRunning(task) ? statusMs(task) + rules.delayMs : 0
    if (delayEndMs <= nowMs) continue
    busySlots.add(task.slot)
    wakeAtMs = Math.min(wakeAtMs, delayEndMs)
  }
  for (const task of tasks) {
    if (task.move?.state === TaskMoveState.TASK_MOVE_QUEUED) queued.push(task)
    if (task.move?.state !== TaskMoveState.TASK_MOVE_STARTED) continue
    busySlots.add(task.slot)
    const outcome = checkStarted(input, task)
    if (typeof outcome === 'number') wakeAtMs = Math.min(wakeAtMs, outcome)
    else endings.push({ task, ending: outcome })
  }

  const failures = endings.flatMap(({ ending }) =>
    ending.state === TaskMoveState.TASK_MOVE_FAILED ? ending.error : [],
  )
  const targets = queued.map((task): OperationClaim => `node/${task.move!.toNodeId}`)
  const mustWait = input.mustWait || claimHolders(view, 'rebalance', targets).length > 0
  const writes: ((tx: Transaction) => void)[] = []
  for (const task of queued) {
    const obstacle = failures.length > 0 ? 'another move of the service failed' : obstacleOf(input, task)
    if (obstacle !== null) writes.push(endMove(task.id, cancelled(obstacle, 'neither')))
    else if (!mustWait && busySlots.size < rules.parallelism && isResponsive(view, task.move!.toNodeId)) {
      busySlots.add(task.slot)
      writes.push(startMove(input, task))
    }
  }
  // A failure is written after the cancellations that follow from it. A leader that takes over in between finds it again.
  for (const { task, ending } of endings) writes.push(endMove(task.id, ending))
  return { writes, failures, wakeAtMs }
}

export const cancelled = (error: string, stop: Ending['stop']): Ending => ({
  state: TaskMoveState.TASK_MOVE_CANCELLED,
  error,
  stop,
})

const failed = (error: string): Ending => ({ state: TaskMoveState.TASK_MOVE_FAILED, error, stop: 'new' })

const COMPLETED: Ending = { state: TaskMoveState.TASK_MOVE_COMPLETED, error: '', stop: 'old' }

/** False for a few seconds after a leader change too. */
function isResponsive(view: ReadView, nodeId: string): boolean {
  const status = view.get('node', nodeId)?.status
  return status?.state === NodeState.NODE_READY && !status.unresponsive
}

/** Why a queued move is not started any more; null if it is. */
function obstacleOf({ view, service }: MoveStepInput, task: Task): string | null {
  const reason = isDirty(task, service, view.get('node', task.nodeId)) ? UPDATING : whyNotMovable(service)
  if (reason !== null) return `the service ${reason}`
  if (!isRunning(task) || task.replace !== null) return 'the task was stopped or restarted'
  const target = view.get('node', task.move!.toNodeId)
  if (isInvalidNode(target) || target?.spec?.availability !== NodeAvailability.ACTIVE)
    return 'the target node is not available'
  return null
}

/** Returns how a started move ends now, or else when to check it again (ms of cluster time). */
function checkStarted(input: MoveStepInput, task: Task): Ending | number {
  const { view, service, nowMs } = input
  const { toNodeId } = task.move!
  const successor = successorOf(view, task)
  if (!isRunning(task) || task.replace !== null)
    return successor !== null && isRunning(successor) && successor.replace === null
      ? COMPLETED
      : cancelled('the task was stopped or restarted', 'neither')
  if (isDirty(task, service, view.get('node', task.nodeId))) return cancelled(`the service ${UPDATING}`, 'neither')
  if (isInvalidNode(view.get('node', toNodeId))) return failed('the target node is down or drained')
  if (successor === null) return failed('the new task ended and was removed')
  if (isTerminal(successor) || !isWanted(successor) || isUnready(successor))
    return failed(successor.status?.err || 'the new task ended')
  if (!isResponsive(view, toNodeId)) return Number.POSITIVE_INFINITY
  if (isStable(successor)) {
    const refusal = stopRefusal(view, [task])
    return refusal ? failed(refusal.cause) : COMPLETED
  }
  if (holdsNode(successor) || !successor.status?.err) return Number.POSITIVE_INFINITY
  const timeoutMs = Math.max(statusMs(successor), input.nodeChangedMs(toNodeId)) + PENDING_TIMEOUT_MS
  return timeoutMs > nowMs ? timeoutMs : failed(successor.status.err)
}

/** Creates the successor. It has its node from the start, and the scheduler applies its filters to that node. */
function startMove({ view, service, newId }: MoveStepInput, planned: Task): (tx: Transaction) => void {
  const { slot } = planned
  const cluster = view.cluster()
  const nodeId = planned.move!.toNodeId
  return (tx) => {
    const task = tx.get('task', planned.id)
    const present = tx.get('service', service.id)
    if (task?.move?.state !== TaskMoveState.TASK_MOVE_QUEUED) return
    if (present === null || specIndex(present) !== specIndex(service) || !isRunning(task)) return
    if (tx.tasksOfSlot(service.id, slot).some((t) => t.id !== task.id && isWanted(t)))
      return endMove(task.id, cancelled('the task is being replaced', 'neither'))(tx)
    const move = { ...task.move, state: TaskMoveState.TASK_MOVE_STARTED }
    const desiredState = TaskState.TASK_RUNNING
    const hostname = constantHostname(tx, service)
    const bare = newTask({ id: newId(), service, hostname, cluster, slot, nodeId, desiredState, now: tx.now })
    const history = (bare.spec?.restart?.maxAttempts ?? 0) > 0 ? restartHistory(bare, [task]) : null
    tx.update('task', { ...task, move })
    tx.create('task', { ...bare, createdByMove: move, restartHistory: history })
  }
}
