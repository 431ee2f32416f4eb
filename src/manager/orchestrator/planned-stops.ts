import type { BlockedStop, Service, Task, Timestamp } from '#proto'
import {
  blockedStop,
  DisruptionBudget,
  equal,
  hasMinAvailable,
  isWanted,
  type StopRefusal,
  stopRefusal,
} from '../objects/index.js'
import type { ReadView, Transaction } from '../objects/store-contract.js'

/** The tasks that one plan stops by choice, and those that the service's minimum keeps running. */
export class PlannedStops {
  #budget: DisruptionBudget | undefined
  readonly #allowed = new Set<string>()
  readonly #blocked = new Map<string, BlockedStop>()

  constructor(
    private readonly view: Pick<ReadView, 'get' | 'list' | 'iterateTasksOfService'>,
    private readonly draft: { readonly service: Service; readonly now: Timestamp; tasks(): Iterable<Task> },
  ) {}

  /** Null if the task may be stopped. Otherwise the task records that `operation` waits. */
  request(task: Task, operation: string, isRepair = true): StopRefusal | null {
    const { service, now } = this.draft
    if (!hasMinAvailable(service)) return null
    this.#budget ??= new DisruptionBudget(this.view, service, this.draft.tasks())
    const refusal = this.#budget.refusal([task], isRepair)
    if (refusal === null) this.#allowed.add(task.id)
    else if (!this.#blocked.has(task.id))
      this.#blocked.set(task.id, blockedStop(operation, refusal, task.blockedStop?.since ?? now))
    return refusal
  }

  noteStopped(task: Task): void {
    this.#budget?.remove(task)
    this.#blocked.delete(task.id)
  }

  /** A move, a backup or a failure may have come between the plan and its transaction. */
  areStillAllowed(tx: Transaction, changed: readonly Task[]): boolean {
    return (
      stopRefusal(
        tx,
        changed.filter((task) => !isWanted(task) && this.#allowed.has(task.id)),
        true,
      ) === null
    )
  }

  /** The write that brings the task's `blockedStop` up to date; null if it is. */
  recordOf({ id, blockedStop: stored }: Task): ((tx: Transaction) => void) | null {
    const next = this.#blocked.get(id) ?? null
    if (equal(next, stored)) return null
    return (tx) => {
      const task = tx.get('task', id)
      if (task) tx.update('task', { ...task, blockedStop: next })
    }
  }
}
