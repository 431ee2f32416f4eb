import { FirstHealthCheck, type NetworkAttachment, type Task, TaskEndReason, TaskReadiness, TaskState } from '#proto'
import type { TaskJson, TaskNetworkJson, TaskStatusJson, TaskSummaryJson } from '../../common/api/task.js'
import { awaitsResponse, isStartingUp, startupText } from '../../common/rules/startup.js'
import { isUnverified, verificationText } from '../../common/rules/verification.js'
import { annotationsJson, driverJson, metaJson, timeJson, versionJson } from './proto.js'
import { ipamConfigJson, networkSpecJson } from './swarm.js'
import { genericJson, portJson, taskSpecJson } from './task-spec.js'

const STATES: Record<TaskState, string> = {
  [TaskState.TASK_NEW]: 'new',
  [TaskState.TASK_PENDING]: 'pending',
  [TaskState.TASK_ASSIGNED]: 'assigned',
  [TaskState.TASK_ACCEPTED]: 'accepted',
  [TaskState.TASK_PREPARING]: 'preparing',
  [TaskState.TASK_READY]: 'ready',
  [TaskState.TASK_STARTING]: 'starting',
  [TaskState.TASK_RUNNING]: 'running',
  [TaskState.TASK_COMPLETE]: 'complete',
  [TaskState.TASK_SHUTDOWN]: 'shutdown',
  [TaskState.TASK_FAILED]: 'failed',
  [TaskState.TASK_REJECTED]: 'rejected',
  [TaskState.TASK_REMOVE]: 'remove',
  [TaskState.TASK_ORPHANED]: 'orphaned',
}
/** Docker's word for a task's state. */
export const stateName = (s: TaskState): string => STATES[s] ?? 'new'

const attachmentJson = (a: NetworkAttachment): TaskNetworkJson => ({
  Network: a.network
    ? {
        ID: a.network.id,
        ...metaJson(a.network.meta),
        Spec: a.network.spec ? networkSpecJson(a.network.spec) : {},
        DriverState: driverJson(a.network.driverState) ?? {},
        IPAMOptions: {
          Driver: { Name: 'default' },
          Configs: (a.network.ipam?.configs ?? []).map(ipamConfigJson),
        },
      }
    : {},
  Addresses: a.addresses,
})

/** A task as docker writes it. */
export function taskJson(t: Task): TaskJson {
  const s = t.status
  return {
    ID: t.id,
    ...metaJson(t.meta),
    ...(t.annotations?.name ? { Name: t.annotations.name } : {}),
    Labels: annotationsJson(t.annotations).Labels,
    Spec: t.spec ? taskSpecJson(t.spec) : {},
    ServiceID: t.serviceId,
    ...(t.slot ? { Slot: t.slot } : {}),
    ...(t.nodeId ? { NodeID: t.nodeId } : {}),
    ...(t.assignedGenericResources.length > 0
      ? { AssignedGenericResources: t.assignedGenericResources.map(genericJson) }
      : {}),
    Status: {
      Timestamp: timeJson(s?.timestamp ?? null),
      State: stateName(s?.state ?? TaskState.TASK_NEW),
      ...(s?.message ? { Message: s.message } : {}),
      ...errorJson(t),
      ...(t.blockedStop ? { StopBlocked: true } : {}),
      ...(s?.readiness
        ? { NotReady: NOT_READY[s.readiness] }
        : isStartingUp(t) || (t.status?.state === TaskState.TASK_RUNNING && isUnverified(t))
          ? { NotReady: awaitsResponse(t) || !isStartingUp(t) ? 'response' : 'port' }
          : {}),
      ...(s?.firstHealthCheck ? { FirstHealthCheck: FIRST_HEALTH_CHECKS[s.firstHealthCheck] } : {}),
      ...(s?.isStable ? { Stable: true } : {}),
      ...(s?.endReason ? { EndReason: END_REASONS[s.endReason] } : {}),
      ...(s?.container
        ? {
            ContainerStatus: {
              ContainerID: s.container.containerId,
              PID: s.container.pid,
              ExitCode: s.container.exitCode,
            },
          }
        : {}),
      PortStatus: s && s.ports.length > 0 ? { Ports: s.ports.map(portJson) } : {},
    },
    DesiredState: stateName(t.desiredState),
    ...(t.networks.length > 0 ? { NetworksAttachments: t.networks.map(attachmentJson) } : {}),
    ...(t.jobIteration ? { JobIteration: versionJson(t.jobIteration) } : {}),
  }
}

/** A task in `GET /shoal/changes`: without its specification and networks, which are most of its size. */
export const taskSummaryJson = (t: Task, isUpToDate: boolean): TaskSummaryJson => ({
  ID: t.id,
  ServiceID: t.serviceId,
  ...(t.slot ? { Slot: t.slot } : {}),
  ...(t.nodeId ? { NodeID: t.nodeId } : {}),
  Image: t.spec?.container?.image ?? '',
  Status: {
    Timestamp: timeJson(t.status?.timestamp ?? null),
    State: stateName(t.status?.state ?? TaskState.TASK_NEW),
    ...errorJson(t),
  },
  DesiredState: stateName(t.desiredState),
  UpToDate: isUpToDate,
})

/** Docker's client shows nothing else, so this also says why a task is not stopped. */
function errorJson(task: Task): Pick<TaskStatusJson, 'Err'> {
  const { status, blockedStop: stop } = task
  const closed = isStartingUp(task)
    ? `not ready: it ${startupText(task)}`
    : task.status?.state === TaskState.TASK_RUNNING && isUnverified(task) && `not ready: ${verificationText(task)}`
  const error = status?.err || closed || (stop && (stop.isTransient ? stop.cause : `${stop.cause}: ${stop.remedy}`))
  return error ? { Err: error } : {}
}

const FIRST_HEALTH_CHECKS = {
  [FirstHealthCheck.FIRST_CHECK_PENDING]: 'pending',
  [FirstHealthCheck.FIRST_CHECK_FAILING]: 'failing',
  [FirstHealthCheck.FIRST_CHECK_PASSED]: 'passed',
} as const

const NOT_READY = {
  [TaskReadiness.READINESS_UNHEALTHY]: 'unhealthy',
  [TaskReadiness.READINESS_PAUSED]: 'paused',
  [TaskReadiness.READINESS_SUSPENDED]: 'backup',
} as const

const END_REASONS = {
  [TaskEndReason.END_EXITED]: 'exited',
  [TaskEndReason.END_UNHEALTHY]: 'unhealthy',
  [TaskEndReason.END_REJECTED]: 'rejected',
  [TaskEndReason.END_HOST_DOWN]: 'host_down',
  [TaskEndReason.END_EVICTED]: 'evicted',
  [TaskEndReason.END_STOPPED]: 'stopped',
} as const
