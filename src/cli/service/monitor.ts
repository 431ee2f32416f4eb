import type { Task } from '../../compose/stack/index.js'

/** Tells whether the running tasks of a service have all outlasted the monitor period, by the client's own clock. */
export class TaskMonitor {
  #since = new Map<string, number>()

  /** `exempt`: the ids of tasks that were running before the deploy. */
  constructor(
    private readonly monitorMs: number,
    private readonly exempt: ReadonlySet<string>,
  ) {}

  /** To be called with every poll. */
  areStable(tasks: readonly Task[], nowMs: number): boolean {
    const running = tasks.filter((t) => t.Status.State === 'running' && t.DesiredState === 'running')
    this.#since = new Map(running.map((t) => [t.ID, this.#since.get(t.ID) ?? nowMs]))
    return [...this.#since].every(([id, ms]) => this.exempt.has(id) || nowMs - ms >= this.monitorMs)
  }
}
