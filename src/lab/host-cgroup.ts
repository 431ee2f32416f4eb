// The CPU and memory limits of a host, and its freezer, in cgroup v1 and v2.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Clock } from '../common/clock.js'
import { unimplemented } from '../common/errors.js'
import { cgroupRoots, trackingHierarchy } from './kernel.js'
import type { HostSpec, LabHost } from './plan.js'
import { until } from './wait.js'

const CPU_PERIOD_US = 100_000

interface Hierarchy {
  readonly root: string
  readonly isV2: boolean
}

function hierarchyOf(controller: 'cpu' | 'memory' | 'freezer'): Hierarchy {
  const roots = cgroupRoots()
  const v1 = roots.find((root) => root.split('/').at(-1)!.split(',').includes(controller))
  if (v1) return { root: v1, isV2: false }
  const v2 = roots.find((root) => existsSync(join(root, 'cgroup.controllers')))
  // In v2 every group has a freezer.
  if (v2 && (controller === 'freezer' || read(v2, 'cgroup.controllers').split(/\s/).includes(controller)))
    return { root: v2, isV2: true }
  throw unimplemented('noController', `this kernel has no ${controller} cgroup controller: enable it, or do without`)
}

const read = (dir: string, file: string): string => readFileSync(join(dir, file), 'utf8')

/** @throws unimplemented if the kernel cannot apply the host's limits */
export function checkControllers(host: HostSpec): void {
  if (host.cpus) hierarchyOf('cpu')
  if (host.memoryBytes) hierarchyOf('memory')
}

/** Creates a group in these hierarchies, and returns its cgroup.procs files. */
export const createCgroup = (cgroup: string, roots: readonly string[] = []): string[] =>
  [...new Set([trackingHierarchy(), ...roots])].map((root) => {
    mkdirSync(join(root, cgroup), { recursive: true })
    return join(root, cgroup, 'cgroup.procs')
  })

/** Sets the limits of a host, which cover its daemon and its containers. Returns the hierarchies that have them. */
export function applyLimits(host: LabHost): string[] {
  const roots: string[] = []
  const limit = (controller: 'cpu' | 'memory', files: (isV2: boolean) => Record<string, string | number>): void => {
    const { root, isV2 } = hierarchyOf(controller)
    const dir = join(root, host.cgroup)
    mkdirSync(dir, { recursive: true })
    if (isV2)
      for (const above of [root, dirname(dirname(dir)), dirname(dir)])
        writeFileSync(join(above, 'cgroup.subtree_control'), `+${controller}`)
    for (const [file, value] of Object.entries(files(isV2))) writeFileSync(join(dir, file), String(value))
    roots.push(root)
  }
  const { cpus, memoryBytes } = host
  if (cpus) {
    const quota = Math.round(cpus * CPU_PERIOD_US)
    limit('cpu', (isV2) => ({ [isV2 ? 'cpu.max' : 'cpu.cfs_quota_us']: isV2 ? `${quota} ${CPU_PERIOD_US}` : quota }))
  }
  if (memoryBytes) limit('memory', (isV2) => ({ [isV2 ? 'memory.max' : 'memory.limit_in_bytes']: memoryBytes }))
  return roots
}

/** Suspends all processes of a host. Its kernel, which is the machine's, goes on forwarding packets. */
export async function freezeHost(host: LabHost, clock: Clock): Promise<void> {
  const { root, isV2 } = hierarchyOf('freezer')
  const dir = join(root, host.cgroup)
  mkdirSync(join(dir, 'daemon'), { recursive: true })
  writeFileSync(join(dir, isV2 ? 'cgroup.freeze' : 'freezer.state'), isV2 ? '1' : 'FROZEN')
  const processes = (hierarchy: string): string[] =>
    read(join(hierarchy, host.cgroup, 'daemon'), 'cgroup.procs')
      .split('\n')
      .filter(Boolean)
  await until(`host ${host.name} is frozen`, clock, async () => {
    // Containers are in every hierarchy. The daemon and its children may be in the tracking hierarchy only.
    const frozen = processes(root)
    const outside = processes(trackingHierarchy()).filter((pid) => !frozen.includes(pid))
    for (const pid of outside) writeFileSync(join(dir, 'daemon/cgroup.procs'), pid)
    const state = isV2 ? read(dir, 'cgroup.events') : read(dir, 'freezer.state')
    return outside.length === 0 && /^(frozen 1|FROZEN)$/m.test(state)
  })
}

/** Resumes the processes of a host. Paused containers stay paused. */
export function thawHost(host: LabHost): void {
  const { root, isV2 } = hierarchyOf('freezer')
  const file = join(root, host.cgroup, isV2 ? 'cgroup.freeze' : 'freezer.state')
  if (existsSync(file)) writeFileSync(file, isV2 ? '0' : 'THAWED')
}
