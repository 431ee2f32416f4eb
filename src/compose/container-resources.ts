import type { Int64 } from '../common/int64.js'
import type { Service } from './model.js'

const throttled = (all: readonly { path?: string; rate?: Int64 }[] | undefined): object[] | undefined =>
  all?.map((d) => ({ Path: d.path, Rate: d.rate }))

/** The limits and devices of a container, as HostConfig has them. */
export function resources(s: Service): object {
  const { limits, reservations } = s.deploy?.resources ?? {}
  const requests = [
    ...(s.gpus ?? []).map((g) => ({ ...g, capabilities: [...new Set([...(g.capabilities ?? []), 'gpu'])] })),
    ...(reservations?.devices ?? []),
  ]
  return {
    CgroupParent: s.cgroup_parent ?? '',
    Memory: limits?.memory || s.mem_limit || 0,
    MemorySwap: s.memswap_limit ?? 0,
    MemorySwappiness: s.mem_swappiness || undefined,
    MemoryReservation: reservations?.memory || s.mem_reservation || 0,
    OomKillDisable: s.oom_kill_disable ?? false,
    CpuPeriod: s.cpu_period ?? 0,
    CpuQuota: s.cpu_quota ?? 0,
    CpuRealtimePeriod: s.cpu_rt_period ?? 0,
    CpuRealtimeRuntime: s.cpu_rt_runtime ?? 0,
    CpuShares: s.cpu_shares ?? 0,
    NanoCpus: Math.round((limits?.cpus || s.cpus || 0) * 1e9),
    CpusetCpus: s.cpuset ?? '',
    PidsLimit: limits?.pids || s.pids_limit || undefined,
    DeviceCgroupRules: s.device_cgroup_rules,
    BlkioWeight: s.blkio_config?.weight ?? 0,
    BlkioWeightDevice: s.blkio_config?.weight_device?.map((d) => ({ Path: d.path, Weight: d.weight })),
    BlkioDeviceReadBps: throttled(s.blkio_config?.device_read_bps),
    BlkioDeviceReadIOps: throttled(s.blkio_config?.device_read_iops),
    BlkioDeviceWriteBps: throttled(s.blkio_config?.device_write_bps),
    BlkioDeviceWriteIOps: throttled(s.blkio_config?.device_write_iops),
    Devices: s.devices?.map((d) => ({
      PathOnHost: d.source,
      PathInContainer: d.target,
      CgroupPermissions: d.permissions ?? 'rwm',
    })),
    DeviceRequests:
      requests.length > 0
        ? requests.map((d) => ({
            Driver: d.driver ?? '',
            Count: d.count ?? 0,
            DeviceIDs: d.device_ids,
            Capabilities: [d.capabilities ?? ['gpu']],
            Options: d.options,
          }))
        : undefined,
    Ulimits: Object.entries(s.ulimits ?? {}).map(([Name, u]) => ({
      Name,
      Soft: u.soft || u.hard,
      Hard: u.hard || u.soft,
    })),
  }
}
