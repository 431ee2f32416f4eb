import { readFile } from 'node:fs/promises'
import { totalmem } from 'node:os'
import { join } from 'node:path'
import { type CgroupMount, cgroupMounts } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import type { EngineContext } from '../context.js'
import type { StatsSample, StatsScope } from '../contract.js'
import { parseBlkio, parseFlat, parseIoStat, parseProcStat, ticksToNs } from './parse.js'

/** A file's text; "" if the controller or the container does not exist (any more). */
const text = async (path: string): Promise<string> => {
  try {
    return await readFile(path, 'utf8')
  } catch (caught) {
    if (['ENOENT', 'ENODEV', 'EOPNOTSUPP'].includes((caught as NodeJS.ErrnoException).code ?? '')) return ''
    throw caught
  }
}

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
  const host = scope === 'all' ? parseProcStat(await text('/proc/stat')) : { systemNs: 0, onlineCpus: 0 }
  const { live } = container
  if (!live) return { readMs, systemCpuNs: host.systemNs, onlineCpus: host.onlineCpus, networks: [], ...ZERO_STATS }
  const [stats, networks] = await Promise.all([
    readCgroupStats(live.cgroup, scope),
    container.record.networkMode === 'host' ? [] : ctx.networks.stats(container.id),
  ])
  return { readMs, systemCpuNs: host.systemNs, onlineCpus: host.onlineCpus, networks, ...stats }
}

/**
 * The memory in use without the page cache that the kernel would free at once: total_inactive_file on cgroup v1,
 * inactive_file on v2.
 */
export function memoryUsed({ memoryUsageBytes, memoryStats }: StatsSample): number {
  const cache = memoryStats.total_inactive_file ?? memoryStats.inactive_file ?? 0
  return cache < memoryUsageBytes ? memoryUsageBytes - cache : memoryUsageBytes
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
  const read = async (controller: string, file: string): Promise<string> => {
    const mount = mounts.find((m) => m.controllers.includes(controller))
    return mount && (scope === 'all' || USAGE_FILES[1].has(file)) ? text(join(mount.path, cgroup, file)) : ''
  }
  const [usage, perCore, acct, cpuStat, memUsage, memMax, memLimit, memStat, pids, pidsMax, bytes, ops] =
    await Promise.all([
      read('cpuacct', 'cpuacct.usage'),
      read('cpuacct', 'cpuacct.usage_percpu'),
      read('cpuacct', 'cpuacct.stat'),
      read('cpu', 'cpu.stat'),
      read('memory', 'memory.usage_in_bytes'),
      read('memory', 'memory.max_usage_in_bytes'),
      read('memory', 'memory.limit_in_bytes'),
      read('memory', 'memory.stat'),
      read('pids', 'pids.current'),
      read('pids', 'pids.max'),
      read('blkio', 'blkio.throttle.io_service_bytes'),
      read('blkio', 'blkio.throttle.io_serviced'),
    ])
  const split = parseFlat(acct)
  const cpu = parseFlat(cpuStat)
  return {
    cpuTotalNs: Number(usage),
    cpuUserNs: ticksToNs(split.user ?? 0),
    cpuKernelNs: ticksToNs(split.system ?? 0),
    cpuPerCoreNs: perCore.trim().split(/\s+/).filter(Boolean).map(Number),
    throttling: {
      periods: cpu.nr_periods ?? 0,
      throttledPeriods: cpu.nr_throttled ?? 0,
      throttledNs: cpu.throttled_time ?? 0,
    },
    memoryUsageBytes: Number(memUsage),
    memoryMaxUsageBytes: Number(memMax),
    memoryLimitBytes: limit(memLimit) || totalmem(),
    memoryStats: parseFlat(memStat),
    pidsCurrent: Number(pids),
    pidsLimit: limit(pidsMax),
    blkio: parseBlkio(bytes, ops),
  }
}

async function version2(dir: string, scope: StatsScope): Promise<CgroupStats> {
  const [cpuStat, current, peak, max, memStat, pids, pidsMax, io] = await Promise.all(
    [
      'cpu.stat',
      'memory.current',
      'memory.peak',
      'memory.max',
      'memory.stat',
      'pids.current',
      'pids.max',
      'io.stat',
    ].map(async (file) => (scope === 'all' || USAGE_FILES[2].has(file) ? text(join(dir, file)) : '')),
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
