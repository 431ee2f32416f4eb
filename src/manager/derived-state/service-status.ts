import { NodeState, type Service, ServiceStatus, TaskState } from '#proto'
import type { Steps } from '../../common/index.js'
import { completedSlots } from '../objects/completed-slots.js'
import { desiredReplicas } from '../objects/replicas.js'
import { activeRun } from '../objects/schedule.js'
import type { ReadView } from '../objects/store-contract.js'
import { TaskCounts } from '../objects/task-counts.js'
import { isRunning } from '../objects/task-health.js'
import { type ConditionScope, serviceCondition } from './service-condition.js'

/** Counts the tasks of these services. With a scope, it adds their conditions. */
export function* serviceStatuses(
  view: ReadView,
  services: readonly Service[],
  scope: ConditionScope | null = null,
): Steps<ServiceStatus[]> {
  const statuses: ServiceStatus[] = []
  for (const service of services) {
    const counts = new TaskCounts()
    const runningByNode = new Map<string, number>()
    for (const task of view.iterateTasksOfService(service.id)) {
      counts.add(task)
      if (isRunning(task)) runningByNode.set(task.nodeId, (runningByNode.get(task.nodeId) ?? 0) + 1)
      yield
    }
    statuses.push({
      ...serviceStatus(view, counts, service, unreachableTasks(view, runningByNode)),
      condition: scope && (yield* serviceCondition(view, service, scope)),
    })
    yield
  }
  return statuses
}

/** How many running tasks are on nodes that are down. A task whose volume has a lease is not shut down there. */
export function unreachableTasks(view: ReadView, runningByNode: ReadonlyMap<string, number>): number {
  let total = 0
  for (const [nodeId, count] of runningByNode)
    if (view.get('node', nodeId)?.status?.state === NodeState.NODE_DOWN) total += count
  return total
}

/** The counts that `service ls` shows. For a job, only the present iteration counts. */
export function serviceStatus(view: ReadView, counts: TaskCounts, service: Service, unreachable = 0): ServiceStatus {
  const mode = service.spec?.mode
  const job = mode?.replicatedJob != null || mode?.globalJob != null
  const iteration = service.jobStatus?.jobIteration ?? 0
  let running = 0
  let wanted = 0
  let completed = 0
  for (const { task, count } of counts) {
    if (job && (task.jobIteration?.index ?? 0) !== iteration) continue
    const state = task.status?.state ?? TaskState.TASK_NEW
    if (task.desiredState <= TaskState.TASK_COMPLETE) {
      if (state === TaskState.TASK_RUNNING) running += count
      if (!job || state !== TaskState.TASK_COMPLETE) wanted += count
    }
    if (job && state === TaskState.TASK_COMPLETE) completed += count
  }
  if (!job) running -= unreachable
  if (service.jobStatus?.imported)
    completed = mode?.replicatedJob?.totalCompletions ?? service.jobStatus.nodes?.ids.length ?? 0
  const isIdle = job && service.spec?.schedule != null && activeRun(service.jobStatus) === null
  const desired = isIdle
    ? 0
    : mode?.replicated
      ? desiredReplicas(service)
      : mode?.replicatedJob
        ? Math.min(
            mode.replicatedJob.maxConcurrent || mode.replicatedJob.totalCompletions,
            mode.replicatedJob.totalCompletions,
          )
        : wanted
  return ServiceStatus.create({
    serviceId: service.id,
    runningTasks: running,
    desiredTasks: desired,
    completedTasks: job ? completed : completedSlots(view, service),
  })
}
