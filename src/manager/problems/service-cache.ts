import type { Service, Task, TaskState } from '#proto'
import { forEachInSteps, runAtOnce, type Steps } from '../../common/index.js'
import type { ServiceCondition } from '../../common/rules/service-condition.js'
import { serviceCondition, serviceStatus, unreachableTasks } from '../derived-state/index.js'
import { attemptOf, equal, isGlobal, isLostNode, isOfEarlierRun, isWanted, stateOf } from '../objects/index.js'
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
  readonly #tasks = new Map<string, RecentTasks>()
  readonly #results = new Map<string, EvaluatedService>()
  /** Of large services. They are computed in steps by `refresh`, and `evaluate` uses the last one. */
  readonly #conditions = new Map<string, ServiceCondition>()
  /** The services that have not changed since `refresh` began to evaluate them. */
  readonly #refreshed = new Set<string>()
  readonly #restarts = new Map<string, number>()
  #runningHostIds: readonly string[] = []

  /** Starts over from this state. The steps have to end before the next call of any method. */
  load(view: ReadView): Steps {
    this.#tasks.clear()
    this.#results.clear()
    this.#conditions.clear()
    this.#refreshed.clear()
    for (const id of this.#restarts.keys()) if (!view.get('service', id)) this.#restarts.delete(id)
    return forEachInSteps(view.iterate('task'), (task) => this.#tasksOf(task.serviceId, view)?.add(task))
  }

  /** Follows a commit. `view` includes it. */
  apply(commit: Commit, view: ReadView): void {
    let hasNodeChanged = false
    let affectsAll = false
    for (const event of commit.events) {
      if (event.kind === 'task') {
        const tasks = this.#tasksOf(event.object.serviceId, view)
        if (tasks === null) continue
        if (event.old) tasks.remove(event.old)
        else this.#countRestart(event.object, tasks)
        if (event.action !== 'remove') tasks.add(event.object)
        this.#invalidate(event.object.serviceId)
      } else if (event.kind === 'service') {
        this.#invalidate(event.object.id)
        if (event.action !== 'remove') continue
        this.#restarts.delete(event.object.id)
        this.#conditions.delete(event.object.id)
        this.#tasks.delete(event.object.id)
      } else if (event.kind === 'node') {
        const { old, object, action } = event
        hasNodeChanged = true
        affectsAll ||=
          action === 'remove' ||
          (!!old && (nodeName(old) !== nodeName(object) || isLostNode(old) !== isLostNode(object)))
      }
    }
    // A global service may no longer need a task on that node.
    if (hasNodeChanged)
      for (const service of view.list('service')) if (affectsAll || isGlobal(service)) this.#invalidate(service.id)
  }

  /** Evaluates the changed services ahead of `evaluate`, with one step for each slot. Commits may come in between. */
  *refresh(view: () => ReadView, nowMs: number): Steps {
    for (const { id } of view().list('service')) {
      if (this.#refreshed.has(id)) continue
      const before = view().get('service', id)
      if (!before || before.pendingDelete) continue
      this.#refreshed.add(id)
      const condition = this.#tasksOf(id, view())!.isSampled ? yield* serviceCondition(view(), before) : null
      const service = view().get('service', id)
      if (!service) continue
      if (condition) this.#conditions.set(id, condition)
      else this.#conditions.delete(id)
      if (condition || !this.#results.has(id)) this.#results.set(id, this.#evaluate(service, view(), nowMs))
      yield* forEachInSteps(this.#tasksOf(id, view())!.slots(), () => {})
    }
  }

  /** Takes the nodes that are down, although their hosts and containers run. */
  setRunningHosts(nodeIds: readonly string[]): void {
    if (equal(nodeIds, this.#runningHostIds)) return
    this.#runningHostIds = nodeIds
    this.#results.clear()
    this.#refreshed.clear()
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

  #invalidate(serviceId: string): void {
    this.#results.delete(serviceId)
    this.#refreshed.delete(serviceId)
  }

  #evaluate(service: Service, view: ReadView, nowMs: number): EvaluatedService {
    const tasks = this.#tasksOf(service.id, view)!
    // A job keeps the failed tasks of earlier runs, which say nothing about this one.
    const slots = service.jobStatus
      ? tasks
          .slots()
          .map((slot) => slot.filter((task) => !isOfEarlierRun(task, service)))
          .filter((slot) => slot.length > 0)
      : tasks.slots()
    const status = serviceStatus(view, tasks.counts, service, unreachableTasks(view, tasks.runningByNode))
    const tasksByState = new Map<TaskState, number>()
    for (const { task, count } of tasks.counts)
      if (isWanted(task)) tasksByState.set(stateOf(task), (tasksByState.get(stateOf(task)) ?? 0) + count)
    const nameOfNode = (id: string): string | undefined => {
      const node = view.get('node', id)
      return node ? nodeName(node) : undefined
    }
    const isLost = (id: string): boolean => id !== '' && isLostNode(view.get('node', id))
    const recent = { get: view.get.bind(view), list: view.list.bind(view), iterateTasksOfService: () => slots.flat() }
    const condition =
      (tasks.isSampled && this.#conditions.get(service.id)) ||
      runAtOnce(serviceCondition(tasks.isSampled ? view : recent, service))
    return {
      summary: {
        service,
        status,
        tasksByState,
        tasksByNode: new Map(tasks.runningByNode),
        restarts: this.#restarts.get(service.id) ?? 0,
      },
      problems: serviceProblems(
        { service, status, slots, condition },
        { nowMs, nodeName: nameOfNode, isLost, runningHostIds: this.#runningHostIds },
      ),
    }
  }

  /** Null if there is no such service. */
  #tasksOf(serviceId: string, view: ReadView): RecentTasks | null {
    const service = this.#tasks.has(serviceId) ? null : view.get('service', serviceId)
    if (service) this.#tasks.set(serviceId, new RecentTasks(service.spec?.mode?.replicatedJob != null))
    return this.#tasks.get(serviceId) ?? null
  }

  #countRestart(task: Task, tasks: RecentTasks): void {
    const previous = tasks.newestInSlot(task)
    if (previous?.jobIteration?.index !== task.jobIteration?.index) return
    if (!previous || attemptOf(previous, task.jobIteration !== null).state !== 'exited') return
    this.#restarts.set(task.serviceId, (this.#restarts.get(task.serviceId) ?? 0) + 1)
  }
}
