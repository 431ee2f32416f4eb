// The order in which a project's replacement tasks start (docs/reference/projects.md, "Start order"). Pure.
import { type Service, type Task, TaskState } from '#proto'
import { stackOf } from '../objects/stack.js'
import type { ReadView } from '../objects/store-contract.js'
import { createdMs, isLostNode, isTerminal, isWanted, stateOf, statusMs } from '../objects/task.js'
import { isFromEarlierBoot, isReady, isUnready, isUnschedulable } from '../objects/task-health.js'
import { clusterMs } from '../objects/time.js'

/** How long a replacement waits for one dependency that is starting, in ms. That may never become healthy. */
export const DEPENDENCY_WAIT_MS = 2 * 60_000
/** How long it waits for a dependency that has found no node, in ms. */
const SCHEDULING_WAIT_MS = 3_000
/** How long it waits for a whole chain of dependencies, in ms. */
const CHAIN_WAIT_MS = 10 * 60_000

type View = Pick<ReadView, 'get' | 'byName' | 'iterateTasksOfService'>

/** A service in the `depends_on` of another, with the condition that it has to meet. */
export interface Dependency {
  readonly service: Service
  readonly condition: string
}

/** A dependency that a task waits for. */
export interface DependencyWait {
  readonly service: Service
  /** The time at which the task starts without the dependency, in ms of cluster time. */
  readonly untilMs: number
}

const isOneShot = ({ condition }: Pick<Dependency, 'condition'>): boolean =>
  condition === 'service_completed_successfully'

/**
 * Returns the dependencies that the project's record has for a service. They include those of its one-shot dependencies:
 * an application that depends on a migration needs the migration's database.
 */
export function dependenciesOf(view: Pick<View, 'get' | 'byName'>, { spec }: Service): Dependency[] {
  const stack = stackOf(spec)
  const recorded = stack === '' ? [] : (view.get('projectRecord', stack)?.manifest?.services ?? [])
  const own = spec?.annotations?.name
  const dependencies: Dependency[] = []
  const names = new Set([own])
  for (const name of names)
    for (const { service: other, condition } of recorded.find(({ service }) => service === name)?.dependsOn ?? []) {
      const service = other === own ? null : view.byName('service', other)
      if (!service || service.pendingDelete || stackOf(service.spec) !== stack) continue
      dependencies.push({ service, condition })
      if (isOneShot({ condition })) names.add(other)
    }
  return dependencies
}

/** Whether a dependency of the service should run, and has no task that works. */
export const hasUnavailableDependency = (view: View, service: Service): boolean =>
  dependenciesOf(view, service).some(
    (dependency) => !isOneShot(dependency) && awaitedTasks(view, dependency.service, isReady).length > 0,
  )

/** Returns the dependency that a replacement waits for now; null if it may start. */
export function dependencyWait(view: View, service: Service, task: Task, nowMs: number): DependencyWait | null {
  if (!task.awaitsDependencies) return null
  for (const dependency of dependenciesOf(view, service)) {
    const meetsCondition = (other: Task): boolean =>
      !isOneShot(dependency) &&
      (isReady(other) || (dependency.condition !== 'service_healthy' && !!other.status?.container?.containerId))
    const untilMs = awaitedTasks(view, dependency.service, meetsCondition).reduce(
      (ms, other) => Math.max(ms, waitEndMs(view, task, other)),
      0,
    )
    if (untilMs > nowMs) return { service: dependency.service, untilMs }
  }
  return null
}

/** Returns the tasks of a dependency that are meant to run. The result is empty if one of them meets the condition. */
function awaitedTasks(view: View, { id }: Service, meetsCondition: (task: Task) => boolean): Task[] {
  const tasks: Task[] = []
  for (const task of view.iterateTasksOfService(id)) {
    if (!isWanted(task) || stateOf(task) === TaskState.TASK_COMPLETE) continue
    if (meetsCondition(task) && !isInterrupted(view, task) && task.replace === null) return []
    tasks.push(task)
  }
  return tasks
}

/** Whether the task has ended or its host has gone down, and the orchestrator has not replaced it yet. */
function isInterrupted(view: View, task: Task): boolean {
  const node = view.get('node', task.nodeId)
  return isTerminal(task) || (task.nodeId !== '' && (isLostNode(node) || isFromEarlierBoot(task, node)))
}

/** Returns until when a task waits for one task of a dependency, in ms of cluster time; 0 if it does not wait. */
function waitEndMs(view: View, task: Task, other: Task): number {
  // A task that cannot start yet loses no time. When a host returns, both tasks get their node at the same moment.
  if (stateOf(task) < TaskState.TASK_READY) return Number.POSITIVE_INFINITY
  if (other.earlierFailures > 0 || isUnready(other)) return 0
  // The scheduler may not have tried it again since the node of both tasks has returned.
  if (isUnschedulable(other)) return createdMs(task) + SCHEDULING_WAIT_MS
  const latestMs = statusMs(task) + CHAIN_WAIT_MS
  if (isInterrupted(view, other) || other.replace !== null) return statusMs(task) + DEPENDENCY_WAIT_MS
  if (other.awaitsDependencies && other.desiredState === TaskState.TASK_READY) return latestMs
  // The last change of the dependency's task is its start, or the orchestrator's permission to start.
  const sinceMs = Math.max(createdMs(other), statusMs(other), clusterMs(other.meta?.updatedAt))
  return Math.min(sinceMs + DEPENDENCY_WAIT_MS, latestMs)
}
