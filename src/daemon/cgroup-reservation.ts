// Applies the setting `system-reserved` to the cgroups (docs/internals/native.md, "Control groups").
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { cpus as machineCpus } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { invalid } from '../common/index.js'
import type { Logger } from '../common/log.js'
import { type CgroupMount, cgroupMounts, controllerMount, systemdRoot } from '../runtime/index.js'
import { containersGroup } from './cgroups.js'
import {
  type Allocatable,
  allocatableOf,
  type Capacity,
  resolveSystemReserved,
  systemReservedError,
} from './system-reserved.js'

/** The CPU and I/O weight of containers, as a share of the default: a busy sibling cgroup gets four fifths of the time. */
const WEIGHT_SHARE = 0.25
/** The files with a cgroup's weights in both cgroup versions. Each kernel has some of them. */
const WEIGHT_FILES = [
  { controller: 'cpu', file: 'cpu.weight', initial: 100, property: 'CPUWeight' },
  { controller: 'cpu', file: 'cpu.shares', initial: 1024 },
  { controller: 'io', file: 'io.weight', initial: 100, property: 'IOWeight' },
  { controller: 'io', file: 'io.bfq.weight', initial: 100 },
  { controller: 'io', file: 'blkio.bfq.weight', initial: 100 },
]
/** The share of a host's CPU quota that background programs may use. */
const BACKGROUND_QUOTA_SHARE = 0.4
const CPU_PERIOD_US = 100_000
const CPU_QUOTA_MIN_US = 1000
const SLICE = 'shoal.slice'
const SYSTEMCTL_TIMEOUT_MS = 30_000
/** An empty file in the state directory while the cgroups have the reservation. They outlive the daemon. */
const APPLIED_FILE = 'system-reserved'

export interface ReservationOptions {
  readonly systemReserved: string
  readonly cgroupParent: string
  readonly dataRoot: string
  readonly stateDir: string
  readonly capacity: Capacity
  /** The CPUs of the host, or its CPU quota. */
  readonly cpus: number
}

/** The cgroup of the programs that unpack images and make backups. */
export const backgroundGroup = (parent: string): string => join(parent, 'background')

/**
 * Limits all containers together, or removes the limits that an earlier daemon has set. Returns null without limits.
 * @throws invalid if the host cannot apply the setting, unless that is `auto`
 */
export async function reserveForSystem(o: ReservationOptions, logger: Logger): Promise<Allocatable | null> {
  const applied = join(o.stateDir, APPLIED_FILE)
  try {
    const setting = await resolveSystemReserved(o.systemReserved, o.dataRoot)
    if (setting === 'off') {
      if (existsSync(applied)) await apply(o, null, logger).finally(() => rm(applied))
      return null
    }
    const error = systemReservedError(setting, o.cgroupParent, o.capacity.memoryBytes)
    if (error) throw new Error(error)
    const allocatable = allocatableOf(setting, o.capacity)
    await writeFile(applied, '')
    await apply(o, allocatable, logger)
    logger.info('limited all containers together', { ...allocatable })
    return allocatable
  } catch (e) {
    const error = (e as Error).message
    if (!['auto', 'off'].includes(o.systemReserved))
      throw invalid('systemReserved', `failed to reserve resources for the system: ${error}`)
    logger.warn('failed to apply system-reserved', { error })
    return null
  }
}

async function apply(
  { cgroupParent: parent, cpus }: ReservationOptions,
  limits: Allocatable | null,
  logger: Logger,
): Promise<void> {
  const containers = containersGroup(parent)
  const mounts = await cgroupMounts()
  const memory = await createGroup(mounts, 'memory', containers)
  const pids = await createGroup(mounts, 'pids', containers)
  if (!memory || !pids)
    throw new Error(`cgroup ${parent} has no ${memory ? 'pids' : 'memory'} controller: see shoald --check`)
  const isV1 = controllerMount(mounts, 'memory')?.version === 1
  const [limitFile, unlimited] = isV1 ? ['memory.limit_in_bytes', '-1'] : ['memory.max', 'max']
  await writeFile(join(memory, limitFile), String(limits?.memoryBytes ?? unlimited)).catch(
    (e: NodeJS.ErrnoException) => {
      throw e.code === 'EBUSY' ? new Error('containers use more memory than would be left: reserve less') : e
    },
  )
  await writeFile(join(pids, 'pids.max'), String(limits?.pids ?? 'max'))
  await setWeights(parent, limits !== null)
    .then(() => limitBackgroundCpu(parent, cpus))
    .catch((e: Error) => logger.warn('failed to set the CPU and I/O weights of containers', { error: e.message }))
}

/**
 * Limits background programs on a host that has a CPU quota, such as a container or a lab's host. Weights do not divide a
 * quota: a program on another CPU would use it up.
 */
export async function limitBackgroundCpu(parent: string, hostCpus: number): Promise<void> {
  const dir = await createGroup(await cgroupMounts(), 'cpu', backgroundGroup(parent))
  if (!dir) return
  const [file, unlimited] = existsSync(join(dir, 'cpu.max')) ? ['cpu.max', 'max'] : ['cpu.cfs_quota_us', '-1']
  const quotaUs = Math.max(CPU_QUOTA_MIN_US, Math.round(hostCpus * BACKGROUND_QUOTA_SHARE * CPU_PERIOD_US))
  await writeFile(join(dir, file), hostCpus < machineCpus().length ? String(quotaUs) : unlimited)
}

/** Lowers or restores the weights at each level, since they count only among siblings. An administrator's own values stay. */
async function setWeights(parent: string, isLowered: boolean): Promise<void> {
  const mounts = await cgroupMounts()
  const slice = `${systemdRoot()}/${SLICE}`
  const properties: string[] = []
  for (const { controller, file, initial, property } of WEIGHT_FILES) {
    const [from, to] = isLowered ? [initial, initial * WEIGHT_SHARE] : [initial * WEIGHT_SHARE, initial]
    for (const group of [parent, containersGroup(parent), backgroundGroup(parent)]) {
      const dir = await createGroup(mounts, controller, group)
      if (dir && (await weightIn(join(dir, file))) === from) await writeFile(join(dir, file), String(to))
    }
    if (property && parent.startsWith(`${slice}/`) && (await weightIn(join('/sys/fs/cgroup', slice, file))) === from)
      properties.push(`${property}=${isLowered ? to : ''}`)
  }
  if (properties.length === 0) return
  // systemd would overwrite the slice's files at its next reload.
  const args = ['set-property', '--runtime', SLICE, ...properties]
  await promisify(execFile)('systemctl', args, { timeout: SYSTEMCTL_TIMEOUT_MS })
}

/** Reads "100" or "default 100". Null if the kernel lacks the file. */
const weightIn = async (file: string): Promise<number | null> =>
  existsSync(file) ? Number(/\d+/.exec(await readFile(file, 'utf8'))?.[0]) : null

/** Creates a cgroup with a controller, and returns its directory. Null if the controller is not available. */
async function createGroup(mounts: readonly CgroupMount[], controller: string, group: string): Promise<string | null> {
  const mount = controllerMount(mounts, controller)
  if (!mount) return null
  await mkdir(join(mount.path, group), { recursive: true })
  const isListed = async (file: string): Promise<boolean> =>
    (await readFile(file, 'utf8')).split(/\s/).includes(controller)
  let dir = mount.path
  for (const name of group.split('/').filter(Boolean)) {
    if (mount.version === 2 && !(await isListed(join(dir, 'cgroup.subtree_control')))) {
      if (!(await isListed(join(dir, 'cgroup.controllers')))) return null
      await writeFile(join(dir, 'cgroup.subtree_control'), `+${controller}`)
    }
    dir = join(dir, name)
  }
  return dir
}
