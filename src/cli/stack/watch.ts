import { type Service, STACK, type State, stateOf, type Task } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'
import { TaskMonitor } from './monitor.js'

const POLL_MS = 100
/** How long to wait for an unschedulable task. A node may be about to return. */
const PENDING_TIMEOUT_MS = 30_000

/** The filter for everything that belongs to a stack. */
export const stackFilter = (stack: string): { label: string[] } => ({ label: [`${STACK.namespace}=${stack}`] })

/** The tasks of a stack that belong to the newest specifications of their services. */
export const tasksOf = (api: Api, stack: string): Promise<Task[]> =>
  api.get<Task[]>('/tasks', { filters: { ...stackFilter(stack), '_up-to-date': ['true'] } })

const isRunning = (t: Task): boolean => t.Status.State === 'running'

interface Waiter {
  readonly name: string
  readonly isNew: boolean
  readonly isMet: (s: State) => boolean
  /** Watches new tasks for the monitor period. A service that has ended is not watched longer. */
  readonly monitor: TaskMonitor
  readonly onState: (s: State) => void
  held: number | null
  readonly done: (error?: Error) => void
}

/** Watches the services of a stack. All callers share the same polling, because engines send no events about tasks. */
export class StackWatcher {
  readonly #waiters = new Set<Waiter>()
  readonly #begun = performance.now()
  #timer: NodeJS.Timeout | null = null

  constructor(
    readonly api: Api,
    readonly stack: string,
    readonly timeoutMs: number,
    /** The stack's tasks before the deploy. Those that were running are not monitored again. */
    readonly earlier: readonly Task[] = [],
  ) {}

  /** Resolves when `isMet` accepts the service's state. Rejects with the reason if that will not happen. */
  until(
    name: string,
    o: Pick<Waiter, 'isMet' | 'isNew'> & { forMs?: number; onState?: Waiter['onState'] },
  ): Promise<void> {
    return new Promise((resolve, reject) => {
      const waiter: Waiter = {
        ...o,
        name,
        monitor: new TaskMonitor(o.forMs ?? 0, new Set(this.earlier.filter(isRunning).map((t) => t.ID))),
        onState: o.onState ?? (() => {}),
        held: null,
        done: (error) => {
          this.#waiters.delete(waiter)
          if (error) reject(error)
          else resolve()
        },
      }
      this.#waiters.add(waiter)
      this.#timer ??= setTimeout(() => this.#poll(), 0)
    })
  }

  async #poll(): Promise<void> {
    try {
      // Tasks are read first, so that the services by which they are judged are never older.
      const tasks = await tasksOf(this.api, this.stack)
      const services = await this.api.get<Service[]>('/services', { filters: stackFilter(this.stack) })
      for (const w of [...this.#waiters]) this.#evaluate(w, services, tasks)
    } catch (e) {
      for (const w of [...this.#waiters]) w.done(e as Error)
    }
    this.#timer = this.#waiters.size > 0 ? setTimeout(() => this.#poll(), POLL_MS) : null
  }

  #evaluate(w: Waiter, services: readonly Service[], tasks: readonly Task[]): void {
    const now = performance.now()
    const s = services.find((x) => x.Spec.Name === w.name)
    const fail = (why: string): void => w.done(new Exit(1, `service ${w.name}: ${why}`))
    if (!s) {
      fail('it was removed during the deploy')
      return
    }
    const own = tasks.filter((t) => t.ServiceID === s.ID)
    const state = stateOf(s, own, w.isNew)
    w.onState(state)
    w.held = state.why ? (w.held ?? now) : null
    const isStable = w.monitor.areStable(own, now)
    const hasFailed = state.is === 'failed' || (w.held !== null && now - w.held > PENDING_TIMEOUT_MS)
    const isConverged = w.isMet(state) && (state.is === 'complete' || isStable)
    if (hasFailed) fail(state.why)
    else if (isConverged) w.done()
    else if (now - this.#begun > this.timeoutMs)
      fail(`timeout: ${state.done} of ${state.of} tasks are up${state.why ? `: ${state.why}` : ''}`)
  }
}
