import { RestartCondition, type Task, TaskState } from '#proto'
import {
  type Attempt,
  attemptOf,
  crashLoop,
  exitsInRow,
  hasEndedByItself,
  hasFinalExit,
  isRunning,
  isStable,
  isUnschedulable,
  isWanted,
  stateOf,
  timesSince,
} from '../objects/index.js'

/** Why tasks of a service do not run, with the task whose log may say more. */
export interface Cause {
  readonly text: string
  /** The problem's `causeId`, if the text has other details than numbers. */
  readonly id?: string
  readonly task?: Task
  /** Set if the slot stays empty until an operator acts. */
  readonly isFinal?: boolean
}

/** What the texts need besides the tasks. */
export interface HistoryContext {
  readonly nowMs: number
  readonly nodeName: (id: string) => string | undefined
  /** Whether the node is down, or was removed. */
  readonly isLost: (nodeId: string) => boolean
  /** The nodes that are down, although their hosts and containers run. */
  readonly runningHostIds?: readonly string[]
}

const EXIT_VERBS: Readonly<Partial<Record<TaskState, string>>> = {
  [TaskState.TASK_COMPLETE]: 'exited',
  [TaskState.TASK_REJECTED]: 'was rejected',
}

const latest = (attempts: readonly Attempt[]): Attempt | undefined =>
  attempts.reduce<Attempt | undefined>((a, b) => (a && a.stateMs >= b.stateMs ? a : b), undefined)

/** The current and earlier tasks of one service, slot by slot. */
export class TaskHistory {
  readonly #slots: readonly (readonly Attempt[])[]

  /** Each of `slots` has its oldest task first. */
  constructor(
    slots: readonly (readonly Task[])[],
    isJob: boolean,
    private readonly context: HistoryContext,
  ) {
    this.#slots = slots
      .map((slot) => slot.filter((t) => t.desiredState < TaskState.TASK_REMOVE).map((t) => attemptOf(t, isJob)))
      .filter((slot) => slot.length > 0)
  }

  /** Null if no slot is in a crash loop. Tasks that are rejected never start, which is no crash. */
  crashLoop(): Cause | null {
    const { nowMs } = this.context
    const loops = this.#slots
      .filter((slot) => isWanted(slot.at(-1)!.task))
      .flatMap((slot) => crashLoop(slot, nowMs) ?? [])
      .filter((loop) => loop.exits[0]?.task.status?.state !== TaskState.TASK_REJECTED)
    if (loops.length === 0) return null
    const exits = loops.flatMap((loop) => loop.exits)
    const times = timesSince({ exits, count: Math.max(...loops.map((loop) => loop.count)) }, nowMs)
    const task = latest(exits)?.task
    return { ...(task && { task }), text: `crash loop: exited ${times}${task ? `, last${this.#ending(task)}` : ''}` }
  }

  /** Whether a slot's tasks are rejected again and again, as for a missing image or bind mount. */
  keepsBeingRejected(): boolean {
    return this.#slots.some(
      (slot) => crashLoop(slot, this.context.nowMs)?.exits[0]?.task.status?.state === TaskState.TASK_REJECTED,
    )
  }

  /** How many of the running tasks are in a crash loop. */
  runningInLoop(): number {
    return this.#slots.filter((slot) => isRunning(slot.at(-1)!.task) && crashLoop(slot, this.context.nowMs)).length
  }

  /** The nodes that the slots without a running task were lost with. None if a slot has a failure of its own. */
  lostNodeIds(): string[] {
    const { isLost } = this.context
    const ids = new Set<string>()
    let lacksNode = false
    for (const slot of this.#slots) {
      if (slot.some(({ task }) => isRunning(task) && !isLost(task.nodeId))) continue
      const last = slot.findLast(({ task }) => isLost(task.nodeId) || isStable(task))?.task
      const hasEndedBefore = last && last === slot.at(-1)!.task && hasEndedByItself(last)
      if (last && isLost(last.nodeId) && !hasEndedBefore) ids.add(last.nodeId)
      else if (isUnschedulable(slot.at(-1)!.task)) lacksNode = true
      else if (exitsInRow(slot).length > 0) return []
    }
    // The slot that was lost may have taken the place of the one that waits now.
    if (lacksNode) for (const { task } of this.#slots.flat()) if (isLost(task.nodeId)) ids.add(task.nodeId)
    return [...ids]
  }

  /** The latest exit in a slot where nothing runs, and what follows it. Null if there is none. */
  lastExit(): Cause | null {
    // The last status of a replaced task stays `running` for as long as its node is down.
    const idle = this.#slots.filter((slot) => !slot.some((a) => a.state === 'running' && isWanted(a.task)))
    const exit = latest(idle.flatMap((slot) => exitsInRow(slot)))
    if (!exit) return null
    const { task } = exit
    const isReplaced = idle.some((slot) => slot.includes(exit) && isWanted(slot.at(-1)!.task))
    const verb = EXIT_VERBS[stateOf(task)] ?? 'failed'
    const next = isReplaced ? 'it is being restarted' : `it is not restarted: ${restartLimit(task)}`
    return { id: `${verb}; ${next}`, task, isFinal: !isReplaced, text: `a task ${verb}${this.#ending(task)}; ${next}` }
  }

  /** The tasks that still run, and are not replaced, although the daemon of their host does not answer. */
  withoutDaemon(): Task[] {
    const { runningHostIds = [] } = this.context
    return this.#slots
      .flat()
      .flatMap(({ task }) => (isRunning(task) && runningHostIds.includes(task.nodeId) ? task : []))
  }

  /** A task that is not replaced although its node is down, as one whose volume has a lease. Null if there is none. */
  unreachable(): Cause | null {
    const { isLost, nodeName } = this.context
    const task = this.#slots.flat().find(({ task }) => isRunning(task) && isLost(task.nodeId))?.task
    const node = task && nodeName(task.nodeId)
    if (!node) return null
    return this.withoutDaemon().includes(task)
      ? { text: `${node} still runs its task, but shoald there does not answer, and would not restart it` }
      : { text: `node ${node} is down, so the state of its task is unknown` }
  }

  /** The task that failed last, in any slot. Null if there is none. */
  lastFailure(): Cause | null {
    const task = latest(this.#slots.flat().filter((a) => a.state === 'exited' && a.task.status?.err))?.task
    return task ? { task, text: `last failure${this.#ending(task)}` } : null
  }

  /** " on w1: task: non-zero exit (3)". */
  #ending({ nodeId, status }: Task): string {
    const node = this.context.nodeName(nodeId)
    return `${node ? ` on ${node}` : ''}: ${status?.err || 'exit status 0'}`
  }
}

function restartLimit(task: Task): string {
  if (hasFinalExit(task)) return 'its Compose file has restart: "no"'
  const { condition, maxAttempts } = task.spec?.restart ?? {}
  if (condition === RestartCondition.RESTART_NONE) return 'its restart condition is "none"'
  if (condition === RestartCondition.RESTART_ON_FAILURE && stateOf(task) === TaskState.TASK_COMPLETE)
    return 'its restart condition is "on-failure"'
  return maxAttempts ? `the limit of ${maxAttempts} restart attempts is reached` : 'see shoal service explain'
}
