import { type Service, ServiceStatus, TaskState } from '#proto'
import { desiredReplicas } from '../objects/index.js'
import { activeRun } from '../orchestrator/index.js'
import type { ReadView } from '../store/index.js'

/** The counts that `service ls` shows. For a job, only the present iteration counts. */
export function serviceStatus(view: Pick<ReadView, 'tasksOfService'>, service: Service): ServiceStatus {
  const mode = service.spec?.mode
  const job = mode?.replicatedJob != null || mode?.globalJob != null
  const iteration = service.jobStatus?.jobIteration ?? 0
  let running = 0
  let wanted = 0
  let completed = 0
  for (const task of view.tasksOfService(service.id)) {
    if (job && (task.jobIteration?.index ?? 0) !== iteration) continue
    const state = task.status?.state ?? TaskState.TASK_NEW
    if (task.desiredState <= TaskState.TASK_COMPLETE) {
      if (state === TaskState.TASK_RUNNING) running++
      if (!job || state !== TaskState.TASK_COMPLETE) wanted++
    }
    if (job && state === TaskState.TASK_COMPLETE) completed++
  }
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
    completedTasks: completed,
  })
}
