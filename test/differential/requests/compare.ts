// Compares requests by what they mean to a daemon.
import type { Outcome } from './recorder.js'

export interface Difference {
  /** In lower case, as Go reads it: "body.hostconfig.binds". It is "error" if only one command has failed. */
  readonly field: string
  /** JSON, or the error; "" if absent. */
  readonly docker: string
  readonly shoal: string
}

/** Maps of the user's keys, in which an empty value counts. */
const MAPS = /\.(labels|options|driveropts|sysctls|annotations|tmpfs|volumes|exposedports|logconfig\.config)$/
/** Pointers in Go: zero is not the same as absent. */
const POINTERS =
  /\.(stoptimeout|stopgraceperiod|memoryswappiness|replicas|maxconcurrent|totalcompletions|restartpolicy\.delay|enableipv[46]|hostconfig\.init|taskhistoryretentionlimit|keepoldsnapshots|global|globaljob|maskedpaths|readonlypaths)$/
/** Lists whose order has no effect. */
const SETS =
  /\.(binds|hosts|mounts|ulimits|ports|networks|secrets|configs|constraints|groups|genericresources|devicerequests|capabilities\.\*|ipam\.config|dnsconfig\.options)$/
const CAPABILITIES = /\.cap(ability)?(add|drop)$/
/** What a daemon assumes for an absent field. */
const DEFAULTS: readonly (readonly [RegExp, unknown])[] = [
  [/hostconfig\.memoryswappiness$/, -1],
  [/\.(replicas|maxconcurrent|totalcompletions)$/, 1],
  [/\.enableipv4$/, true],
  [/\.restartpolicy\.condition$/, 'any'],
  [/\.restartpolicy\.delay$/, 5e9],
  [/^body\.availability$/, 'active'],
  [/^query\.registryauthfrom$/, 'spec'],
  [/^query\./, 'false'],
]

/** The fields that have an effect, with their values as JSON. */
function flatten(value: unknown, field: string): [string, string][] {
  if (value === null || DEFAULTS.some(([pattern, usual]) => value === usual && pattern.test(field))) return []
  if (field.endsWith('.image')) return [[field, String(value).replace(/:latest$/, '')]]
  const isZero = typeof value === 'object' ? Object.keys(value).length === 0 : !value
  if (isZero) return POINTERS.test(field) ? [[field, JSON.stringify(value)]] : []
  if (typeof value !== 'object')
    return [[field, JSON.stringify(field.startsWith('query.') && value === 'true' ? '1' : value)]]
  if (Array.isArray(value)) return [[field, `[${elements(value, field).join(', ')}]`]]
  if (MAPS.test(field)) return [[field, JSON.stringify(Object.entries(value).sort())]]
  return Object.entries(value).flatMap(([key, inner]) => flatten(inner, `${field}.${key.toLowerCase()}`))
}

function elements(list: readonly unknown[], field: string): string[] {
  const texts = list.map((element) =>
    flatten(element, `${field}.*`)
      .map(([name, json]) => `${name.slice(field.length + 3)} ${json}`.trim())
      .sort()
      .join(' '),
  )
  if (CAPABILITIES.test(field))
    return texts.includes('"ALL"')
      ? ['"ALL"']
      : [...new Set(texts.map((name) => name.toUpperCase().replace('CAP_', '')))].sort()
  // The last value of a variable counts.
  if (field.endsWith('.env')) return [...new Map(texts.map((pair) => [pair.split('=')[0], pair])).values()].sort()
  return SETS.test(field) ? [...new Set(texts)].sort() : texts
}

export function differences(docker: Outcome, shoal: Outcome): Difference[] {
  if (docker.error !== null && shoal.error !== null) return []
  if (docker.error !== null || shoal.error !== null)
    return [{ field: 'error', docker: docker.error?.split('\n')[0] ?? '', shoal: shoal.error?.split('\n')[0] ?? '' }]
  return Array.from({ length: Math.max(docker.writes.length, shoal.writes.length) }).flatMap((_, i) => {
    const fieldsOf = ({ writes }: Outcome): Map<string, string> =>
      new Map(Object.entries(writes[i] ?? {}).flatMap(([part, value]) => flatten(value, part)))
    const [theirs, ours] = [fieldsOf(docker), fieldsOf(shoal)]
    return [...new Set([...theirs.keys(), ...ours.keys()])]
      .map((field) => ({ field, docker: theirs.get(field) ?? '', shoal: ours.get(field) ?? '' }))
      .filter((d) => d.docker !== d.shoal)
  })
}
