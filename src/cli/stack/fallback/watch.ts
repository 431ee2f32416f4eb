import { printable } from '../../../common/printable.js'
import { hasFailed, type Service, type State, slotOf, type Task } from '../../../compose/stack/index.js'
import { Exit } from '../../command.js'
import { downText, type Poller } from '../../polling.js'
import { TaskMonitor } from '../../service/monitor.js'
import { Rollout, readTasks, type Tasks } from '../../service/rollout.js'
import { stackFilter } from '../queries.js'

const POLL_MS = 100
/** How long to wait for an unschedulable task. A node may be about to return. */
const PENDING_TIMEOUT_MS = 30_000
/** A task that is younger than this and follows a failed one may be part of a crash loop. In ms. */
const RESTARTED_MS = 60_000

/** What to wait for. */
export interface Wait {
  /** Whether the service has just got a new specification. */
  readonly isNew: boolean
  readonly isMet: (state: State) => boolean
  /** The monitor period: how long new tasks have to run. A service that has ended is not watched longer. */
  readonly forMs?: number
  /** `reason` is what the service waits for; "" while it makes progress. */
  readonly onState?: (state: State, reason: string) => void
}

interface Waiter extends Wait {
  readonly name: string
  readonly rollout: Rollout
  readonly monitor: TaskMonitor
  readonly done: (error?: Error) => void
}

/** Watches the services of a stack. All callers share the same polling, because engines send no events about tasks. */
export class StackWatcher {
  readonly #waiters = new Set<Waiter>()
  readonly #deadlineMs: number
  readonly #established: ReadonlySet<string>
  #isPolling = false

  /** `earlier`: the stack before the deploy. Tasks that were running then are not monitored again. */
  constructor(
    private readonly poller: Poller,
    private readonly stack: string,
    timeoutMs: number,
    earlier: { readonly services: readonly Service[]; readonly tasks: readonly Task[] } = { services: [], tasks: [] },
  ) {
    this.#deadlineMs = poller.clock.monotonic() + timeoutMs
    const nowMs = poller.clock.now()
    this.#established = new Set(earlier.services.flatMap((s) => establishedTasks(s, earlier.tasks, nowMs)))
  }

  /**
   * Resolves when `isMet` accepts the service's state. Rejects with the reason if that will not happen. Only what is read
   * after this call counts, so call it when the service has been written.
   */
  until(name: string, wait: Wait): Promise<void> {
    return new Promise((resolve, reject) => {
      const waiter: Waiter = {
        ...wait,
        name,
        rollout: new Rollout(wait.isNew),
        monitor: new TaskMonitor(wait.forMs ?? 0, this.#established),
        done: (error) => {
          this.#waiters.delete(waiter)
          if (error) reject(error)
          else resolve()
        },
      }
      this.#waiters.add(waiter)
      if (!this.#isPolling) void this.#run()
    })
  }

  async #run(): Promise<void> {
    this.#isPolling = true
    for (let delayMs = 0; this.#waiters.size > 0;) {
      await this.poller.clock.sleep(delayMs)
      // A waiter that comes during the poll would be judged by tasks that were read before its update.
      const waiters = [...this.#waiters]
      try {
        const filters = stackFilter(this.stack)
        const tasks = await readTasks(this.poller, filters)
        delayMs = Math.max(POLL_MS, tasks.readMs)
        const services = await this.poller.get<Service[]>('/services', { filters })
        for (const waiter of waiters) await this.#evaluate(waiter, services, tasks)
      } catch (e) {
        for (const waiter of waiters) waiter.done(e as Error)
      }
    }
    this.#isPolling = false
  }

  async #evaluate(w: Waiter, services: readonly Service[], tasks: Tasks): Promise<void> {
    const nowMs = this.poller.clock.monotonic()
    const service = services.find((s) => s.Spec.Name === w.name)
    const fail = (why: string): void => w.done(new Exit(1, printable(`service ${w.name}: ${why}`)))
    if (!service) return fail('it was removed during the deploy')
    const isOwn = (t: Task): boolean => t.ServiceID === service.ID
    const own = { upToDate: tasks.upToDate.filter(isOwn), outdated: tasks.outdated.filter(isOwn) }
    const { state, error, reason, blockedMs } = w.rollout.observe(service, own, nowMs)
    w.onState?.(state, reason)
    const isStable = w.monitor.areStable(own.upToDate, nowMs)
    if (error) return fail(error)
    if (blockedMs > PENDING_TIMEOUT_MS) {
      const down = await this.poller.downNodes()
      return fail(down.length > 0 ? `${state.why}; ${downText(down)}` : state.why)
    }
    if (w.isMet(state) && (state.is === 'complete' || isStable)) return w.done()
    if (state.is === 'stopped' && !w.isMet(state)) return fail(`it is stopped: run shoal service start ${w.name}`)
    if (nowMs > this.#deadlineMs) fail(`timeout: ${state.done} of ${state.of} tasks are up${reason && `: ${reason}`}`)
  }
}

/** The ids of the service's running tasks, without those that have only just replaced a failed one. */
function establishedTasks(service: Service, all: readonly Task[], nowMs: number): string[] {
  const tasks = all.filter((t) => t.ServiceID === service.ID)
  const failedSlots = new Set(tasks.filter(hasFailed).map((t) => slotOf(service, t)))
  const isRestarted = (t: Task): boolean =>
    failedSlots.has(slotOf(service, t)) && nowMs - Date.parse(t.CreatedAt) < RESTARTED_MS
  return tasks.filter((t) => t.Status.State === 'running' && !isRestarted(t)).map((t) => t.ID)
}
