import { type HostOptions, JobResult, type JobStatus, Overlap, type Schedule } from '#proto'
import type { ComposeOptionsJson } from '../../common/api/compose-options.js'
import type { JobStatusJson } from '../../common/api/service.js'
import type { ScheduleJson, TaskHostJson } from '../../common/api/service-spec.js'
import { invalid } from '../../common/index.js'
import { checkDeviceRequests, type DeviceRequest } from '../../engine/index.js'
import type { ShapeOf } from '../body.js'
import { COMPOSE_OPTIONS, composeOptionsFrom, composeOptionsJson } from './compose-options.js'
import { enumNames } from './enum-names.js'
import { omitEmpty, timeJson } from './proto.js'
import type { RequestJson } from './service-json.js'

/** The types of a schedule. */
export const SCHEDULE: ShapeOf<ScheduleJson> = {
  Cron: 'string',
  TimeZone: 'string',
  CatchUp: 'int64',
  Overlap: 'string',
}

/** The types of a request for devices. */
export const DEVICE_REQUEST: ShapeOf<DeviceRequest> = {
  Driver: 'string',
  Count: 'int64',
  DeviceIDs: 'string[]',
  Capabilities: 'string[][]',
  Options: 'map',
}

/** The types of the options of a task's host. */
export const TASK_HOST: ShapeOf<TaskHostJson> = {
  Devices: [{ PathOnHost: 'string', PathInContainer: 'string', CgroupPermissions: 'string' }],
  DeviceRequests: [DEVICE_REQUEST],
  DeviceCgroupRules: 'string[]',
  Privileged: 'boolean',
  ShmSize: 'int64',
  PidMode: 'string',
  IpcMode: 'string',
  CgroupParent: 'string',
  SecurityOpt: 'string[]',
  Compose: COMPOSE_OPTIONS,
}

const overlaps = enumNames<Overlap>('overlap', {
  skip: Overlap.OVERLAP_SKIP,
  wait: Overlap.OVERLAP_WAIT,
  replace: Overlap.OVERLAP_REPLACE,
})

const RESULTS: Readonly<Record<JobResult, string>> = {
  [JobResult.RUN_UNDER_WAY]: 'running',
  [JobResult.RUN_COMPLETE]: 'complete',
  [JobResult.RUN_FAILED]: 'failed',
  [JobResult.RUN_REPLACED]: 'replaced',
  [JobResult.RUN_SKIPPED]: 'skipped',
  [JobResult.RUN_MISSED]: 'missed',
}

/** Reads a schedule. */
export const scheduleFrom = (s: RequestJson<ScheduleJson> | null | undefined): Schedule | null =>
  s
    ? {
        cron: s.Cron ?? '',
        // The same as `scheduleJson` shows, so that an update that changes nothing is recognised.
        timeZone: s.TimeZone || 'UTC',
        catchUp: s.CatchUp ?? 0,
        overlap: overlaps.from(s.Overlap, Overlap.OVERLAP_SKIP),
      }
    : null

/** A schedule as the API shows it. */
export const scheduleJson = (s: Schedule): ScheduleJson => ({
  Cron: s.cron,
  TimeZone: s.timeZone,
  ...(s.catchUp ? { CatchUp: s.catchUp } : {}),
  Overlap: overlaps.to(s.overlap),
})

function deviceRequestFrom(r: RequestJson<DeviceRequest>): HostOptions['deviceRequests'][number] {
  checkDeviceRequests({ DeviceRequests: [r as DeviceRequest] })
  const [capabilities = [], ...alternatives] = r.Capabilities ?? []
  if (alternatives.length > 0)
    throw invalid('invalidDeviceRequest', 'a device request of a service can have only one list of Capabilities')
  return { driver: r.Driver ?? '', count: r.Count ?? 0, deviceIds: r.DeviceIDs ?? [], capabilities }
}

/** Reads the options of a task's host. */
export const hostFrom = (h: RequestJson<TaskHostJson> | null | undefined): HostOptions | null =>
  h
    ? {
        devices: (h.Devices ?? []).map((d) => ({
          pathOnHost: d.PathOnHost ?? '',
          pathInContainer: d.PathInContainer || (d.PathOnHost ?? ''),
          permissions: d.CgroupPermissions || 'rwm',
        })),
        deviceRequests: (h.DeviceRequests ?? []).map(deviceRequestFrom),
        deviceCgroupRules: h.DeviceCgroupRules ?? [],
        privileged: h.Privileged ?? false,
        shmBytes: h.ShmSize ?? 0,
        pidMode: h.PidMode ?? '',
        ipcMode: h.IpcMode ?? '',
        cgroupParent: h.CgroupParent ?? '',
        securityOptions: h.SecurityOpt ?? [],
        compose: h.Compose ? composeOptionsFrom(h.Compose as ComposeOptionsJson) : null,
      }
    : null

/** These options as the API shows them. */
export const hostJson = (h: HostOptions): TaskHostJson => ({
  ...(omitEmpty({
    Devices: h.devices.map((d) => ({
      PathOnHost: d.pathOnHost,
      PathInContainer: d.pathInContainer,
      CgroupPermissions: d.permissions,
    })),
    DeviceRequests: h.deviceRequests.map((r) =>
      omitEmpty({
        Driver: r.driver,
        Count: r.count,
        DeviceIDs: r.deviceIds,
        Capabilities: r.capabilities.length > 0 ? [r.capabilities] : [],
      }),
    ),
    DeviceCgroupRules: h.deviceCgroupRules,
    Privileged: h.privileged,
    ShmSize: h.shmBytes,
    PidMode: h.pidMode,
    IpcMode: h.ipcMode,
    CgroupParent: h.cgroupParent,
    SecurityOpt: h.securityOptions,
  }) as TaskHostJson),
  // It marks a project's service, also if it is empty.
  ...(h.compose && { Compose: composeOptionsJson(h.compose) }),
})

/** Fields of a job's status that docker does not have. */
export const runsJson = (s: JobStatus): Pick<JobStatusJson, 'NextExecution' | 'Runs'> => ({
  ...(s.next ? { NextExecution: timeJson(s.next) } : {}),
  ...(s.runs.length > 0
    ? {
        Runs: s.runs.map((r) => ({
          ...(r.iteration ? { Iteration: r.iteration } : {}),
          ...(r.due ? { Due: timeJson(r.due) } : {}),
          ...(r.started ? { StartedAt: timeJson(r.started) } : {}),
          ...(r.ended ? { EndedAt: timeJson(r.ended) } : {}),
          Result: RESULTS[r.result],
          ...(r.timedOut ? { TimedOut: true } : {}),
        })),
      }
    : {}),
})
