import type { ServiceSpecJson, UpdateConfigJson } from '../../common/api/service-spec.js'

const UPDATE: UpdateConfigJson = {
  Parallelism: 1,
  FailureAction: 'pause',
  Monitor: 5e9,
  MaxFailureRatio: 0,
  Order: 'stop-first',
}

/**
 * A service's specification with the values that the orchestrator uses if nothing is given (`insertDefaults` of GET
 * /services/{id}). Tasks have ten seconds to stop, and are always restarted after five. Updates replace one task at a
 * time, and pause at a failure. Jobs are not updated. Durations are in nanoseconds.
 */
export function withServiceDefaults(spec: ServiceSpecJson): ServiceSpecJson {
  const { TaskTemplate: task, Mode: mode } = spec
  const isJob = Boolean(mode?.ReplicatedJob || mode?.GlobalJob)
  return {
    ...spec,
    TaskTemplate: {
      ...task,
      ...(task?.ContainerSpec
        ? { ContainerSpec: { StopGracePeriod: 10e9, DNSConfig: {}, ...task.ContainerSpec } }
        : {}),
      Resources: task?.Resources ?? {},
      RestartPolicy: { Condition: isJob ? 'on-failure' : 'any', Delay: 5e9, MaxAttempts: 0, ...task?.RestartPolicy },
      Placement: task?.Placement ?? {},
    },
    ...(isJob
      ? {}
      : {
          UpdateConfig: { ...UPDATE, ...spec.UpdateConfig },
          RollbackConfig: { ...UPDATE, ...spec.RollbackConfig },
        }),
  }
}
