import type { ServiceJson } from '../../common/api/service.js'
import type { ConditionJson } from '../../common/rules/service-condition.js'
import type { Service, Task } from '../../compose/stack/index.js'
import { NOTICE_DELAY_MS, type Poller, Stopwatch } from '../polling.js'
import { FallbackCondition } from './fallback-condition.js'

const POLL_MS = 200
/** A longer read was most likely delayed by an election. In ms. */
const POLL_MAX_MS = 2000

export type PolledService = Service & { readonly Spec: Pick<ServiceJson['Spec'], 'Schedule'> }

/** What a command waits for. */
export interface WaitTarget {
  readonly service: string
  /** Only this slot, whatever its specification: its number or, for a global service, its node's id. */
  readonly slot?: string
  /** Set if the command has sent no new specification: a completed rollback is then no failure. */
  readonly acceptsRollback?: boolean | undefined
  /** For daemons without conditions: whether the task is from before the command, and does not count. */
  readonly isReplaced: (task: Task) => boolean
}

/** What one poll shows. */
export interface Poll {
  readonly service: PolledService
  readonly condition: ConditionJson
  /** Why tasks fail or cannot start; "" if none does. */
  readonly error: string
  /** What the tasks are doing, if that has not changed for a while; otherwise "". */
  readonly activity: string
  /** For how long the service has been blocked while no task has started, in ms. */
  readonly blockedMs: number
}

/** Polls a service's condition until the caller has seen enough. Call it after the change was written. */
export async function* pollCondition(poller: Poller, target: WaitTarget): AsyncGenerator<Poll> {
  const { clock } = poller
  const fallback = new FallbackCondition(poller, target)
  const [blocked, stalled] = [new Stopwatch(), new Stopwatch()]
  const read = (condition: string): Promise<PolledService> =>
    poller.get(`/services/${encodeURIComponent(target.service)}`, { condition, slot: target.slot })
  for (;;) {
    const startMs = clock.monotonic()
    let polled = await read(target.slot ? 'tasks' : '1')
    const reason = polled.Condition?.Reason
    if (reason === 'scheduled' || (reason === 'rolled_back' && target.acceptsRollback)) polled = await read('tasks')
    const { service, condition } = polled.Condition
      ? { service: polled, condition: polled.Condition }
      : await fallback.read(polled)
    const { State, Reason, Message, LastError, Running } = condition
    const nowMs = clock.monotonic()
    const isStalled = stalled.elapsedMs(`${Running} ${Message}`, nowMs) >= NOTICE_DELAY_MS
    yield {
      service,
      condition,
      error: State === 'blocked' || State === 'failed' ? Message : LastError,
      activity: isStalled && State === 'progressing' && Reason !== 'monitoring' ? Message : '',
      blockedMs: blocked.elapsedMs(State === 'blocked' ? String(Running) : '', nowMs),
    }
    // A large service must not keep the leader busy.
    await clock.sleep(Math.min(Math.max(POLL_MS, nowMs - startMs), POLL_MAX_MS))
  }
}
