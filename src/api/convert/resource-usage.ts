import { cpus, freemem, totalmem } from 'node:os'
import type { WithOtherFields } from '../../common/api/filtered-json.js'
import type { TaskJson } from '../../common/api/task.js'
import { type ContainerView, memoryUsed, readCgroupStats, type StatsSample } from '../../engine/index.js'

const round = (n: number): number => Math.round(n * 100) / 100

/** What a task has used between two samples of its container. As in docker stats, 100 percent is one CPU. */
export function taskUsage(
  c: ContainerView,
  now: StatsSample,
  before: StatsSample,
  hostMemoryBytes: number,
): WithOtherFields<Pick<TaskJson, 'ServiceID'>> {
  const labels = c.config.Labels ?? {}
  const system = now.systemCpuNs - before.systemCpuNs
  const used = now.cpuTotalNs - before.cpuTotalNs
  const sum = (of: readonly number[]): number => of.reduce((a, b) => a + b, 0)
  const io = (op: string): number => sum(now.blkio.filter((b) => b.op.toLowerCase() === op).map((b) => b.bytes))
  return {
    TaskID: labels['com.docker.swarm.task.id'],
    ServiceID: labels['com.docker.swarm.service.id']!,
    Name: c.name,
    CPUPercent: system > 0 && used > 0 ? round((used / system) * now.onlineCpus * 100) : 0,
    MemoryUsage: memoryUsed(now),
    MemoryLimit: Math.min(now.memoryLimitBytes, hostMemoryBytes),
    NetworkReceived: sum(now.networks.map((n) => n.rxBytes)),
    NetworkSent: sum(now.networks.map((n) => n.txBytes)),
    BlockRead: io('read'),
    BlockWritten: io('write'),
    PIDs: now.pidsCurrent,
  }
}

/** Busy and total time of this host's CPUs, in ms. */
export function cpuTimes(): { readonly busyMs: number; readonly allMs: number } {
  let [busyMs, allMs] = [0, 0]
  for (const { times } of cpus()) {
    const all = times.user + times.nice + times.sys + times.irq + times.idle
    allMs += all
    busyMs += all - times.idle
  }
  return { busyMs, allMs }
}

/** The host's CPUs and their usage. 100 percent is all its CPUs. */
export function hostCpuUsage(before: ReturnType<typeof cpuTimes>, now: ReturnType<typeof cpuTimes>): object {
  const all = now.allMs - before.allMs
  return {
    CPUs: cpus().length,
    CPUPercent: all > 0 ? round(((now.busyMs - before.busyMs) / all) * 100) : 0,
  }
}

/** The host's memory and its usage: those of the cgroup that limits it, or else the machine's. */
export async function hostMemoryUsage(cgroup?: string | null): Promise<{ MemoryUsage: number; MemoryTotal: number }> {
  if (!cgroup) return { MemoryUsage: totalmem() - freemem(), MemoryTotal: totalmem() }
  const stats = await readCgroupStats(cgroup)
  return { MemoryUsage: memoryUsed(stats), MemoryTotal: stats.memoryLimitBytes }
}
