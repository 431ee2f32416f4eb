import { invalid } from '../../common/index.js'
import { CAPABILITIES, DEFAULT_CAPABILITIES } from '../../common/rules/capabilities.js'

export { CAPABILITIES, DEFAULT_CAPABILITIES }

const ALL = 'ALL'

/** Normalizes "net_admin" to "CAP_NET_ADMIN" and "all" to "ALL". @throws invalid `unknownCapability` */
export function normalizeCapability(name: string, field: 'CapAdd' | 'CapDrop'): string {
  const upper = name.toUpperCase()
  if (upper === ALL) return ALL
  const full = upper.startsWith('CAP_') ? upper : `CAP_${upper}`
  if (!CAPABILITIES.includes(full))
    throw invalid('unknownCapability', `invalid ${field}: unknown capability: "${full}"`, { capability: full })
  return full
}

/**
 * The capabilities of a container. `bounding`: those that this daemon can give at all. Others are left out, since
 * execve would fail with them. Docker does the same inside another container.
 */
export function effectiveCapabilities(options: {
  readonly add: readonly string[]
  readonly drop: readonly string[]
  readonly privileged: boolean
  readonly bounding: readonly string[]
}): readonly string[] {
  const { privileged, bounding } = options
  if (privileged) return bounding
  const add = options.add.map((c) => normalizeCapability(c, 'CapAdd'))
  const drop = options.drop.map((c) => normalizeCapability(c, 'CapDrop'))
  let wanted: readonly string[]
  if (add.includes(ALL)) wanted = CAPABILITIES.filter((c) => !drop.includes(c))
  else if (drop.includes(ALL)) wanted = CAPABILITIES.filter((c) => add.includes(c))
  else wanted = CAPABILITIES.filter((c) => add.includes(c) || (DEFAULT_CAPABILITIES.includes(c) && !drop.includes(c)))
  return wanted.filter((c) => bounding.includes(c))
}

/** Reads the CapBnd line of /proc/self/status. */
export function parseCapabilityMask(hex: string): readonly string[] {
  const mask = BigInt(`0x${hex}`)
  return CAPABILITIES.filter((_, number) => (mask >> BigInt(number)) & 1n)
}
