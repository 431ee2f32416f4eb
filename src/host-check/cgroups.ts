import { join } from 'node:path'
import { createHostReader, type HostReader } from './host-reader.js'

/** What the control groups of this host can limit. */
export interface CgroupSupport {
  readonly version: 1 | 2
  readonly memory: boolean
  readonly swap: boolean
  /** Only v1 has it. */
  readonly swappiness: boolean
  /** Only v1 has it. */
  readonly oomKillDisable: boolean
  readonly cpuQuota: boolean
  readonly cpuShares: boolean
  readonly cpuset: boolean
  readonly pids: boolean
  readonly ioWeight: boolean
  readonly ioReadBps: boolean
  readonly ioWriteBps: boolean
  readonly ioReadIops: boolean
  readonly ioWriteIops: boolean
}

/** Finds out what this host's control groups can limit. Nothing is cached. */
export function cgroupSupport(reader: HostReader = createHostReader()): CgroupSupport {
  const controllers = reader.text('/sys/fs/cgroup/cgroup.controllers')
  // On a host with both versions, v2 is mounted elsewhere and has no controllers.
  return controllers === null ? support1(reader) : support2(reader, controllers)
}

function support2(reader: HostReader, controllers: string): CgroupSupport {
  const has = (name: string): boolean => controllers.split(/\s+/).includes(name)
  const io = has('io')
  return {
    version: 2,
    memory: has('memory'),
    swap: has('memory') && hasFile(reader, 'memory.max', ['memory.swap.max']),
    swappiness: false,
    oomKillDisable: false,
    cpuQuota: has('cpu'),
    cpuShares: has('cpu'),
    cpuset: has('cpuset'),
    pids: has('pids'),
    // Not every kernel has the schedulers that use weights.
    ioWeight: io && hasFile(reader, 'io.max', ['io.weight', 'io.bfq.weight']),
    ioReadBps: io,
    ioWriteBps: io,
    ioReadIops: io,
    ioWriteIops: io,
  }
}

/**
 * Whether control groups have one of these files. Every group but the root has it; if the process is in the root there
 * is no other to look at, and kernels have it by default.
 */
function hasFile(reader: HostReader, always: string, wanted: readonly string[]): boolean {
  const own = /^0::(.+)$/m.exec(reader.text('/proc/self/cgroup') ?? '')?.[1] ?? '/'
  const has = (file: string): boolean => reader.text(join('/sys/fs/cgroup', own, file)) !== null
  return own === '/' || !has(always) || wanted.some(has)
}

function support1(reader: HostReader): CgroupSupport {
  const mounts = new Map<string, string>()
  for (const line of (reader.text('/proc/self/mountinfo') ?? '').split('\n')) {
    const [left = '', right = ''] = line.split(' - ')
    const [type, , options = ''] = right.split(' ')
    if (type === 'cgroup') for (const o of options.split(',')) mounts.set(o, left.split(' ')[4]!)
  }
  const has = (controller: string, file: string): boolean =>
    mounts.has(controller) && reader.list(mounts.get(controller)!).includes(file)
  return {
    version: 1,
    memory: mounts.has('memory'),
    swap: has('memory', 'memory.memsw.limit_in_bytes'),
    swappiness: has('memory', 'memory.swappiness'),
    oomKillDisable: has('memory', 'memory.oom_control'),
    cpuQuota: has('cpu', 'cpu.cfs_quota_us'),
    cpuShares: has('cpu', 'cpu.shares'),
    cpuset: mounts.has('cpuset'),
    pids: mounts.has('pids'),
    ioWeight: has('blkio', 'blkio.weight') || has('blkio', 'blkio.bfq.weight'),
    ioReadBps: has('blkio', 'blkio.throttle.read_bps_device'),
    ioWriteBps: has('blkio', 'blkio.throttle.write_bps_device'),
    ioReadIops: has('blkio', 'blkio.throttle.read_iops_device'),
    ioWriteIops: has('blkio', 'blkio.throttle.write_iops_device'),
  }
}

/** Lists unsupported limits with dockerd's messages, which people search for. */
export function missingLimits(s: CgroupSupport): string[] {
  const wanted: readonly (readonly [boolean, string])[] = [
    [s.memory, 'memory limit'],
    [s.swap, 'swap limit'],
    // The user can do nothing about these, as v2 never has them.
    [s.version === 2 || s.oomKillDisable, 'oom kill disable'],
    [s.cpuQuota, 'cpu cfs quota'],
    [s.cpuQuota, 'cpu cfs period'],
    [s.cpuShares, 'cpu shares'],
    [s.cpuset, 'cpuset'],
    [s.pids, 'pids limit'],
    [s.version === 1 || s.ioWeight, 'io.weight'],
    [s.version === 1 || s.ioWeight, 'io.weight (per device)'],
    [s.ioReadBps, s.version === 2 ? 'io.max (rbps)' : 'blkio throttle.read_bps_device'],
    [s.ioWriteBps, s.version === 2 ? 'io.max (wbps)' : 'blkio throttle.write_bps_device'],
    [s.ioReadIops, s.version === 2 ? 'io.max (riops)' : 'blkio throttle.read_iops_device'],
    [s.ioWriteIops, s.version === 2 ? 'io.max (wiops)' : 'blkio throttle.write_iops_device'],
  ]
  return wanted.flatMap(([isSupported, what]) => (isSupported ? [] : [`WARNING: No ${what} support`]))
}
