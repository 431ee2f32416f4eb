import type { CgroupSupport } from '../../host-check/index.js'
import type { HostConfig } from '../api-types.js'

type Field = keyof HostConfig

/** Each limit that a host may lack: its field, the cgroup feature it needs, and dockerd's warning. */
const LIMITS: readonly (readonly [Field, keyof CgroupSupport, string])[] = [
  [
    'Memory',
    'memory',
    'Your kernel does not support memory limit capabilities or the cgroup is not mounted. Limitation discarded.',
  ],
  [
    'MemoryReservation',
    'memory',
    'Your kernel does not support memory soft limit capabilities or the cgroup is not mounted. Limitation discarded.',
  ],
  [
    'MemorySwappiness',
    'swappiness',
    'Your kernel does not support memory swappiness capabilities or the cgroup is not mounted. Memory swappiness discarded.',
  ],
  ['OomKillDisable', 'oomKillDisable', 'Your kernel does not support OomKillDisable. OomKillDisable discarded.'],
  [
    'PidsLimit',
    'pids',
    'Your kernel does not support PIDs limit capabilities or the cgroup is not mounted. PIDs limit discarded.',
  ],
  ['CpuShares', 'cpuShares', 'Your kernel does not support CPU shares or the cgroup is not mounted. Shares discarded.'],
  ['CpuPeriod', 'cpuQuota', 'Your kernel does not support CPU CFS scheduler. CPU period/quota discarded.'],
  ['CpuQuota', 'cpuQuota', 'Your kernel does not support CPU CFS scheduler. CPU period/quota discarded.'],
  ['CpusetCpus', 'cpuset', 'Your kernel does not support cpuset or the cgroup is not mounted. Cpuset discarded.'],
  ['CpusetMems', 'cpuset', 'Your kernel does not support cpuset or the cgroup is not mounted. Cpuset discarded.'],
  [
    'BlkioWeight',
    'ioWeight',
    'Your kernel does not support Block I/O weight or the cgroup is not mounted. Weight discarded.',
  ],
  [
    'BlkioWeightDevice',
    'ioWeight',
    'Your kernel does not support Block I/O weight_device or the cgroup is not mounted. Weight-device discarded.',
  ],
  [
    'BlkioDeviceReadBps',
    'ioReadBps',
    'Your kernel does not support BPS Block I/O read limit or the cgroup is not mounted. Block I/O BPS read limit discarded.',
  ],
  [
    'BlkioDeviceWriteBps',
    'ioWriteBps',
    'Your kernel does not support BPS Block I/O write limit or the cgroup is not mounted. Block I/O BPS write limit discarded.',
  ],
  [
    'BlkioDeviceReadIOps',
    'ioReadIops',
    'Your kernel does not support IOPS Block read limit or the cgroup is not mounted. Block I/O IOPS read limit discarded.',
  ],
  [
    'BlkioDeviceWriteIOps',
    'ioWriteIops',
    'Your kernel does not support IOPS Block write limit or the cgroup is not mounted. Block I/O IOPS write limit discarded.',
  ],
]

const NO_SWAP =
  'Your kernel does not support swap limit capabilities or the cgroup is not mounted. Memory limited without swap.'

/** How "no limit" is written for fields where it is not 0, "" or []. */
const UNSET_VALUES: Partial<Record<Field, unknown>> = { PidsLimit: null, MemorySwappiness: null, OomKillDisable: false }

const isSet = (v: unknown): boolean =>
  Array.isArray(v) ? v.length > 0 : v !== undefined && v !== null && v !== false && v !== 0 && v !== ''

/**
 * Removes from `host` the limits that this host's control groups lack. The container runs without them, and its creator
 * gets the returned warnings.
 */
export function dropUnsupportedLimits(host: HostConfig, supportOf: () => CgroupSupport): string[] {
  const requested = LIMITS.filter(
    ([field]) => isSet(host[field]) && !(field === 'MemorySwappiness' && host[field] === -1),
  )
  if (requested.length === 0) return []
  const support = supportOf()
  const warnings = new Set<string>()
  const limits = host as Record<string, unknown>
  for (const [field, need, warning] of requested) {
    if (support[need]) continue
    warnings.add(warning)
    if (field in UNSET_VALUES) limits[field] = UNSET_VALUES[field]
    else limits[field] = Array.isArray(limits[field]) ? [] : typeof limits[field] === 'string' ? '' : 0
  }
  if (host.Memory && host.Memory > 0 && host.MemorySwap !== -1 && !support.swap) warnings.add(NO_SWAP)
  if (!support.swap) limits.MemorySwap = 0
  return [...warnings]
}
