import type { Task } from '#proto'
import { filterInSteps, runInSlices } from '../../common/index.js'
import type { LoopModules } from '../feature/index.js'
import { equal, isTerminal, isWanted, WorkLoop } from '../objects/index.js'
import type { ReadView, StoreEvent, Transaction } from '../store/index.js'
import { quotaConstraintsOf } from './nodes.js'

/** Copies the constraints of quotas to services and tasks, for the orchestrator and the scheduler. Only on the leader. */
export class ConstraintReconciler {
  readonly #loop: WorkLoop
  readonly #dirtyServices = new Set<string>()

  constructor(private readonly modules: Pick<LoopModules, 'store' | 'clock' | 'logger'>) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    this.#loop.follow(
      modules.store,
      (view) => this.#markAll(view),
      ({ events }) => {
        const view = modules.store.view()
        const hasConstraints = view.list('stackQuota').some((quota) => quota.constraints.length > 0)
        for (const event of events) this.#onEvent(view, event, hasConstraints)
      },
    )
  }

  stop(): Promise<void> {
    return this.#loop.stop()
  }

  #onEvent(view: ReadView, { kind, object, old }: StoreEvent, hasConstraints: boolean): void {
    if (kind === 'stackQuota') this.#markAll(view)
    // The orchestrator may have created the task from the service as it was before.
    const mayDiffer = kind === 'task' && old === null && (hasConstraints || object.quotaConstraints.length > 0)
    if (mayDiffer && reconciled(view, object)) this.#mark(object.serviceId)
  }

  #markAll(view: ReadView): void {
    for (const { id, spec, quotaConstraints } of view.list('service'))
      if (quotaConstraints.length + quotaConstraintsOf(view, spec).length > 0) this.#mark(id)
  }

  #mark(serviceId: string): void {
    this.#dirtyServices.add(serviceId)
    this.#loop.kick()
  }

  async #pass(): Promise<void> {
    const { store, clock } = this.modules
    for (const id of [...this.#dirtyServices]) {
      this.#dirtyServices.delete(id)
      const view = store.view()
      const tasks = await runInSlices(
        filterInSteps(view.iterateTasksOfService(id), (task) => reconciled(view, task) !== null),
        { clock },
      )
      // The service comes last: a new leader finds unfinished work by it.
      const errors = await store.batch([...tasks.map((task) => writeTask(task.id)), writeService(id)])
      for (const error of errors) if (error) throw error
    }
  }
}

const writeService =
  (id: string) =>
  (tx: Transaction): void => {
    const service = tx.get('service', id)
    const quotaConstraints = quotaConstraintsOf(tx, service?.spec ?? null)
    if (service && !equal(service.quotaConstraints, quotaConstraints))
      tx.update('service', { ...service, quotaConstraints })
  }

const writeTask =
  (id: string) =>
  (tx: Transaction): void => {
    const task = tx.get('task', id)
    const next = task && reconciled(tx, task)
    if (next) tx.update('task', next)
  }

/** The task as it should be; null if it is. */
function reconciled(view: ReadView, task: Task): Task | null {
  const service = view.get('service', task.serviceId)
  if (!service || !isWanted(task) || isTerminal(task)) return null
  const quotaConstraints = quotaConstraintsOf(view, service.spec)
  return equal(task.quotaConstraints, quotaConstraints) ? null : { ...task, quotaConstraints }
}
