import { isJob, type Service, type Task } from './types.js'

/** How far a service has got. "failed" is final until somebody changes the service. */
export interface State {
  readonly is: 'waits' | 'started' | 'running' | 'complete' | 'failed'
  /** The number of tasks that have reached their state, out of `of` tasks. */
  readonly done: number
  readonly of: number
  /** The reason for a failure, or what the service waits for; "" if unknown. */
  readonly why: string
}

/** After this many failures in a row a task is expected to fail again. */
const ATTEMPTS = 3
const ENDED = ['complete', 'shutdown', 'failed', 'rejected', 'remove', 'orphaned']
const hasFailed = (t: Task): boolean => t.Status.State === 'failed' || t.Status.State === 'rejected'
const isActive = (t: Task): boolean => !ENDED.includes(t.Status.State) && t.DesiredState !== 'shutdown'

/**
 * Judges a service by the tasks of its newest specification. `isNew`: the specification was just sent, so that an
 * update which was rolled back counts as failed.
 */
export function stateOf(s: Service, all: readonly Task[], isNew = true): State {
  const iteration = s.JobStatus?.JobIteration?.Index ?? 0
  const tasks = all.filter((t) => !s.JobStatus || (t.JobIteration?.Index ?? 0) === iteration)
  const slots = new Map<string, Task[]>()
  for (const t of [...tasks].sort((a, b) => (a.CreatedAt < b.CreatedAt ? -1 : 1))) {
    const place = String(t.Slot || t.NodeID || t.ID)
    slots.set(place, [...(slots.get(place) ?? []), t])
  }
  const lastError = tasks.filter((t) => t.Status.Err).at(-1)?.Status.Err ?? ''
  const { Mode, TaskTemplate, UpdateConfig } = s.Spec
  const job = isJob(Mode)
  const of = Mode.ReplicatedJob?.TotalCompletions ?? Mode.Replicated?.Replicas ?? Math.max(slots.size, 1)
  const state = (is: State['is'], done: number, why = ''): State => ({ is, done, of, why })

  // A deploy does not run a scheduled job, so there is nothing to wait for.
  if (s.Spec.Schedule) return state('complete', of)

  const update = s.UpdateStatus?.State ?? ''
  const reported = s.UpdateStatus?.Message ?? ''
  const message = [reported, reported.includes(lastError) ? '' : lastError].filter(Boolean).join(': ')
  if (update === 'paused' || update === 'rollback_paused') return state('failed', 0, message)
  if (isNew && update === 'rollback_completed') return state('failed', 0, `rolled back: ${message}`)
  const isUpdating = update === 'updating' || update === 'rollback_started'

  const runsToCompletion = job || ['none', 'on-failure'].includes(TaskTemplate.RestartPolicy?.Condition ?? 'any')
  const complete = [...slots.values()].filter((slot) => slot.some((t) => t.Status.State === 'complete')).length
  if (runsToCompletion && complete >= of) return state('complete', complete)
  const slotTasks = [...slots.values()]
  const count = (states: readonly string[]): number =>
    slotTasks.filter((slot) => slot.some((t) => isActive(t) && states.includes(t.Status.State))).length +
    (runsToCompletion ? complete : 0)
  const running = count(['running'])
  if (running >= of && !isUpdating) return state('running', running)

  // During an update, its own settings decide about failures.
  if (!isUpdating || UpdateConfig?.FailureAction === 'continue')
    for (const slot of slotTasks) {
      const failures = slot.filter(hasFailed)
      const isOver = !slot.some(isActive) && !slot.some((t) => t.Status.State === 'complete')
      const last = failures.at(-1)
      if (last && !slot.some((t) => t.Status.State === 'running') && (isOver || failures.length >= ATTEMPTS))
        return state('failed', running, last.Status.Err || `a task ended as ${last.Status.State}`)
    }
  const pending = tasks.find((t) => isActive(t) && ['new', 'pending'].includes(t.Status.State) && t.Status.Err)
  const why =
    reported.split('; blocked: ')[1] ??
    pending?.Status.Err ??
    (tasks.length === 0 && !Mode.Replicated ? 'no suitable node' : '')
  return state(count(['starting', 'running']) >= of ? 'started' : 'waits', running, why)
}
