import { stringifyJson } from '../../common/exact-json.js'
import { type Service, type State, stateOf, type Task } from '../../compose/stack/index.js'
import { NOTICE_DELAY_MS, type Poller, Stopwatch } from '../polling.js'

/** The orchestrator replaces a task in a later commit than the one in which it ends. In ms. */
export const REPLACEMENT_DELAY_MS = 2000
/** A longer read was most likely delayed by an election. In ms. */
const READ_MAX_MS = 2000

/** Tasks, by whether they have the present specification of their service. */
export interface Tasks {
  readonly upToDate: readonly Task[]
  readonly outdated: readonly Task[]
}

/** What one poll shows of a service. */
export interface Observation {
  readonly state: State
  /** Set once it is certain that the service has failed, or has another specification than the command wrote. */
  readonly error: string
  /** What to tell the user about the wait; "" while it makes progress. */
  readonly reason: string
  /** For how long tasks could not be scheduled while no other one has started, in ms. */
  readonly blockedMs: number
}

/**
 * The service has to be read after its tasks, so that it is never older than they are. Pause for at least `readMs` before
 * the next poll, so that a large service does not keep the leader busy.
 */
export async function readTasks(
  poller: Poller,
  filters: Readonly<Record<string, string[]>>,
): Promise<Tasks & { readonly readMs: number }> {
  const startMs = poller.clock.monotonic()
  // In the other order, a task that was created in between would count as outdated.
  const all = await poller.get<Task[]>('/tasks', { filters })
  const upToDate = await poller.get<Task[]>('/tasks', { filters: { ...filters, '_up-to-date': ['true'] } })
  const readMs = Math.min(poller.clock.monotonic() - startMs, READ_MAX_MS)
  const ids = new Set(upToDate.map((t) => t.ID))
  return { upToDate, outdated: all.filter((t) => !ids.has(t.ID)), readMs }
}

/** Follows one change of a service. All observations must have been read after the change was written. */
export class Rollout {
  readonly #failed = new Stopwatch()
  readonly #blocked = new Stopwatch()
  readonly #stalled = new Stopwatch()
  #template: string | undefined

  /** `isNew`: the command has sent a specification, so a rollback is a failure. */
  constructor(private readonly isNew: boolean) {}

  observe(service: Service, { upToDate, outdated }: Tasks, nowMs: number): Observation {
    const isRolledBack = this.isNew && service.UpdateStatus?.State?.startsWith('rollback') === true
    // A restart by somebody else changes only the counter.
    const template = stringifyJson({ ...service.Spec.TaskTemplate, ForceUpdate: 0 })
    this.#template ??= template
    const isSuperseded = template !== this.#template && !isRolledBack

    const state = stateOf(service, upToDate, this.isNew, outdated)
    const { is, done, why, failure, lastError, activity = '' } = state
    const failedMs = this.#failed.elapsedMs(failure === 'task' ? why : '', nowMs)
    const isCertain = is === 'failed' && (failure !== 'task' || failedMs >= REPLACEMENT_DELAY_MS)
    const isStalled = this.#stalled.elapsedMs(`${done} ${activity}`, nowMs) >= NOTICE_DELAY_MS
    return {
      state,
      error: isSuperseded ? 'another update has replaced this one' : isCertain ? why : '',
      reason: why || lastError || (isStalled ? activity : ''),
      blockedMs: this.#blocked.elapsedMs(why && is !== 'failed' ? String(done) : '', nowMs),
    }
  }
}
