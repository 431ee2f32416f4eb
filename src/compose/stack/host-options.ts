import type { Service } from '../model.js'
import type { Port } from '../service-fields.js'
import type { Json, ServiceSpec } from './types.js'

/**
 * The `HostConfig` of a service's containers, which Swarm's own API does not have. Undefined if the file sets none of
 * it, so that the specification is the one that `docker stack deploy` sends.
 */
export function hostConfig(s: Service): Json | undefined {
  const given = Object.entries({
    Devices: s.devices?.map((d) => ({
      PathOnHost: d.source,
      PathInContainer: d.target || d.source,
      CgroupPermissions: d.permissions || 'rwm',
    })),
    DeviceRequests: deviceRequests(s)
      .filter(isShared)
      .map((r) => ({
        ...(r.driver ? { Driver: r.driver } : {}),
        ...(r.device_ids ? { DeviceIDs: r.device_ids } : { Count: r.count }),
        ...(r.capabilities?.length ? { Capabilities: [r.capabilities] } : {}),
      })),
    DeviceCgroupRules: s.device_cgroup_rules,
    Privileged: s.privileged,
    ShmSize: s.shm_size,
    PidMode: s.pid,
    IpcMode: s.ipc,
    CgroupParent: s.cgroup_parent,
    SecurityOpt: s.security_opt,
    // Also if they are empty: the managers know a project's services by them.
    Compose: s.composeOptions,
  }).filter(([, value]) => (Array.isArray(value) ? value.length > 0 : value))
  return given.length > 0 ? Object.fromEntries(given) : undefined
}

type DeviceRequest = NonNullable<Service['gpus']>[number]

const deviceRequests = (s: Service): DeviceRequest[] => [
  ...(s.gpus ?? []).map((r) => ({ ...r, capabilities: [...new Set(['gpu', ...(r.capabilities ?? [])])] })),
  ...(s.deploy?.resources?.reservations?.devices ?? []),
]

/** A request for all devices, or for named ones, reserves nothing: the tasks on a node share them. */
const isShared = (r: DeviceRequest): boolean => r.device_ids !== undefined || (r.count ?? 0) < 0

/** The number of GPUs that each task reserves. */
export const gpuCount = (s: Service): number =>
  deviceRequests(s).reduce((n, r) => n + (isShared(r) ? 0 : (r.count ?? 0)), 0)

/** The single address that a port is published on; undefined if it is published on all. */
export const hostAddress = ({ host_ip: ip }: Port): string | undefined =>
  !ip || ip === '0.0.0.0' || ip === '::' ? undefined : ip

/**
 * The body of an update to exactly `spec`. An update keeps a `HostConfig` or a port's `HostIP` that it does not mention,
 * so those that `old` has and `spec` lacks are sent as empty values.
 */
export function replacing(old: ServiceSpec, spec: ServiceSpec): ServiceSpec {
  const container = spec.TaskTemplate.ContainerSpec
  const endpoint = spec.EndpointSpec
  return {
    ...spec,
    TaskTemplate: {
      ...spec.TaskTemplate,
      ContainerSpec: old.TaskTemplate.ContainerSpec.HostConfig
        ? { ...container, HostConfig: container.HostConfig ?? {} }
        : container,
    },
    ...(endpoint?.Ports && old.EndpointSpec?.Ports?.some((p) => p.HostIP)
      ? { EndpointSpec: { ...endpoint, Ports: endpoint.Ports.map((p) => ({ ...p, HostIP: p.HostIP ?? '' })) } }
      : {}),
  }
}
