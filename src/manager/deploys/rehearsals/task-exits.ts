// Counts the exits of a service's tasks while a rehearsed deployment probes it.
import type { Task } from '#proto'
import { hasEndedByItself, hasFinalExit, isRunning, isTerminal } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'

/** Returns the tasks of the service with this name. */
export const tasksNamed = (view: ReadView, name: string): readonly Task[] =>
  view.tasksOfService(view.byName('service', name)?.id ?? '')

/** Returns a task that is not restarted, or the second exit of a slot. A task may exit once, as after a migration. */
export const fatalExit = (exits: readonly Task[]): Task | undefined =>
  exits.findLast(
    (task, i) =>
      hasFinalExit(task) ||
      exits.slice(0, i).some(({ slot, nodeId }) => slot === task.slot && (slot > 0 || nodeId === task.nodeId)),
  )

/** Finds the tasks of one service that exit after this object was created. */
export class ExitTracker {
  /** The tasks that have not ended so far. With a short task history, a task is removed when it exits. */
  readonly #live = new Map<string, Task>()
  readonly #endedIds = new Set<string>()

  constructor(
    view: ReadView,
    private readonly name: string,
  ) {
    this.takeExits(view)
  }

  /** Returns the tasks that have exited since the last call. */
  takeExits(view: ReadView): Task[] {
    for (const task of tasksNamed(view, this.name)) if (!this.#endedIds.has(task.id)) this.#live.set(task.id, task)
    const ended = [...this.#live.values()].filter((task) => isTerminal(task) || !view.get('task', task.id))
    for (const { id } of ended) {
      this.#live.delete(id)
      this.#endedIds.add(id)
    }
    return ended.filter((task) => hasEndedByItself(task) || isRunning(task))
  }
}
