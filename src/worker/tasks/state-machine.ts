import { type Task, TaskEndReason, TaskReadiness, TaskState, TaskStatus } from '#proto'
import { timestampOf } from './timestamp.js'

/** What the runner does next for a task. `hold` means nothing until a message arrives. */
export type Step = 'accept' | 'prepare' | 'adopt' | 'start' | 'wait' | 'stop' | 'hold'

/**
 * The next step, from the state that the manager wants and the one that was reached. Pure. A task only goes forward:
 *
 *   ASSIGNED -accept-> ACCEPTED -prepare-> (PREPARING) READY -start-> (STARTING) RUNNING -wait-> COMPLETE | FAILED
 *
 * With desired SHUTDOWN or REMOVE every non-terminal state goes -stop-> SHUTDOWN. `isAdopted` is false for
 * a task that an earlier daemon had prepared, until its container was looked up.
 */
export function nextStep(input: {
  readonly desired: TaskState
  readonly observed: TaskState
  /** Whether the secrets and configs that the task needs are here. */
  readonly hasDependencies: boolean
  readonly isAdopted: boolean
}): Step {
  const { desired, observed } = input
  if (observed > TaskState.TASK_RUNNING) return 'hold'
  if (desired >= TaskState.TASK_SHUTDOWN) return 'stop'
  if (observed < TaskState.TASK_ACCEPTED) return 'accept'
  if (observed === TaskState.TASK_RUNNING) return input.isAdopted ? 'wait' : 'adopt'
  if (!input.hasDependencies) return 'hold'
  if (observed < TaskState.TASK_READY) return 'prepare'
  if (!input.isAdopted) return 'adopt'
  return desired >= TaskState.TASK_RUNNING ? 'start' : 'hold'
}

/** The texts that docker shows beside the states. */
const MESSAGES: Readonly<Partial<Record<TaskState, string>>> = {
  [TaskState.TASK_ACCEPTED]: 'accepted',
  [TaskState.TASK_PREPARING]: 'preparing',
  [TaskState.TASK_READY]: 'prepared',
  [TaskState.TASK_STARTING]: 'starting',
  [TaskState.TASK_RUNNING]: 'started',
  [TaskState.TASK_COMPLETE]: 'finished',
  [TaskState.TASK_SHUTDOWN]: 'shutdown',
}

const END_REASONS: Readonly<Partial<Record<TaskState, TaskEndReason>>> = {
  [TaskState.TASK_COMPLETE]: TaskEndReason.END_EXITED,
  [TaskState.TASK_SHUTDOWN]: TaskEndReason.END_STOPPED,
  [TaskState.TASK_FAILED]: TaskEndReason.END_EXITED,
  [TaskState.TASK_REJECTED]: TaskEndReason.END_REJECTED,
}

/** What changes in a task's status beside its state. */
export type StatusChange = Partial<
  Pick<
    TaskStatus,
    | 'err'
    | 'container'
    | 'ports'
    | 'isInterrupted'
    | 'endReason'
    | 'bootId'
    | 'blockingContainerId'
    | 'listening'
    | 'startup'
  >
>

/** The task with a new observed state; null if that would be a step back. */
export function withState(task: Task, state: TaskState, change: StatusChange, nowMs: number): Task | null {
  const before = task.status ?? TaskStatus.create({ state: TaskState.TASK_ASSIGNED })
  if (state < before.state) return null
  return {
    ...task,
    status: {
      ...before,
      err: '',
      blockingContainerId: '',
      readiness: TaskReadiness.READINESS_OK,
      isStable: before.isStable || (state === TaskState.TASK_RUNNING && task.monitor === 0),
      endReason: change.isInterrupted ? TaskEndReason.END_HOST_DOWN : (END_REASONS[state] ?? before.endReason),
      ...change,
      state,
      // A failure keeps the message of the step in which it happened, as docker shows it.
      message: MESSAGES[state] ?? before.message,
      timestamp: timestampOf(nowMs),
    },
  }
}
