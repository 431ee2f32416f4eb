import { totalmem } from 'node:os'
import { join } from 'node:path'
import { readKernelFiles } from '../../common/index.js'
import { type CgroupMount, cgroupMounts } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import type { EngineContext } from '../context.js'
import type { StatsSample, StatsScope } from '../contract.js'
import { parseBlkio, parseFlat, parseIoStat, parseProcStat, ticksToNs } from './parse.js'

/** "max" and the huge numbers of cgroup v1 mean that there is no limit, which is 0 here. */
const limit = (value: string): number => {
  const n = Number(value.trim())
  return Number.isFinite(n) && n < 2 ** 60 ? n : 0
}

/** The files of both cgroup versions that the scope `usage` needs. */
const USAGE_FILES = {
  1: new Set(['cpuacct.usage', 'memory.usage_in_bytes', 'memory.stat']),
  2: new Set(['cpu.stat', 'memory.current', 'memory.stat']),
} as const

type CgroupStats = Omit<StatsSample, 'readMs' | 'systemCpuNs' | 'onlineCpus' | 'networks'>

/** Reads a container's counters once. If it does not run, all of them are zero, as with docker. */
export async function readStats(ctx: EngineContext, container: Container, scope: StatsScope): Promise<StatsSample> {
  const readMs = ctx.clock.now()
  const { live } = container
  const [host, stats, networks] = await Promise.all([
    scope === 'all' ? readHostCpu() : { systemNs: 0, onlineCpus: 0 },
    live ? readCgroupStats(live.cgroup, scope) : ZERO_STATS,
    live && container.record.networkMode !== 'host' ? ctx.networks.stats(container.id) : [],
  ])
  return { readMs, systemCpuNs: host.systemNs, onlineCpus: host.onlineCpus, networks, ...stats }
}

async function readHostCpu(): Promise<ReturnType<typeof parseProcStat>> {
  const [text] = await readKernelFiles(['/proc/stat'])
  return parseProcStat(text!)
}

/**
 * The memory in use without the page cache that the kernel would free at once: total_inactive_file on cgroup v1,
 * inactive_file on v2.
 */
export function memoryUsed({
  memoryUsageBytes,
  memoryStats,
}: Pick<StatsSample, 'memoryUsageBytes' | 'memoryStats'>): number {
  const cache = memoryStats.total_inactive_file ?? memoryStats.inactive_file ?? 0
  return cache < memoryUsageBytes ? memoryUsageBytes - cache : memoryUsageBytes
}

/** The memory that the kernel cannot free without swap, from the memory.stat of either cgroup version. */
export function memoryUnreclaimable(stats: StatsSample['memoryStats']): number {
  const keys = 'total_rss' in stats ? ['total_rss', 'total_shmem'] : ['anon', 'shmem', 'kernel_stack', 'pagetables']
  return keys.reduce((sum, key) => sum + (stats[key] ?? 0), 0)
}

const ZERO_STATS: CgroupStats = {
  cpuTotalNs: 0,
  cpuUserNs: 0,
  cpuKernelNs: 0,
  cpuPerCoreNs: [],
  throttling: { periods: 0, throttledPeriods: 0, throttledNs: 0 },
  memoryUsageBytes: 0,
  memoryMaxUsageBytes: 0,
  memoryLimitBytes: 0,
  memoryStats: {},
  pidsCurrent: 0,
  pidsLimit: 0,
  blkio: [],
}

export async function readCgroupStats(cgroup: string, scope: StatsScope = 'all'): Promise<CgroupStats> {
  const mounts = await cgroupMounts()
  const v1 = mounts.filter((m) => m.version === 1)
  if (v1.some((m) => m.controllers.includes('memory') || m.controllers.includes('cpuacct')))
    return version1(v1, cgroup, scope)
  const unified = mounts.find((m) => m.version === 2)
  return unified ? version2(join(unified.path, cgroup), scope) : ZERO_STATS
}

async function version1(mounts: readonly CgroupMount[], cgroup: string, scope: StatsScope): Promise<CgroupStats> {
  const path = (controller: string, file: string): string => {
    const mount = mounts.find((m) => m.controllers.includes(controller))
    return mount && (scope === 'all' || USAGE_FILES[1].has(file)) ? `${mount.path}/${cgroup}/${file}` : ''
  }
  const [usage, perCore, acct, cpuStat, memUsage, memMax, memLimit, memStat, pids, pidsMax, bytes, ops] =
    await readKernelFiles([
      path('cpuacct', 'cpuacct.usage'),
      path('cpuacct', 'cpuacct.usage_percpu'),
      path('cpuacct', 'cpuacct.stat'),
      path('cpu', 'cpu.stat'),
      path('memory', 'memory.usage_in_bytes'),
      path('memory', 'memory.max_usage_in_bytes'),
      path('memory', 'memory.limit_in_bytes'),
      path('memory', 'memory.stat'),
      path('pids', 'pids.current'),
      path('pids', 'pids.max'),
      path('blkio', 'blkio.throttle.io_service_bytes'),
      path('blkio', 'blkio.throttle.io_serviced'),
    ])
  const split = parseFlat(acct!)
  const cpu = parseFlat(cpuStat!)
  return {
    cpuTotalNs: Number(usage),
    cpuUserNs: ticksToNs(split.user ?? 0),
    cpuKernelNs: ticksToNs(split.system ?? 0),
    cpuPerCoreNs: perCore!.trim().split(/\s+/).filter(Boolean).map(Number),
    throttling: {
      periods: cpu.nr_periods ?? 0,
      throttledPeriods: cpu.nr_throttled ?? 0,
      throttledNs: cpu.throttled_time ?? 0,
    },
    memoryUsageBytes: Number(memUsage),
    memoryMaxUsageBytes: Number(memMax),
    memoryLimitBytes: limit(memLimit!) || totalmem(),
    memoryStats: parseFlat(memStat!),
    pidsCurrent: Number(pids),
    pidsLimit: limit(pidsMax!),
    blkio: parseBlkio(bytes!, ops!),
  }
}

async function version2(dir: string, scope: StatsScope): Promise<CgroupStats> {
  const [cpuStat, current, peak, max, memStat, pids, pidsMax, io] = await readKernelFiles(
    [
      'cpu.stat',
      'memory.current',
      'memory.peak',
      'memory.max',
      'memory.stat',
      'pids.current',
      'pids.max',
      'io.stat',
    ].map((file) => (scope === 'all' || USAGE_FILES[2].has(file) ? `${dir}/${file}` : '')),
  )
  const cpu = parseFlat(cpuStat!)
  return {
    cpuTotalNs: (cpu.usage_usec ?? 0) * 1000,
    cpuUserNs: (cpu.user_usec ?? 0) * 1000,
    cpuKernelNs: (cpu.system_usec ?? 0) * 1000,
    cpuPerCoreNs: [],
    throttling: {
      periods: cpu.nr_periods ?? 0,
      throttledPeriods: cpu.nr_throttled ?? 0,
      throttledNs: (cpu.throttled_usec ?? 0) * 1000,
    },
    memoryUsageBytes: Number(current),
    memoryMaxUsageBytes: Number(peak),
    memoryLimitBytes: limit(max!) || totalmem(),
    memoryStats: parseFlat(memStat!),
    pidsCurrent: Number(pids),
    pidsLimit: limit(pidsMax!),
    blkio: parseIoStat(io!),
  }
}
