import type { ResourceRequirements } from '#proto'
import { addInt64 } from '../common/index.js'
import type { HostConfig } from '../engine/index.js'

/** Returns a service's limits of memory, swap, CPU and processes, for any container that runs for it. */
export function resourceLimits(resources: ResourceRequirements | null | undefined): HostConfig {
  const { limits, swapBytes = null, memorySwappiness = null } = resources ?? {}
  return {
    ...(limits?.memoryBytes
      ? {
          Memory: limits.memoryBytes,
          ...(swapBytes !== null ? { MemorySwap: swapBytes < 0 ? -1 : addInt64(limits.memoryBytes, swapBytes) } : {}),
        }
      : {}),
    ...(memorySwappiness !== null ? { MemorySwappiness: memorySwappiness } : {}),
    ...(limits?.nanoCpus ? { NanoCpus: limits.nanoCpus } : {}),
    ...(limits?.pids ? { PidsLimit: limits.pids } : {}),
  }
}
