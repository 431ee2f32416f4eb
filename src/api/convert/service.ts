import {
  type Condition,
  EndpointMode,
  type EndpointSpec,
  type Service,
  type ServiceMode,
  type ServiceSpec,
  type ServiceStatus,
  type UpdateConfig,
  UpdateFailureAction,
  UpdateOrder,
  UpdateState,
} from '#proto'
import type { ServiceHealthJson, ServiceJson } from '../../common/api/service.js'
import type {
  EndpointSpecJson,
  ServiceModeJson,
  ServiceSpecJson,
  UpdateConfigJson,
} from '../../common/api/service-spec.js'
import { invalid } from '../../common/index.js'
import { conditionJson } from '../../common/rules/service-condition.js'
import { enumNames } from './enum-names.js'
import { annotationsFrom, annotationsJson, metaJson, timeJson } from './proto.js'
import { autoscaleJson } from './service-autoscale.js'
import { runsJson, scheduleFrom, scheduleJson } from './service-extensions.js'
import type { RequestJson, ServiceSpecBody } from './service-json.js'
import { UPDATE_STATES } from './state-names.js'
import {
  attachmentFrom,
  attachmentJson,
  endpointModes,
  portFrom,
  portJson,
  taskSpecFrom,
  taskSpecJson,
} from './task-spec.js'

const failureActions = enumNames<UpdateFailureAction>('failure action', {
  pause: UpdateFailureAction.FAILURE_PAUSE,
  continue: UpdateFailureAction.FAILURE_CONTINUE,
  rollback: UpdateFailureAction.FAILURE_ROLLBACK,
})
/** Docker's names for the orders of an update. */
export const orders = enumNames<UpdateOrder>('update order', {
  'stop-first': UpdateOrder.STOP_FIRST,
  'start-first': UpdateOrder.START_FIRST,
})

const updateFrom = (u: RequestJson<UpdateConfigJson> | null | undefined): UpdateConfig | null =>
  u
    ? {
        parallelism: u.Parallelism ?? 0,
        delay: u.Delay ?? 0,
        failureAction: failureActions.from(u.FailureAction, UpdateFailureAction.FAILURE_PAUSE),
        monitor: u.Monitor ?? null,
        maxFailureRatio: Math.fround(u.MaxFailureRatio ?? 0),
        order: orders.from(u.Order, UpdateOrder.STOP_FIRST),
      }
    : null

/** The shortest decimal number that is read as the same float32. Nine digits always are. */
const float32Json = (value: number): number =>
  [6, 7, 8, 9].map((digits) => Number(value.toPrecision(digits))).find((n) => Math.fround(n) === Math.fround(value)) ??
  value

const updateJson = (u: UpdateConfig): UpdateConfigJson => ({
  Parallelism: u.parallelism,
  ...(u.delay ? { Delay: u.delay } : {}),
  FailureAction: failureActions.to(u.failureAction),
  ...(u.monitor !== null ? { Monitor: u.monitor } : {}),
  MaxFailureRatio: float32Json(u.maxFailureRatio),
  Order: orders.to(u.order),
})

function modeFrom(m: ServiceSpecBody['Mode']): ServiceMode {
  const given = Object.entries(m ?? {}).filter(([, v]) => v !== null && v !== undefined)
  if (given.length > 1)
    throw invalid('severalModes', `a service has one mode; given: ${given.map(([k]) => k).join(', ')}`)
  const none = { replicated: null, global: null, replicatedJob: null, globalJob: null }
  if (m?.Global) return { ...none, global: {} }
  if (m?.GlobalJob) return { ...none, globalJob: {} }
  if (m?.ReplicatedJob) {
    const concurrent = Number(m.ReplicatedJob.MaxConcurrent ?? 1)
    return {
      ...none,
      replicatedJob: {
        maxConcurrent: concurrent,
        totalCompletions: Number(m.ReplicatedJob.TotalCompletions ?? concurrent),
      },
    }
  }
  return { ...none, replicated: { replicas: Number(m?.Replicated?.Replicas ?? 1) } }
}

function modeJson(m: ServiceMode | null): ServiceModeJson {
  if (m?.global) return { Global: {} }
  if (m?.globalJob) return { GlobalJob: {} }
  if (m?.replicatedJob)
    return {
      ReplicatedJob: {
        MaxConcurrent: m.replicatedJob.maxConcurrent,
        TotalCompletions: m.replicatedJob.totalCompletions,
      },
    }
  return { Replicated: { Replicas: m?.replicated?.replicas ?? 1 } }
}

/** Body of service create and update. `registryAuth` is the X-Registry-Auth header as it came, or empty. */
export function serviceSpecFrom(s: ServiceSpecBody, registryAuth: string): ServiceSpec {
  const task = taskSpecFrom(s.TaskTemplate ?? {})
  if (task.container && registryAuth) task.container = { ...task.container, pullOptions: { registryAuth } }
  return {
    annotations: annotationsFrom(s),
    task,
    mode: modeFrom(s.Mode),
    update: updateFrom(s.UpdateConfig),
    rollback: updateFrom(s.RollbackConfig),
    endpoint: s.EndpointSpec
      ? {
          mode: endpointModes.from(s.EndpointSpec.Mode, EndpointMode.VIP),
          ports: (s.EndpointSpec.Ports ?? []).map(portFrom),
        }
      : null,
    networks: (s.Networks ?? []).map(attachmentFrom),
    schedule: scheduleFrom(s.Schedule),
  }
}

/** A service's specification as docker writes it. */
export function serviceSpecJson(s: ServiceSpec): ServiceSpecJson {
  return {
    ...annotationsJson(s.annotations),
    TaskTemplate: s.task ? taskSpecJson(s.task) : {},
    Mode: modeJson(s.mode),
    ...(s.update ? { UpdateConfig: updateJson(s.update) } : {}),
    ...(s.rollback ? { RollbackConfig: updateJson(s.rollback) } : {}),
    ...(s.networks.length > 0 ? { Networks: s.networks.map(attachmentJson) } : {}),
    ...(s.endpoint ? { EndpointSpec: endpointSpecJson(s.endpoint) } : {}),
    ...(s.schedule ? { Schedule: scheduleJson(s.schedule) } : {}),
  }
}

const endpointSpecJson = (e: EndpointSpec): EndpointSpecJson => ({
  Mode: endpointModes.to(e.mode),
  ...(e.ports.length > 0 ? { Ports: e.ports.map(portJson) } : {}),
})

/** What `?condition=` adds to a service. */
export function healthJson(s: Service, condition: Condition | null | undefined): ServiceHealthJson {
  if (!condition) return {}
  const hasUnstablePreviousSpec = s.unstableSpecVersions.some(({ index }) => index === s.previousSpecVersion?.index)
  return {
    Condition: conditionJson(condition),
    ...(hasUnstablePreviousSpec && { PreviousSpecUnstable: true }),
    ...(s.stableSpec && { StableSpec: serviceSpecJson(s.stableSpec) }),
  }
}

/** A service as docker writes it. */
export function serviceJson(s: Service, status?: ServiceStatus): ServiceJson {
  const e = s.endpoint
  const u = s.updateStatus
  const spec = s.spec ? serviceSpecJson(s.spec) : ({} as ServiceSpecJson)
  return {
    ID: s.id,
    ...metaJson(s.meta),
    Spec: spec,
    ...autoscaleJson(s, spec),
    ...(s.previousSpec ? { PreviousSpec: serviceSpecJson(s.previousSpec) } : {}),
    Endpoint: {
      Spec: e?.spec ? endpointSpecJson(e.spec) : {},
      ...(e && e.ports.length > 0 ? { Ports: e.ports.map(portJson) } : {}),
      ...(e && e.virtualIps.length > 0
        ? {
            VirtualIPs: e.virtualIps.flatMap((v) =>
              (v.ipv6Address ? [v.address, v.ipv6Address].filter(Boolean) : [v.address]).map((address) => ({
                NetworkID: v.networkId,
                ...(address ? { Addr: address } : {}),
              })),
            ),
          }
        : {}),
    },
    ...(u && u.state !== UpdateState.UPDATE_NONE
      ? {
          UpdateStatus: {
            State: UPDATE_STATES[u.state],
            ...(u.startedAt ? { StartedAt: timeJson(u.startedAt) } : {}),
            ...(u.completedAt ? { CompletedAt: timeJson(u.completedAt) } : {}),
            Message: u.message,
          },
        }
      : {}),
    ...(s.halt
      ? {
          Halt: {
            All: s.halt.all,
            Places: s.halt.places,
            ...(s.halt.untilUpdate && { UntilUpdate: true }),
            ...(s.halt.untilDeploy && { UntilDeploy: true }),
          },
        }
      : {}),
    ...(s.jobStatus
      ? {
          JobStatus: {
            JobIteration: { Index: s.jobStatus.jobIteration },
            ...(s.jobStatus.lastExecution ? { LastExecution: timeJson(s.jobStatus.lastExecution) } : {}),
            ...(s.jobStatus.imported ? { Imported: true } : {}),
            ...runsJson(s.jobStatus),
          },
        }
      : {}),
    ...(status
      ? {
          ServiceStatus: {
            RunningTasks: status.runningTasks,
            DesiredTasks: status.desiredTasks,
            CompletedTasks: status.completedTasks,
          },
        }
      : {}),
  }
}
