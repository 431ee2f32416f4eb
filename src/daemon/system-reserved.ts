// The setting `system-reserved`: what containers leave for the daemon, the gateway and the host's own services.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { binarySize, parseSize } from '../common/size.js'
import { writeDurable } from '../common/state-files.js'
import { containersGroup } from './cgroups.js'

const MIB = 2 ** 20
/** The default reservation is a fixed part, for the daemon and the host's services, and a share of the host's memory. */
const MEMORY_BASE_BYTES = 320 * MIB
const MEMORY_SHARE = 0.05
const MEMORY_DEFAULT_MAX_BYTES = 2048 * MIB
/** The least that a size may reserve, and the least that it must leave for containers. */
const MEMORY_MIN_BYTES = 64 * MIB
const PIDS_SHARE = 0.1
const PIDS_MIN = 1000
const MODES = ['off', 'auto', 'on']
/** An empty file in a data root that was created with the setting `auto`. */
const MARKER_FILE = 'system-reserved'

/** The memory and the process IDs of a host. */
export interface Capacity {
  readonly memoryBytes: number
  readonly pids: number
}

/** The limits of all containers together. */
export interface Allocatable extends Capacity {
  /** The limit of a container that has none, so that its fork loop leaves process IDs for the others. */
  readonly pidsPerContainer: number
}

/** Why the setting cannot be applied; null if it can. */
export function systemReservedError(setting: string, cgroupParent: string, memoryBytes: number): string | null {
  if (setting === 'off' || setting === 'auto') return null
  const prefix = `system-reserved ${JSON.stringify(setting)}`
  const bytes = parseSize(setting) ?? 0
  if (!MODES.includes(setting) && bytes < MEMORY_MIN_BYTES)
    return `${prefix}: use ${MODES.join(', ')}, or a size of at least 64m`
  if (bytes > memoryBytes - MEMORY_MIN_BYTES)
    return `${prefix} leaves containers too little of this host's ${binarySize(memoryBytes)}: use a smaller size`
  if (containersGroup(cgroupParent) === cgroupParent)
    return `${prefix}: other programs may share the cgroup parent ${cgroupParent}; use the default cgroup driver and parent, or set it to off`
  return null
}

/**
 * Returns the setting with `auto` replaced: by `on` if the data root was created with it, otherwise by `off`, since an
 * upgrade must not limit running containers. Call it before the engine's first start.
 */
export async function resolveSystemReserved(setting: string, dataRoot: string): Promise<string> {
  if (setting !== 'auto') return setting
  const marker = join(dataRoot, MARKER_FILE)
  if (!existsSync(join(dataRoot, 'engine'))) await writeDurable(marker, '')
  return existsSync(marker) ? 'on' : 'off'
}

/** What is left for containers. `setting` is `on` or a size. No default takes more than half of the host. */
export function allocatableOf(setting: string, host: Capacity): Allocatable {
  const defaultBytes = Math.min(MEMORY_BASE_BYTES + MEMORY_SHARE * host.memoryBytes, MEMORY_DEFAULT_MAX_BYTES)
  const reservedBytes = parseSize(setting) ?? Math.floor(Math.min(defaultBytes, host.memoryBytes / 2) / MIB) * MIB
  const pids = Math.floor(host.pids - Math.min(Math.max(PIDS_MIN, PIDS_SHARE * host.pids), host.pids / 2))
  return { memoryBytes: host.memoryBytes - reservedBytes, pids, pidsPerContainer: Math.floor(pids / 2) }
}
