// Removes from responses what a viewer may not read: environment values, config data, the output of health checks, and the values of drivers'
// options, which hold passwords of file servers and tokens of log servers. The names stay.

import { isJsonObject } from '../../common/json-fields.js'

type Json = Readonly<Record<string, unknown>>

/** Maps whose keys are chosen by users. A label may be called "Env". */
const USER_MAPS = new Set(['Labels', 'Annotations', 'Sysctls'])

const withoutValues = (options: Json): Json => Object.fromEntries(Object.keys(options).map((name) => [name, '']))

/** A copy without those values, at any depth. So it also covers `PreviousSpec`, and the forms of old API versions. */
export function redact<T>(value: T): T {
  if (Array.isArray(value)) return value.map(redact) as T
  if (!isJsonObject(value)) return value
  const copy: Record<string, unknown> = {}
  for (const [field, inner] of Object.entries(value)) if (field !== 'Data') copy[field] = redactField(field, inner)
  return copy as T
}

function redactField(field: string, value: unknown): unknown {
  if (USER_MAPS.has(field)) return value
  if (field === 'Env' && Array.isArray(value)) return value.map((entry: string) => `${entry.split('=')[0]}=`)
  if ((field === 'Options' || field === 'DriverOpts') && isJsonObject(value)) return withoutValues(value)
  if (field === 'Health' && isJsonObject(value) && Array.isArray(value.Log))
    return { ...value, Log: value.Log.map((check: Json) => ({ ...check, Output: '' })) }
  if (field === 'LogConfig' && isJsonObject(value) && isJsonObject(value.Config))
    return { ...value, Config: withoutValues(value.Config) }
  return redact(value)
}
