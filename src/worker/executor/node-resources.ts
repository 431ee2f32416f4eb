import { readFileSync } from 'node:fs'
import { cpus, totalmem } from 'node:os'
import { dirname, join } from 'node:path'
import { cgroupBelow, cgroupMounts } from '../../runtime/index.js'

/** What all containers of a node can use together. */
export interface NodeResources {
  readonly nanoCpus: number
  readonly memoryBytes: number
}

/** The CPUs and memory of the machine. */
export const machineResources = (): NodeResources => ({ nanoCpus: cpus().length * 1e9, memoryBytes: totalmem() })

/**
 * The machine's resources, or less if the containers' cgroup parent or a group above it has limits. `mounts` are the
 * cgroup hierarchies, of either version.
 */
export async function nodeResources(
  cgroupParent: string,
  mounts?: readonly { path: string }[],
): Promise<NodeResources> {
  let { nanoCpus, memoryBytes } = machineResources()
  for (const { path } of mounts ?? (await cgroupMounts()))
    for (let group = cgroupBelow(cgroupParent, 'container'); group !== '/';) {
      group = dirname(group)
      const read = (file: string): number[] => numbersIn(join(path, group, file))
      // Without a limit, version 2 has "max", and version 1 has -1 or a huge number.
      const [quota = 0, period = 0] = [...read('cpu.max'), ...read('cpu.cfs_quota_us'), ...read('cpu.cfs_period_us')]
      const [limit = 0] = [...read('memory.max'), ...read('memory.limit_in_bytes')]
      if (quota > 0 && period > 0) nanoCpus = Math.min(nanoCpus, Math.round((quota / period) * 1e9))
      if (limit > 0) memoryBytes = Math.min(memoryBytes, limit)
    }
  return { nanoCpus, memoryBytes }
}

/** How many processes and threads the node can have, by the limits of the kernel and of the cgroups above its containers. */
export async function nodePids(cgroupParent: string): Promise<number> {
  const files = ['/proc/sys/kernel/pid_max', '/proc/sys/kernel/threads-max']
  for (const { path } of await cgroupMounts())
    for (let group = cgroupBelow(cgroupParent, 'container'); group !== '/';) {
      group = dirname(group)
      files.push(join(path, group, 'pids.max'))
    }
  return Math.min(...files.flatMap(numbersIn).filter((limit) => limit > 0))
}

/** The cgroup whose limit is the node's memory, as in a container or a lab. Null if the node has all of the machine's. */
export async function nodeMemoryCgroup(cgroupParent: string, memoryBytes: number): Promise<string | null> {
  for (const { path } of await cgroupMounts())
    for (let group = cgroupBelow(cgroupParent, 'container'); group !== '/';) {
      group = dirname(group)
      const limits = ['memory.max', 'memory.limit_in_bytes'].flatMap((file) => numbersIn(join(path, group, file)))
      if (limits.includes(memoryBytes)) return group
    }
  return null
}

function numbersIn(file: string): number[] {
  try {
    return readFileSync(file, 'utf8').trim().split(' ').map(Number)
  } catch {
    return [] // this hierarchy lacks the group or the controller
  }
}
