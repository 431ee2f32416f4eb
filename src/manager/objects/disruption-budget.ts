// Whether Shoal may stop a task by choice (docs/reference/availability.md, "Minimum availability"). Pure.
import {
  type BlockedStop,
  JobResult,
  MaintenanceAction,
  type Node,
  NodeState,
  type Service,
  type ServiceSpec,
  type Task,
  TaskReadiness,
  type Timestamp,
  UpdateOrder,
} from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { matchingNodes } from './constraints.js'
import { desiredReplicas } from './replicas.js'
import type { ReadView, StoreEvent } from './store-contract.js'
import { isGlobal, isHalted, isJob, isLostNode } from './task.js'
import { isFromEarlierBoot, isReady, isRunning, isStable } from './task-health.js'

export const MIN_AVAILABLE_LABEL = 'shoal.min-available'

/** How long an operation waits for the minimum until that is a problem, in ms. */
export const STOP_BLOCKED_MS = 5 * 60_000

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
export function stopRefusal(view: View, tasks: readonly Task[], isRepair = false): StopRefusal | null {
  for (const serviceId of new Set(tasks.map((task) => task.serviceId))) {
    const service = view.get('service', serviceId)
    if (!hasMinAvailable(service)) continue
    const budget = new DisruptionBudget(view, service!, view.iterateTasksOfService(serviceId))
    const refusal = budget.refusal(
      tasks.filter((task) => task.serviceId === serviceId),
      isRepair,
    )
    if (refusal) return refusal
  }
  return null
}

/** What is stored of a refusal. `operation`: "the update". */
export const blockedStop = (
  operation: string,
  { cause, remedy, isTransient }: StopRefusal,
  since: Timestamp,
): BlockedStop => ({
  cause: `${operation} waits: ${cause}`,
  remedy,
  since,
  isTransient,
})

/** An invalid value, which only an earlier version can have stored, is no minimum. */
export const hasMinAvailable = (service: Service | null): boolean =>
  service !== null && minAvailable(service, 0) !== null && !isJob(service) && !service.pendingDelete

/** `spec` with the minimum that `source` has, or lacks. */
export function withMinAvailableOf(source: ServiceSpec, spec: ServiceSpec): ServiceSpec {
  const value = source.annotations?.labels[MIN_AVAILABLE_LABEL]
  const { [MIN_AVAILABLE_LABEL]: own, ...labels } = spec.annotations?.labels ?? {}
  if (value === own) return spec
  if (value !== undefined) labels[MIN_AVAILABLE_LABEL] = value
  return { ...spec, annotations: { ...spec.annotations!, labels } }
}

/** The label's number for a service with that many replicas; null if it is missing or not valid. */
export function minAvailable({ spec }: Pick<Service, 'spec'>, replicas: number): number | null {
  const value = spec?.annotations?.labels[MIN_AVAILABLE_LABEL] ?? ''
  if (value === 'majority') return Math.floor(replicas / 2) + 1
  return /^\d{1,9}$/.test(value) ? Number(value) : null
}

/** A global service has a replica for each node that meets its constraints, also one that is down or drained. */
export function replicaCount(view: Pick<View, 'list'>, service: Service): number {
  if (!isGlobal(service)) return desiredReplicas(service)
  return matchingNodes(service, view.list('node')).length
}

/** Whether a refused stop has to be decided again after this change of a task, a node or a backup. */
export function changesAvailability(event: StoreEvent): boolean {
  if (event.kind === 'node') return isNodeUp(event.old) !== isNodeUp(event.object)
  if (event.kind !== 'task') return event.kind === 'backupJob'
  const { old, object: task } = event
  return (
    old !== null &&
    (isReady(old) !== isReady(task) ||
      isStable(old) !== isStable(task) ||
      old.status?.readiness !== task.status?.readiness)
  )
}

const isNodeUp = (node: Node | null): boolean =>
  node?.status?.state === NodeState.NODE_READY &&
  !node.status.unresponsive &&
  node.maintenanceRequest?.action !== MaintenanceAction.MAINTENANCE_REBOOT

/** The slots of one service that count towards its minimum. */
export class DisruptionBudget {
  readonly #minimum: number
  /** The ids of the tasks that run, but are not ready. */
  readonly #unready = new Set<string>()
  /** The tasks that may be serving. */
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
      if (!isRunning(task) || isLostNode(node) || task.replace === UpdateOrder.STOP_FIRST || isHalted(service, slot))
        continue
      if (!isReady(task)) {
        this.#unready.add(task.id)
        continue
      }
      this.#ready.add(task.id, slot)
      const isSuspended = inBackup.has(task.id) || task.status?.readiness === TaskReadiness.READINESS_SUSPENDED
      if (isNodeUp(node) && !isFromEarlierBoot(task, node) && isStable(task) && !isSuspended)
        this.#available.add(task.id, slot)
    }
  }

  /**
   * Null if the tasks may be stopped together. Below the minimum, a task that is not ready may be about to recover, as in
   * an election. Then only a repair stops it: an update or a rollback.
   */
  refusal(tasks: readonly Task[], isRepair: boolean): StopRefusal | null {
    const ids = new Set(tasks.map((task) => task.id))
    const [ready, available] = [this.#ready.without(ids), this.#available.without(ids)]
    const keepsSlots = ready === this.#ready.size && (isRepair || !tasks.some((task) => this.#unready.has(task.id)))
    const changesNothing = keepsSlots && available === this.#available.size
    if (changesNothing || available >= this.#minimum) return null
    const name = this.service.spec?.annotations?.name
    const cause = `service ${name} would have ${available} available ${available === 1 ? 'task' : 'tasks'}, and ${MIN_AVAILABLE_LABEL} requires ${this.#minimum}`
    const override = isOfProject(this.service.spec?.task)
      ? `set the label ${MIN_AVAILABLE_LABEL}=${available} in the Compose file, and deploy again`
      : `override with shoal service update --label-add ${MIN_AVAILABLE_LABEL}=${available} ${name}`
    const remedy = `for the others, see shoal service ps ${name}, or ${override}`
    const isTransient = ready >= this.#minimum || keepsSlots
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
