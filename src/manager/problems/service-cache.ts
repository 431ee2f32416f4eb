import { type Service, type Task, TaskState } from '#proto'
import { serviceStatus } from '../control/service-status.js'
import { isWanted, stateOf } from '../objects/index.js'
import { attemptOf } from '../scheduler/crash-loop.js'
import type { Commit, ReadView } from '../store/index.js'
import type { Problem, ServiceSummary } from './contract.js'
import { nodeName } from './node-rules.js'
import { RecentTasks } from './recent-tasks.js'
import { CRASH_LOOP, serviceProblems } from './service-rules.js'

/** The result of the rules for one service. */
export interface EvaluatedService {
  readonly summary: ServiceSummary
  readonly problems: readonly Problem[]
}

/** Caches the counts and problems of each service until a commit changes the service or one of its tasks. */
export class ServiceCache {
  readonly #tasks = new RecentTasks()
  readonly #results = new Map<string, EvaluatedService>()
  readonly #restarts = new Map<string, number>()

  /** Starts over from this state. */
  load(view: ReadView): void {
    this.#tasks.clear()
    this.#results.clear()
    for (const id of this.#restarts.keys()) if (!view.get('service', id)) this.#restarts.delete(id)
    for (const task of view.list('task')) this.#tasks.add(task)
  }

  /** Follows a commit. `view` includes it. */
  apply(commit: Commit, view: ReadView): void {
    for (const event of commit.events) {
      if (event.kind === 'task') {
        if (event.old) this.#tasks.remove(event.old)
        else this.#countRestart(event.object, view)
        if (event.action !== 'remove') this.#tasks.add(event.object)
        this.#results.delete(event.object.serviceId)
      } else if (event.kind === 'service') {
        this.#results.delete(event.object.id)
        if (event.action === 'remove') this.#restarts.delete(event.object.id)
      } else if (event.kind === 'node' && event.old && nodeName(event.old) !== nodeName(event.object))
        this.#results.clear()
    }
  }

  evaluate(view: ReadView, nowMs: number): EvaluatedService[] {
    return view
      .list('service')
      .filter((service) => !service.pendingDelete)
      .map((service) => {
        const cached = this.#results.get(service.id)
        if (cached && !cached.problems.some((p) => p.kind === CRASH_LOOP)) return cached
        const result = this.#evaluate(service, view, nowMs)
        this.#results.set(service.id, result)
        return result
      })
  }

  #evaluate(service: Service, view: ReadView, nowMs: number): EvaluatedService {
    const slots = this.#tasks.slots(service.id)
    const tasks = slots.flat()
    const status = serviceStatus({ tasksOfService: () => tasks }, service)
    const wanted = tasks.filter(isWanted)
    const running = wanted.filter((t) => stateOf(t) === TaskState.TASK_RUNNING)
    const nameOfNode = (id: string): string | undefined => {
      const node = view.get('node', id)
      return node ? nodeName(node) : undefined
    }
    return {
      summary: {
        service,
        status,
        tasksByState: countBy(wanted, stateOf),
        tasksByNode: countBy(running, (t) => t.nodeId),
        restarts: this.#restarts.get(service.id) ?? 0,
      },
      problems: serviceProblems({ service, status, slots }, { nowMs, nodeName: nameOfNode }),
    }
  }

  #countRestart(task: Task, view: ReadView): void {
    const previous = this.#tasks.newestInSlot(task)
    if (!previous || attemptOf(previous, task.jobIteration !== null).state !== 'exited') return
    if (view.get('service', task.serviceId))
      this.#restarts.set(task.serviceId, (this.#restarts.get(task.serviceId) ?? 0) + 1)
  }
}

function countBy<K>(tasks: readonly Task[], keyOf: (task: Task) => K): Map<K, number> {
  const counts = new Map<K, number>()
  for (const task of tasks) counts.set(keyOf(task), (counts.get(keyOf(task)) ?? 0) + 1)
  return counts
}
