/** The reasons for each state of a service. The API serves these names, so none is removed or reused. */
export const CONDITION_REASONS = {
  /** Its tasks are on their way to being stable. */
  progressing: ['starting', 'monitoring', 'updating', 'rolling_back', 'job_running'],
  /** There is nothing to wait for. */
  available: ['stable', 'completed', 'scheduled', 'stopped'],
  /** It cannot proceed until something else changes. */
  blocked: [
    'unschedulable',
    'no_address',
    'node_unavailable',
    'tasks_failing',
    'min_available',
    'not_ready',
    'volume_in_use',
    'port_closed',
    'no_response',
  ],
  /** The specification that was last sent does not work. After `rolled_back`, the earlier one runs. */
  failed: ['task_failed', 'crash_loop', 'update_paused', 'rollback_paused', 'rolled_back'],
} as const

/** A task is stable after this long, in ms, whatever its monitor period. Timers overflow above it. */
export const MONITOR_MAX_MS = 24 * 86_400_000
/** After this many failures in a row, a slot's next task is expected to fail too. */
export const CRASH_LOOP_FAILURES = 3

export type ConditionState = keyof typeof CONDITION_REASONS
export type ConditionReason = (typeof CONDITION_REASONS)[ConditionState][number]

/** Whether a service works. Only the managers decide that. */
export interface ServiceCondition {
  readonly state: ConditionState
  readonly reason: ConditionReason
  /** For people. Nothing branches on it. */
  readonly message: string
  /** The version of the specification that was judged. */
  readonly specVersion: number
  /** The slots that should have a task. */
  readonly desired: number
  /** The slots whose up-to-date task is starting, or has got further. */
  readonly started: number
  /** The slots whose up-to-date task runs, or has completed where that is a success. */
  readonly running: number
  /** Those of them whose task has run for its monitor period, or has completed. */
  readonly stable: number
  /** The slots with a task of any specification that is ready, and has opened the ports of its domains. */
  readonly serving: number
  /** The slots whose task has completed, where that is a success. */
  readonly completed: number
  /** The tasks that a scale-down has not stopped yet, except on nodes that are down. */
  readonly stopping: number
  /** The error of the latest task that failed in a slot where none runs now; "" if there is none. */
  readonly lastError: string
}

/** A condition as the API serves it. */
export type ConditionJson = { readonly [K in keyof ServiceCondition as Capitalize<K>]: ServiceCondition[K] }

export const conditionJson = (condition: Readonly<Record<keyof ServiceCondition, unknown>>): ConditionJson =>
  Object.fromEntries(Object.entries(condition).map(([k, v]) => [k[0]!.toUpperCase() + k.slice(1), v])) as ConditionJson

export const stateOfReason = (reason: ConditionReason): ConditionState =>
  (Object.keys(CONDITION_REASONS) as ConditionState[]).find((state) =>
    CONDITION_REASONS[state].some((r) => r === reason),
  ) ?? 'blocked'

const ACTIVITIES: Readonly<Record<string, string>> = {
  new: 'waiting for IP addresses',
  pending: 'waiting for the scheduler',
  assigned: 'waiting for the node',
  accepted: 'waiting for secrets or configs',
  preparing: 'pulling the image and creating the container',
  ready: 'waiting for the previous task to stop',
  restarting: 'waiting to be restarted',
  starting: 'starting, or waiting for the health check',
}

/** "2 tasks are waiting for the node", from the number of tasks in each state. `restarting` is `ready` after an exit. */
export const activityText = (counts: Readonly<Record<string, number>>): string =>
  Object.entries(ACTIVITIES)
    .filter(([state]) => counts[state])
    .map(([state, text]) => `${counts[state]} ${counts[state] === 1 ? 'task is' : 'tasks are'} ${text}`)
    .join('; ')

/** Returns the `lastError` of an exit that a deploy tolerates, since the service `starting` was not ready. */
export const toleratedError = (error: string, starting: string): string =>
  `${error}; it is restarted while ${starting} is starting`

export const isToleratedError = (lastError: string): boolean =>
  /; it is restarted while \S+ is starting$/.test(lastError)
