import { type Attempt, crashLoop, exitsInRow, timesSince } from '../../common/crash-loop.js'

/** The fields of a task from which its state is judged. */
export interface TaskState {
  readonly ID?: string
  readonly ServiceID: string
  readonly NodeID?: string
  readonly Slot?: number
  readonly CreatedAt?: string
  readonly Spec?: { readonly RestartPolicy?: { readonly Condition?: string; readonly MaxAttempts?: number } }
  readonly DesiredState: string
  readonly Status: {
    readonly State: string
    readonly Timestamp?: string
    readonly Err?: string
    readonly Message?: string
    readonly ContainerStatus?: { readonly ContainerID?: string }
  }
}

/** Why tasks of a service do not run, with the task whose log may say more. */
export interface Cause {
  readonly text: string
  readonly task?: TaskState
  readonly isCrashLoop?: true
}

type TaskAttempt = Attempt & { readonly task: TaskState }

const msOf = (time: string | undefined): number => Date.parse(time ?? '') || 0
const isWanted = (t: TaskState): boolean => t.DesiredState !== 'shutdown' && t.DesiredState !== 'remove'
const latest = (attempts: readonly TaskAttempt[]): TaskAttempt | undefined =>
  [...attempts].sort((a, b) => b.stateMs - a.stateMs)[0]

/** The current and earlier tasks of one service, slot by slot. */
export class TaskHistory {
  /** Each has its oldest task first. */
  readonly #slots: readonly (readonly TaskAttempt[])[]

  constructor(
    tasks: readonly TaskState[],
    private readonly context: {
      readonly isJob: boolean
      readonly nowMs: number
      readonly nodeName: (id: string) => string | undefined
    },
  ) {
    const slots = new Map<string, TaskAttempt[]>()
    for (const task of tasks) {
      const key = String(task.Slot || (task.NodeID ?? ''))
      if (!slots.has(key)) slots.set(key, [])
      slots.get(key)!.push(attemptOf(task, context.isJob))
    }
    this.#slots = [...slots.values()].map((slot) => slot.sort((a, b) => a.createdMs - b.createdMs))
  }

  /** Null if no slot is in a crash loop. Tasks that are rejected never start, which is no crash. */
  crashLoop(): Cause | null {
    const { nowMs } = this.context
    const exits = this.#slots
      .filter((slot) => isWanted(slot.at(-1)!.task))
      .map((slot) => crashLoop(slot, nowMs))
      .filter((loop) => loop[0]?.task.Status.State !== 'rejected')
      .flat()
    const task = latest(exits)?.task
    return task
      ? { task, isCrashLoop: true, text: `crash loop: exited ${timesSince(exits, nowMs)}, last${this.#ending(task)}` }
      : null
  }

  /** The latest exit in a slot where nothing runs, and what follows it. Null if there is none. */
  lastExit(): Cause | null {
    const idle = this.#slots.filter((slot) => slot.every((a) => a.state !== 'running'))
    const exit = latest(idle.flatMap((slot) => exitsInRow(slot)))
    if (!exit) return null
    const { task } = exit
    const isReplaced = idle.some((slot) => slot.includes(exit) && isWanted(slot.at(-1)!.task))
    const verb = { complete: 'exited', rejected: 'was rejected' }[task.Status.State] ?? 'failed'
    const next = isReplaced ? 'it is being restarted' : `it is not restarted: ${restartLimit(task)}`
    return { task, text: `a task ${verb}${this.#ending(task)}; ${next}` }
  }

  /** The task that failed last, in any slot. Null if there is none. */
  lastFailure(): Cause | null {
    const task = latest(this.#slots.flat().filter((a) => a.state === 'exited' && a.task.Status.Err))?.task
    return task ? { task, text: `last failure${this.#ending(task)}` } : null
  }

  /** " on w1: task: non-zero exit (3)". */
  #ending({ NodeID, Status }: TaskState): string {
    const node = this.context.nodeName(NodeID ?? '')
    return `${node ? ` on ${node}` : ''}: ${Status.Err || 'exit status 0'}`
  }
}

function attemptOf(task: TaskState, isJob: boolean): TaskAttempt {
  const states: Readonly<Record<string, Attempt['state']>> = {
    running: 'running',
    failed: 'exited',
    rejected: 'exited',
    complete: isJob ? 'stopped' : 'exited',
  }
  return {
    task,
    state: states[task.Status.State] ?? (isWanted(task) ? 'starting' : 'stopped'),
    createdMs: msOf(task.CreatedAt),
    stateMs: msOf(task.Status.Timestamp),
    spec: JSON.stringify(task.Spec ?? {}),
  }
}

function restartLimit({ Spec, Status }: TaskState): string {
  const { Condition, MaxAttempts } = Spec?.RestartPolicy ?? {}
  if (Condition === 'none' || (Condition === 'on-failure' && Status.State === 'complete'))
    return `its restart condition is "${Condition}"`
  return MaxAttempts ? `the limit of ${MaxAttempts} restart attempts is reached` : 'see shoal service explain'
}
