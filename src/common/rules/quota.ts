// The resources that a quota limits, for the manager, the API and the command.
import { binarySize } from '../size.js'

/** `field` is the name in the API, and `name` the flag of `shoal stack quota set`. */
export const QUOTA_RESOURCES = [
  { key: 'replicas', field: 'Replicas', name: 'replicas', format: (count: number): string => String(count) },
  { key: 'memoryBytes', field: 'MemoryBytes', name: 'memory', format: binarySize },
  { key: 'nanoCpus', field: 'NanoCPUs', name: 'cpus', format: (nanos: number): string => String(nanos / 1e9) },
  { key: 'volumeBytes', field: 'VolumeBytes', name: 'volume-size', format: binarySize },
] as const

export type QuotaResource = (typeof QUOTA_RESOURCES)[number]

/** A quota with the usage of one stack, as the API lists it. */
export interface QuotaJson {
  /** The name or pattern that the quota was set for. */
  readonly Name: string
  /** The same as `Name` if the quota is shared, or no stack matches it. */
  readonly Stack: string
  readonly Shared: boolean
  readonly Constraints: readonly string[]
  readonly Limits: Partial<Record<QuotaResource['field'], number>>
  readonly Usage: Record<QuotaResource['field'], number>
}
