// Stops and holds the tasks that operations declare (docs/internals/operations.md, "Tasks"). Pure.
import { type Task, UpdateOrder, type Volume } from '#proto'
import { holdingOperations } from '../derived-state/index.js'
import {
  holdsNode,
  isLostNode,
  isTerminal,
  isWanted,
  type Operation,
  oneOffTasks,
  stackOf,
  type TaskHold,
  type TaskScope,
} from '../objects/index.js'
import type { ReadView, StoreEvent, Transaction } from '../objects/store-contract.js'
import { isOutdatedTask, tasksDueToStop } from '../project-policy/index.js'
import { volumeName, volumeObject } from './lookup.js'
import { homeUses } from './uses.js'
import { VolumeIndex } from './volume-index.js'

/** The work that is left until the writers of some operations have stopped. */
export interface StopPlan {
  /**
   * The writes that stop the tasks which are next in their project's order. A task's replacement waits if the operation
   * holds it.
   */
  readonly writes: ((tx: Transaction) => void)[]
  /** The tasks that have not ended. Those on a node that is down are left out, since they cannot report their end. */
  readonly running: readonly Task[]
}

/** Plans the stop of the tasks that the operations declare in `stops`, whatever their restart policy. */
export function stopWriters(
  view: ReadView,
  operations: readonly (Pick<Operation, 'stops'> | null)[],
  index = new VolumeIndex(view),
): StopPlan {
  const selected = operations.flatMap((operation) => {
    const scope = operation?.stops
    if (!scope) return []
    const isOutdated = (task: Task): boolean => isWanted(task) && !isTerminal(task) && isOutdatedTask(view, task)
    const isKept = (task: Task): boolean =>
      !task.oneOff && !!scope.keptServices?.includes(task.serviceAnnotations?.name ?? '')
    return tasksOfScope(view, index, scope)
      .filter(scope.isOutdatedOnly ? isOutdated : holdsNode)
      .filter((task) => !isKept(task))
  })
  const tasks = [...new Set(selected)]
  return {
    writes: tasksDueToStop(view, tasks)
      .filter(needsReplacement)
      .map((task) => (tx) => replaceTask(tx, task)),
    running: tasks.filter(({ nodeId }) => nodeId === '' || !isLostNode(view.get('node', nodeId))),
  }
}

/** Stops all tasks that use the volume at once, for a change that waits for nobody, such as a failover. */
export function restartUsers(tx: Transaction, volume: Volume): void {
  const tasks = tasksOfScope(tx, new VolumeIndex(tx), { volumes: [volumeName(volume)] })
  for (const task of tasks.filter(holdsNode)) replaceTask(tx, task)
}

/** Marks a task, so that the orchestrator stops it and then replaces it. */
export function replaceTask(tx: Transaction, { id }: Task): void {
  const task = tx.get('task', id)
  if (task !== null && needsReplacement(task)) tx.update('task', { ...task, replace: UpdateOrder.STOP_FIRST })
}

/** Whether `replaceTask` would change the task. */
export const needsReplacement = (task: Task): boolean => isWanted(task) && task.replace !== UpdateOrder.STOP_FIRST

function tasksOfScope(view: ReadView, index: VolumeIndex, scope: TaskScope): Task[] {
  const { stack, serviceIds = [], taskIds = [], volumes = [] } = scope
  const ofStack = stack ? view.list('service').filter(({ spec }) => stackOf(spec) === stack) : []
  return [
    ...[...ofStack.map(({ id }) => id), ...serviceIds].flatMap((id) => view.tasksOfService(id)),
    ...taskIds.flatMap((id) => view.get('task', id) ?? []),
    ...oneOffTasks(view).filter((task) => isOfServices(scope, task)),
    ...volumes.flatMap((name) => volumeObject(view, name) ?? []).flatMap((volume) => index.users(volume)),
  ]
}

const isOfServices = ({ stack, serviceIds }: TaskScope, task: Task): boolean =>
  stack === stackOf({ annotations: task.serviceAnnotations }) ||
  (serviceIds?.includes(task.oneOff?.serviceId ?? task.serviceId) ?? false)

/** Whether a hold applies to the task, even if the task may start already. */
export const isInScope = (view: ReadView, hold: TaskHold, task: Task): boolean =>
  isOfServices(hold, task) ||
  (hold.volumes?.some((name) => homeUses(view, task).some((use) => use.name === name)) ?? false) ||
  (hold.networkIds?.some((id) => task.networks.some(({ network }) => network?.id === id)) ?? false)

/** Returns a function that says why the scheduler must not assign a task yet, or undefined if it may. */
export function operationWaits(view: ReadView): (task: Task) => string | undefined {
  const holds = holdingOperations(view).map((operation) => operation.holds!)
  return (task) => holds.find((hold) => isInScope(view, hold, task) && !hold.mayStart?.(task))?.reason
}

/** Whether the event may let a task start that a deployment or a restore holds. */
export function mayEndHold(view: Pick<ReadView, 'get'>, event: StoreEvent): boolean {
  if (event.kind === 'projectRecord') return Boolean((event.old ?? event.object).data?.restores.length)
  if (event.kind !== 'deployment' && event.kind !== 'deploymentStep') return false
  const deployment = event.kind === 'deployment' ? event.object : view.get('deployment', event.object.id.split('/')[0]!)
  return Boolean(deployment?.dataRestore || view.get('projectRecord', deployment?.stack ?? ''))
}
