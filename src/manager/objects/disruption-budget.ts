// Whether Shoal may stop a task by choice (docs/reference/updates.md, "Minimum availability"). Pure.
import { JobResult, MaintenanceAction, NodeState, type Service, type Task, TaskReadiness, UpdateOrder } from '#proto'
import type { ReadView } from '../store/index.js'
import { matchesConstraints } from './constraints.js'
import { desiredReplicas } from './replicas.js'
import { isGlobal, isHalted, isJob, isLostNode } from './task.js'
import { isReady, isStable } from './task-health.js'

export const MIN_AVAILABLE_LABEL = 'shoal.min-available'

type View = Pick<ReadView, 'get' | 'list' | 'iterateTasksOfService'>

/** Why tasks have to keep running. */
export interface StopRefusal {
  readonly serviceId: string
  /** "service db would have 1 available task, and shoal.min-available requires 2". */
  readonly cause: string
  readonly remedy: string
  /** Both of them. */
  readonly message: string
  /** Whether enough other tasks are ready, and only wait for something like their monitor period or a backup. */
  readonly isTransient: boolean
}

/**
 * Null if the tasks may be stopped or paused together. Call it in the transaction that records the decision, in a field
 * that `DisruptionBudget` reads, so that two operations cannot each stop one task.
 */
export function stopRefusal(view: View, tasks: readonly Task[]): StopRefusal | null {
  for (const serviceId of new Set(tasks.map((task) => task.serviceId))) {
    const service = view.get('service', serviceId)
    if (!hasMinAvailable(service)) continue
    const budget = new DisruptionBudget(view, service!, view.iterateTasksOfService(serviceId))
    const refusal = budget.refusal(tasks.filter((task) => task.serviceId === serviceId))
    if (refusal) return refusal
  }
  return null
}

export const hasMinAvailable = (service: Service | null): boolean =>
  service?.spec?.annotations?.labels[MIN_AVAILABLE_LABEL] !== undefined && !isJob(service) && !service.pendingDelete

/** The label's number for a service with that many replicas; null if it is missing or not valid. */
export function minAvailable({ spec }: Service, replicas: number): number | null {
  const value = spec?.annotations?.labels[MIN_AVAILABLE_LABEL] ?? ''
  if (value === 'majority') return Math.floor(replicas / 2) + 1
  return /^\d{1,9}$/.test(value) ? Number(value) : null
}

/** A global service has a replica for each node that meets its constraints, also one that is down or drained. */
export function replicaCount(view: Pick<View, 'list'>, service: Service): number {
  if (!isGlobal(service)) return desiredReplicas(service)
  const constraints = service.spec?.task?.placement?.constraints ?? []
  return view.list('node').filter((node) => matchesConstraints(constraints, node)).length
}

/** The slots of one service that count towards its minimum. */
export class DisruptionBudget {
  readonly #minimum: number
  /** The tasks that may be serving. Any other can be stopped at no cost. */
  readonly #ready = new SlotCounter()
  /** Those of them that can be relied on. */
  readonly #available = new SlotCounter()

  constructor(
    view: View,
    private readonly service: Service,
    tasks: Iterable<Task>,
  ) {
    this.#minimum = minAvailable(service, replicaCount(view, service)) ?? 0
    const inBackup = new Set(
      view
        .list('backupJob')
        .flatMap(({ runs }) => (runs.at(-1)?.result === JobResult.RUN_UNDER_WAY ? runs.at(-1)!.disruptedTaskIds : [])),
    )
    for (const task of tasks) {
      const node = view.get('node', task.nodeId)
      const slot = isGlobal(service) ? task.nodeId : String(task.slot)
      if (!isReady(task) || isLostNode(node) || task.replace === UpdateOrder.STOP_FIRST || isHalted(service, slot))
        continue
      this.#ready.add(task.id, slot)
      const isNodeUp =
        node?.status?.state === NodeState.NODE_READY &&
        !node.status.unresponsive &&
        node.maintenanceRequest?.action !== MaintenanceAction.MAINTENANCE_REBOOT
      const isSuspended = inBackup.has(task.id) || task.status?.readiness === TaskReadiness.READINESS_SUSPENDED
      if (isNodeUp && isStable(task) && !isSuspended) this.#available.add(task.id, slot)
    }
  }

  /** Null if the tasks may be stopped together. */
  refusal(tasks: readonly Task[]): StopRefusal | null {
    const ids = new Set(tasks.map((task) => task.id))
    const [ready, available] = [this.#ready.without(ids), this.#available.without(ids)]
    const changesNothing = ready === this.#ready.size && available === this.#available.size
    if (changesNothing || available >= this.#minimum) return null
    const name = this.service.spec?.annotations?.name
    const cause = `service ${name} would have ${available} available ${available === 1 ? 'task' : 'tasks'}, and ${MIN_AVAILABLE_LABEL} requires ${this.#minimum}`
    const remedy = `see shoal service ps ${name} for the others, or override with shoal service update --label-add ${MIN_AVAILABLE_LABEL}=${available} ${name}`
    const isTransient = ready >= this.#minimum || ready === this.#ready.size
    return { serviceId: this.service.id, cause, remedy, message: `${cause}: ${remedy}`, isTransient }
  }

  /** Notes that the task is going to be stopped. */
  remove(task: Task): void {
    this.#ready.delete(task.id)
    this.#available.delete(task.id)
  }
}

/** Counts the slots that have a task. A slot has two during a start-first replacement. */
class SlotCounter {
  readonly #slotOfTask = new Map<string, string>()
  readonly #tasksOfSlot = new Map<string, string[]>()

  get size(): number {
    return this.#tasksOfSlot.size
  }

  add(taskId: string, slot: string): void {
    this.#slotOfTask.set(taskId, slot)
    this.#tasksOfSlot.set(slot, [...(this.#tasksOfSlot.get(slot) ?? []), taskId])
  }

  delete(taskId: string): void {
    const slot = this.#slotOfTask.get(taskId)
    if (slot === undefined) return
    this.#slotOfTask.delete(taskId)
    const others = this.#tasksOfSlot.get(slot)!.filter((id) => id !== taskId)
    if (others.length > 0) this.#tasksOfSlot.set(slot, others)
    else this.#tasksOfSlot.delete(slot)
  }

  without(taskIds: ReadonlySet<string>): number {
    const slots = new Set([...taskIds].flatMap((id) => this.#slotOfTask.get(id) ?? []))
    return this.size - [...slots].filter((slot) => this.#tasksOfSlot.get(slot)!.every((id) => taskIds.has(id))).length
  }
}
