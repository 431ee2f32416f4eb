// The labels of address jobs (docs/reference/address-jobs.md).
import { parseNonNegativeDuration } from '../duration.js'
import { canonicalIp } from '../ip.js'
import { isDataPathAddress } from './data-path.js'

/** The service label that makes a job an address job. Its value is how long clients may cache an address. */
export const ADDRESS_JOB_LABEL = 'shoal.address-job.ttl'
/** The node label with the addresses at which clients reach the node. */
export const PUBLIC_ADDRESS_LABEL = 'shoal.public-address'
/** The longest TTL, in ms. A reboot waits for it, and allows a node's drain 15 minutes. */
export const ADDRESS_TTL_MAX_MS = 10 * 60_000
/** How many public addresses a node may have. */
export const PUBLIC_ADDRESSES_MAX = 8

/** Returns the TTL in a service's labels, in ms; null if it is absent or invalid. */
export function addressTtlMs(labels: Readonly<Record<string, string>> | undefined): number | null {
  const value = labels?.[ADDRESS_JOB_LABEL]
  const nanos = value === undefined ? null : parseNonNegativeDuration(value.trim().toLowerCase())
  return nanos !== null && nanos % 1e9 === 0 && nanos / 1e6 <= ADDRESS_TTL_MAX_MS ? nanos / 1e6 : null
}

/** Parses the value of the label shoal.public-address. Returns null if it is invalid. */
export function parsePublicAddresses(value: string): string[] | null {
  const entries = value.trim().split(/[\s,]+/)
  const isUsable = (entry: string): boolean => isDataPathAddress(entry) && !entry.startsWith('127.')
  return entries.length <= PUBLIC_ADDRESSES_MAX && entries.every(isUsable) ? entries.map(canonicalIp) : null
}
