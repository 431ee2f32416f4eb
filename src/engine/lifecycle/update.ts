import { existsSync } from 'node:fs'
import { conflict } from '../../common/index.js'
import { cgroupSupport } from '../../host-check/index.js'
import type { HostConfig } from '../api-types.js'
import type { Container } from '../container/container.js'
import { containerEvent } from '../container/container-events.js'
import { dropUnsupportedLimits } from '../container/unsupported-limits.js'
import type { EngineContext } from '../context.js'
import { whileRunning } from '../exec/exec.js'
import { deviceNumber } from '../host-info.js'
import { limits } from '../spec/resources.js'
import { checkResources, checkRestartPolicy } from './validate.js'

/** Lists of I/O limits. An update replaces a list, and an empty one removes its limits. */
export const DEVICE_LIMITS = [
  'BlkioWeightDevice',
  'BlkioDeviceReadBps',
  'BlkioDeviceWriteBps',
  'BlkioDeviceReadIOps',
  'BlkioDeviceWriteIOps',
] as const

/** The settings that `docker update` can change; 0 and "" leave them as they are. */
const RESOURCE_FIELDS = [
  'BlkioWeight',
  ...DEVICE_LIMITS,
  'CpuShares',
  'CpuPeriod',
  'CpuQuota',
  'CpuRealtimePeriod',
  'CpuRealtimeRuntime',
  'CpusetCpus',
  'CpusetMems',
  'NanoCpus',
  'Memory',
  'MemoryReservation',
  'MemorySwap',
] as const satisfies readonly (keyof HostConfig)[]

/** The fields of a host configuration that an update can change. */
export const UPDATABLE_FIELDS: readonly string[] = [...RESOURCE_FIELDS, 'PidsLimit', 'RestartPolicy']

/**
 * Changes limits and restart policy. The limits of a running container change at once, those of a stopped one at its
 * next start.
 */
export async function updateContainer(
  ctx: EngineContext,
  container: Container,
  changes: HostConfig,
): Promise<{ readonly warnings: readonly string[] }> {
  return container.lifecycle.locked(async () => {
    const { record } = container
    if (record.status === 'removing' || record.status === 'dead')
      throw cannotUpdate(container, 'container is marked for removal and cannot be "update"')
    const wanted: Record<string, unknown> = {}
    for (const field of RESOURCE_FIELDS) {
      const value = changes[field]
      if (value === undefined || value === null || value === 0 || value === '') continue
      wanted[field] = value
    }
    if (changes.PidsLimit != null) wanted.PidsLimit = changes.PidsLimit > 0 ? changes.PidsLimit : 0
    const merged: HostConfig = { ...record.hostConfig, ...wanted }
    if (wanted.NanoCpus && (record.hostConfig.CpuQuota || record.hostConfig.CpuPeriod))
      throw cannotUpdate(
        container,
        `Conflicting options: Nano CPUs cannot be updated as CPU ${record.hostConfig.CpuPeriod ? 'Period' : 'Quota'} has already been set`,
      )
    if ((wanted.CpuQuota || wanted.CpuPeriod) && record.hostConfig.NanoCpus)
      throw cannotUpdate(
        container,
        `Conflicting options: CPU ${wanted.CpuPeriod ? 'Period' : 'Quota'} cannot be updated as NanoCPUs has already been set`,
      )
    const memory = wanted.Memory as number | undefined
    if (
      memory &&
      !wanted.MemorySwap &&
      record.hostConfig.MemorySwap &&
      record.hostConfig.MemorySwap > 0 &&
      memory > record.hostConfig.MemorySwap
    )
      throw cannotUpdate(
        container,
        'Memory limit should be smaller than already set memoryswap limit, update the memoryswap at the same time',
      )
    if (changes.RestartPolicy?.Name) {
      merged.RestartPolicy = {
        Name: changes.RestartPolicy.Name,
        MaximumRetryCount: changes.RestartPolicy.MaximumRetryCount ?? 0,
      }
      if (merged.AutoRemove && merged.RestartPolicy.Name !== 'no')
        throw cannotUpdate(
          container,
          'Restart policy cannot be updated because AutoRemove is enabled for the container',
        )
      checkRestartPolicy(merged)
    }
    const warnings = [...checkResources(merged), ...dropUnsupportedLimits(merged, cgroupSupport)]
    for (const field of RESOURCE_FIELDS) if (field in wanted && !merged[field]) delete wanted[field]
    if (container.live && Object.keys(wanted).length > 0)
      await whileRunning(
        container,
        container.live.update(
          limits(
            {
              ...wanted,
              ...swapWith(wanted, merged),
              ...pidsOf(wanted),
              ...withRemovedDevices(wanted, record.hostConfig),
            },
            deviceNumber,
          ),
        ),
      )
    record.hostConfig = merged
    await ctx.store.put(record)
    containerEvent(ctx, container, 'update')
    return { warnings }
  })
}

/** A limit that is removed has to be written too, as -1. */
const pidsOf = (wanted: HostConfig): HostConfig => (wanted.PidsLimit === 0 ? { PidsLimit: -1 } : {})

/** The kernel keeps a device's limit until 0 is written. Removals come first, since two paths may name one device. */
function withRemovedDevices(wanted: HostConfig, before: HostConfig): HostConfig {
  const lists = DEVICE_LIMITS.flatMap((field) => {
    const list = wanted[field]
    if (!list) return []
    const removed = (before[field] ?? []).filter(({ Path }) => !list.some((d) => d.Path === Path) && existsSync(Path))
    return [[field, [...removed.map(({ Path }) => ({ Path, Rate: 0, Weight: 0 })), ...list]]]
  })
  return Object.fromEntries(lists)
}

const cannotUpdate = (container: Container, reason: string): Error =>
  conflict('cannotUpdate', `Cannot update container ${container.id}: ${reason}`, { id: container.id })

/** cgroup v1 refuses a memory limit above that of memory and swap together, so both are always written. */
const swapWith = (wanted: Record<string, unknown>, merged: HostConfig): HostConfig =>
  wanted.Memory || wanted.MemorySwap
    ? {
        ...(merged.Memory ? { Memory: merged.Memory } : {}),
        ...(merged.MemorySwap ? { MemorySwap: merged.MemorySwap } : {}),
      }
    : {}
