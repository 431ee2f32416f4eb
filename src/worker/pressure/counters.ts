// Reads the kernel's counters of a container and of the node, in cgroup v1 and v2.
import { readKernelFiles } from '../../common/index.js'
import { memoryUnreclaimable, parseFlat } from '../../engine/index.js'
import { type CgroupMount, controllerMount } from '../../runtime/index.js'

/** In cgroup v1, a peak of this share of the limit counts as having reached it. */
const LIMIT_REACHED_SHARE = 0.95

export interface ContainerCounters {
  /** The memory that the kernel cannot reclaim without swap. The page cache is not part of it. */
  readonly memoryBytes: number
  /** 0 without a limit, as is `pidsLimit`. */
  readonly memoryLimitBytes: number
  /** False if its own limit cannot be the cause of its OOM kills. */
  readonly hasReachedLimit: boolean
  readonly oomKills: number
  readonly memoryStallMs: number
  readonly pids: number
  readonly pidsLimit: number
  readonly failedForks: number
  readonly cpuMs: number
  readonly ioBytes: number
}

/** The stall times are those of all containers, or of the host where cgroups have none. They are 0 in a kernel without PSI. */
export interface NodeCounters {
  readonly availableBytes: number
  readonly memoryStallMs: number
  readonly cpuStallMs: number
  readonly ioStallMs: number
}

/** Null if the cgroup no longer exists. */
export async function readContainerCounters(
  mounts: readonly CgroupMount[],
  group: string,
): Promise<ContainerCounters | null> {
  const path = (controller: string, v2: string, v1 = v2): string => {
    const mount = controllerMount(mounts, controller)
    const file = mount?.version === 1 ? v1 : v2
    return mount && file ? `${mount.path}/${group}/${file}` : ''
  }
  const [limit, peak, events, stalls, pids, pidsLimit, forks, cpu, io, stat] = await readKernelFiles([
    path('memory', 'memory.max', 'memory.limit_in_bytes'),
    path('memory', '', 'memory.max_usage_in_bytes'),
    path('memory', 'memory.events', 'memory.oom_control'),
    pressureFile(mounts, group, 'memory'),
    path('pids', 'pids.current'),
    path('pids', 'pids.max'),
    path('pids', 'pids.events'),
    path('cpuacct', 'cpu.stat', 'cpuacct.usage'),
    path('io', 'io.stat', 'blkio.throttle.io_service_bytes'),
    // It is read last, to show that the cgroup has existed until then.
    path('memory', 'memory.stat'),
  ])
  if (!stat) return null
  const isV1 = controllerMount(mounts, 'memory')?.version === 1
  return {
    memoryBytes: memoryUnreclaimable(parseFlat(stat)),
    memoryLimitBytes: limitOf(limit),
    hasReachedLimit: isV1 ? Number(peak) >= LIMIT_REACHED_SHARE * Number(limit) : sumOf(events, /^oom (\d+)/gm) > 0,
    oomKills: sumOf(events, /^oom_kill (\d+)/gm),
    memoryStallMs: stallMs(stalls, 'some'),
    pids: Number(pids),
    pidsLimit: limitOf(pidsLimit),
    failedForks: sumOf(forks, /^max (\d+)/gm),
    cpuMs: sumOf(cpu, /^usage_usec (\d+)/gm) / 1e3 + sumOf(cpu, /^(\d+)$/gm) / 1e6,
    ioBytes: sumOf(io, /(?:^Total | [rw]bytes=)(\d+)/gm),
  }
}

/** `group` is the cgroup of all containers. */
export async function readNodeCounters(mounts: readonly CgroupMount[], group: string): Promise<NodeCounters> {
  const [meminfo, memory, cpu, io] = await readKernelFiles([
    '/proc/meminfo',
    ...['memory', 'cpu', 'io'].map((resource) => pressureFile(mounts, group, resource) || `/proc/pressure/${resource}`),
  ])
  return {
    availableBytes: sumOf(meminfo, /^MemAvailable: +(\d+)/gm) * 1024,
    memoryStallMs: stallMs(memory, 'some'),
    cpuStallMs: stallMs(cpu, 'some'),
    ioStallMs: stallMs(io, 'full'),
  }
}

function pressureFile(mounts: readonly CgroupMount[], group: string, resource: string): string {
  const unified = mounts.find(({ version }) => version === 2)
  return unified ? `${unified.path}/${group}/${resource}.pressure` : ''
}

/** Adds up the first group of each match. */
const sumOf = (text: string | undefined, pattern: RegExp): number =>
  [...(text ?? '').matchAll(pattern)].reduce((sum, match) => sum + Number(match[1]), 0)

/** The time for which some processes, or all that were not idle, have waited. */
const stallMs = (text: string | undefined, line: 'some' | 'full'): number =>
  sumOf(text, line === 'some' ? /^some .*total=(\d+)/gm : /^full .*total=(\d+)/gm) / 1000

/** "max" and the huge numbers of cgroup v1 mean no limit. */
const limitOf = (text: string | undefined): number => (Number(text) < 2 ** 60 ? Number(text) : 0)
