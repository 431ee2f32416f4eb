import type { ComposeOptionsJson, LifecycleHookJson } from '../../common/api/compose-options.js'
import type { Service } from '../model.js'
import type { Project } from '../project.js'
import { hasReplicas, mapServices } from './map-services.js'
import { swarmServiceName } from './names.js'

/** Collects the keys that Swarm's services do not have, which the nodes apply from `HostConfig.Compose`. */
export const withComposeOptions = (p: Project): Project =>
  mapServices(p, (s) => {
    // A stack would reserve this soft limit on the node.
    const { mem_reservation: _, ...rest } = s
    return { ...rest, composeOptions: composeOptions(p, s) }
  })

function composeOptions(p: Project, s: Service): ComposeOptionsJson {
  const links = [
    ...(s.links ?? []).map((link) => link.replace(/^[^:]+/, (service) => swarmServiceName(p, service))),
    ...(s.external_links ?? []),
  ]
  const options: ComposeOptionsJson = {
    PreStart: s.pre_start?.map((hook) => hookJson({ ...hook, image: hook.image === s.image ? undefined : hook.image })),
    PostStart: s.post_start?.map(hookJson),
    PreStop: s.pre_stop?.map(hookJson),
    // Replicas may use the service's name to find each other.
    ResolvesToSelf: !hasReplicas(s),
    // A link without an alias adds no name.
    Links: links.filter((link) => link.includes(':')),
    ExposedPorts: s.expose?.map((port) => (port.includes('/') ? port : `${port}/tcp`)),
    Domainname: s.domainname,
    Annotations: s.annotations,
    CgroupnsMode: s.cgroup,
    UsernsMode: s.userns_mode,
    UTSMode: s.uts,
    Runtime: s.runtime,
    CpuShares: s.cpu_shares,
    CpuPeriod: s.cpu_period,
    CpuQuota: s.cpu_quota,
    CpusetCpus: s.cpuset,
    BlkioWeight: s.blkio_config?.weight,
    OomKillDisable: s.oom_kill_disable,
    MemoryReservation: s.mem_reservation,
  }
  return Object.fromEntries(
    Object.entries(options).filter(([, value]) => (Array.isArray(value) ? value.length : value)),
  )
}

const hookJson = (hook: NonNullable<Service['pre_start']>[number]): LifecycleHookJson => ({
  Command: [...(hook.command ?? [])],
  Image: hook.image,
  User: hook.user,
  Privileged: hook.privileged,
  WorkingDir: hook.working_dir,
  Env: Object.entries(hook.environment ?? {}).map(([key, value]) => (value === null ? key : `${key}=${value}`)),
})
