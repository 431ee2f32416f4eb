import { type Int64, invalid } from '../common/index.js'
import { parseClientJson } from './client-json.js'
import { goJsonError } from './json-error.js'
import { int64, type Query, text } from './query.js'

/** A parameter that is JSON; null: not given. @throws invalid `badParameter` */
export function json(q: Query, name: string, what: string): unknown {
  const value = text(q, name)
  if (value === '') return null
  try {
    return parseClientJson(value)
  } catch (e) {
    throw invalid('badParameter', `error reading ${what}: ${goJsonError(value, (e as Error).message)}`)
  }
}

/** A JSON map of texts in the query. @throws invalid */
export function stringMap(q: Query, name: string, what: string): Record<string, string | null> {
  const map = json(q, name, what) ?? {}
  const isMap = typeof map === 'object' && !Array.isArray(map)
  const values = isMap ? Object.values(map as object) : []
  if (!isMap || !values.every((v) => typeof v === 'string' || (v === null && name === 'buildargs')))
    throw invalid('badParameter', `error reading ${what}: parameter ${name} must be an object of strings`)
  return map as Record<string, string | null>
}

/** A JSON list of texts in the query. @throws invalid */
export function stringList(q: Query, name: string): string[] {
  const values = json(q, name, name) ?? []
  if (!Array.isArray(values) || !values.every((v) => typeof v === 'string'))
    throw invalid('badParameter', `parameter ${name}: must be a list of strings`)
  return values
}

/** A limit of processes, as docker writes it. */
export interface UlimitSetting {
  readonly Name: string
  readonly Soft: Int64
  readonly Hard: Int64
}

/** The limits of processes in the query. @throws invalid */
export function ulimitList(q: Query): UlimitSetting[] {
  const ulimits = json(q, 'ulimits', 'ulimit settings') ?? []
  if (!Array.isArray(ulimits) || !ulimits.every((u) => typeof u?.Name === 'string'))
    throw invalid('badParameter', 'error reading ulimit settings: use a list of {"Name","Soft","Hard"}')
  const limit = (given: unknown): Int64 => int64({ ulimits: String(given ?? 0) }, 'ulimits')
  return ulimits.map((u) => ({ Name: u.Name, Soft: limit(u.Soft), Hard: limit(u.Hard) }))
}
