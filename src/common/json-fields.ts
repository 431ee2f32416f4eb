/** The parts of a JSON schema that name fields. */
export interface FieldSchema {
  readonly properties?: Readonly<Record<string, FieldSchema>>
  readonly additionalProperties?: FieldSchema | boolean
  readonly items?: FieldSchema
  readonly type?: unknown
}

/**
 * Normalizes parsed JSON as Go's encoding/json does when it fills a struct: field names match in any case, and a null
 * field is absent. Keys of maps keep their case. `onUnknown` gets the path of each field that the schema lacks.
 */
export function withGoFields(
  value: unknown,
  schema: FieldSchema,
  onUnknown: (path: string) => void = () => {},
): unknown {
  const { properties, additionalProperties, items } = schema
  const inner = (key: string | number, v: unknown, of: FieldSchema): unknown =>
    withGoFields(v, of, (path) => onUnknown(`${key}.${path}`))
  if (Array.isArray(value)) return items ? value.map((v, i) => inner(i, v, items)) : value
  if (typeof value !== 'object' || value === null) return value
  const names = new Map(Object.keys(properties ?? {}).map((name) => [name.toLowerCase(), name]))
  const fields = Object.entries(value).flatMap(([key, v]): [string, unknown][] => {
    const name = names.get(key.toLowerCase())
    const of = name === undefined ? additionalProperties : properties![name]
    if (typeof of === 'object') return v === null ? [] : [[name ?? key, inner(name ?? key, v, of)]]
    if (properties && of === undefined) onUnknown(key)
    return [[key, v]]
  })
  return Object.fromEntries(fields)
}

/** Whether a parsed JSON value is an object, and neither an array nor null. */
export const isJsonObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)
