/** The reasons for each state of a service. The API serves these names, so none is removed or reused. */
export const CONDITION_REASONS = {
  /** Its tasks are on their way to being stable. */
  progressing: ['starting', 'monitoring', 'updating', 'rolling_back', 'job_running'],
  /** There is nothing to wait for. */
  available: ['stable', 'completed', 'scheduled', 'stopped'],
  /** It cannot proceed until something else changes. */
  blocked: ['unschedulable', 'no_address', 'node_unavailable', 'tasks_failing'],
  /** The specification that was last sent does not work. After `rolled_back`, the earlier one runs. */
  failed: ['task_failed', 'crash_loop', 'update_paused', 'rollback_paused', 'rolled_back'],
} as const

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
  /** The slots with a running task of any specification. */
  readonly serving: number
}
