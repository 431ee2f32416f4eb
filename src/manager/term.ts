import { type Clock, ShoalError, unavailable } from '../common/index.js'
import type { Logger } from '../common/log.js'
import type { Loop } from './feature/index.js'
import type { Store } from './store/index.js'

/** How long a term's loops have to stop, in ms. Calls wait twice as long for a leader, so that they reach the next one. */
const STOP_TIMEOUT_MS = 5000

/** The loops of one term as leader. */
export class Term {
  /** Refuses writes once the term has ended, so that a loop that outlives it cannot act in a later one. */
  readonly store: Store
  /** Those that have not stopped, with their names. */
  readonly #loops = new Map<Loop, string>()
  #hasEnded = false

  constructor(private readonly modules: { readonly store: Store; readonly clock: Clock; readonly logger: Logger }) {
    const { store } = modules
    const ended = (): ShoalError => unavailable('notLeader', 'this manager is not the leader: write through the leader')
    this.store = {
      get version() {
        return store.version
      },
      now: () => store.now(),
      view: () => store.view(),
      dryRun: () => store.dryRun(),
      onCommit: (listener) => store.onCommit(listener),
      viewAndWatch: (listener) => store.viewAndWatch(listener),
      update: (fn) => (this.#hasEnded ? Promise.reject(ended()) : store.update(fn)),
      batch: (fns) => (this.#hasEnded ? Promise.resolve(fns.map(ended)) : store.batch(fns)),
    }
  }

  /** `component` and a loop's class name it in the log. */
  add(component: string, ...loops: readonly Loop[]): void {
    for (const loop of loops)
      this.#loops.set(loop, loop.constructor === Object ? component : `${component}/${loop.constructor.name}`)
  }

  get runningLoops(): string[] {
    return [...this.#loops.values()]
  }

  hasUnreplicatedData(): boolean {
    return [...this.#loops.keys()].some((loop) => loop.hasUnreplicatedData?.())
  }

  /** Resolves when all loops have stopped, or at the timeout. Never rejects. */
  async stop(): Promise<void> {
    if (this.#hasEnded) return
    this.#hasEnded = true
    const { clock, logger } = this.modules
    await new Promise<void>((resolve) => {
      const timer = clock.after(STOP_TIMEOUT_MS, resolve)
      void Promise.all([...this.#loops.keys()].map((loop) => this.#stopLoop(loop))).then(() => {
        timer.cancel()
        resolve()
      })
    })
    if (this.#loops.size > 0)
      logger.error("the leader's loops did not stop in time", { loops: this.runningLoops, timeoutMs: STOP_TIMEOUT_MS })
  }

  async #stopLoop(loop: Loop): Promise<void> {
    try {
      await loop.stop()
    } catch (e) {
      this.modules.logger.error('failed to stop a loop', {
        loop: this.#loops.get(loop),
        error: ShoalError.from(e).message,
      })
    }
    this.#loops.delete(loop)
  }
}
