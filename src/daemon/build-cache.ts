import { invalid, parseNonNegativeDuration } from '../common/index.js'
import type { BuildCacheLimits } from '../runtime/index.js'
import { bytes } from './settings.js'

/** The key `builder` of daemon.json, as far as it concerns the cache. */
export interface BuilderSetting {
  readonly gc?: {
    readonly enabled?: boolean
    readonly defaultKeepStorage?: string
    readonly defaultReservedSpace?: string
    readonly defaultMaxUsedSpace?: string
    readonly defaultMinFreeSpace?: string
    readonly policy?: readonly {
      readonly all?: boolean
      readonly keepStorage?: string
      readonly reservedSpace?: string
      readonly maxUsedSpace?: string
      readonly minFreeSpace?: string
      readonly filter?: Filter | null
    }[]
  }
}

/** A list of "NAME=VALUE", or a mapping from each name to a value, a list of values, or `{VALUE: true}`. */
type Filter =
  readonly string[] | Readonly<Record<string, string | readonly string[] | Readonly<Record<string, boolean>>>>

function filterList(filter: Filter): readonly string[] {
  if (Array.isArray(filter)) return filter
  return Object.entries(filter).flatMap(([name, given]) => {
    const values: string[] =
      typeof given === 'string'
        ? [given]
        : Array.isArray(given)
          ? given
          : Object.entries(given).flatMap(([value, isSet]) => (isSet ? [value] : []))
    return values.map((value) => `${name}=${value}`)
  })
}

function milliseconds(text: string): number {
  const nanos = parseNonNegativeDuration(text)
  if (nanos === null) throw invalid('configuration', `builder.gc: "${text}" is not a duration; use one such as 48h`)
  return nanos / 1e6
}

/** A size such as "20GB" in bytes; null if there is none. */
function size(text: string | undefined): number | null {
  if (!text) return null
  try {
    return bytes(text)
  } catch (cause) {
    throw invalid('configuration', `builder.gc: ${(cause as Error).message}`, {}, { cause })
  }
}

/** `keepStorage` is the older name of the reserved space. Without another limit, the cache shrinks to that size. */
function spaceLimits(
  given: Readonly<Record<'maxUsed' | 'reserved' | 'minFree', string | undefined>>,
): Pick<BuildCacheLimits, 'keepBytes' | 'reservedBytes' | 'minFreeBytes'> {
  const [maxUsed, reservedBytes, minFreeBytes] = [given.maxUsed, given.reserved, given.minFree].map((text) =>
    size(text || undefined),
  )
  if (!maxUsed && !minFreeBytes) return { keepBytes: reservedBytes || null }
  return {
    keepBytes: maxUsed || null,
    ...(reservedBytes ? { reservedBytes } : {}),
    ...(minFreeBytes ? { minFreeBytes } : {}),
  }
}

/** Translates the setting to the solver's limits. @throws invalid `configuration` */
export function buildCacheLimits({ gc = {} }: BuilderSetting = {}): BuildCacheLimits {
  const policies = (gc.policy ?? []).map((p) => {
    const filters: Record<string, string[]> = {}
    let keepMs = 0
    for (const text of filterList(p.filter ?? [])) {
      const [name = '', value] = text.split(/=(.*)/s)
      if (value === undefined)
        throw invalid('configuration', `builder.gc: the filter "${text}" is not of the form NAME=VALUE`)
      if (name === 'unused-for' || name === 'until') keepMs = milliseconds(value)
      else filters[name] = [...(filters[name] ?? []), value]
    }
    return {
      all: p.all === true,
      filters,
      keepMs,
      ...spaceLimits({ maxUsed: p.maxUsedSpace, reserved: p.reservedSpace || p.keepStorage, minFree: p.minFreeSpace }),
    }
  })
  return {
    isOff: gc.enabled === false,
    ...spaceLimits({
      maxUsed: gc.defaultMaxUsedSpace,
      reserved: gc.defaultReservedSpace || gc.defaultKeepStorage,
      minFree: gc.defaultMinFreeSpace,
    }),
    policies,
  }
}
