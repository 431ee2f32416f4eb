import { truncated } from '../../common/printable.js'

interface Codec<T> {
  create(fields?: Partial<T>): T
  encode(message: T): Uint8Array
}

/** A message within a size limit, and the names of the fields that were cleared for that. */
export interface LimitedMessage<T> {
  readonly message: T
  readonly cleared: readonly (keyof T & string)[]
}

/** Clears the largest fields until the encoded message fits. It works on any message, whichever fields that has. */
export function limitSize<T extends object>(codec: Codec<T>, message: T, bytesMax: number): LimitedMessage<T> {
  let bytes = codec.encode(message).length
  if (bytes <= bytesMax) return { message, cleared: [] }
  const empty = codec.create()
  const fields = (Object.keys(empty) as (keyof T & string)[])
    .map((name) => ({ name, bytes: codec.encode({ ...empty, [name]: message[name] }).length }))
    .sort((a, b) => b.bytes - a.bytes)
  const limited = { ...message }
  const cleared: (keyof T & string)[] = []
  for (const field of fields) {
    if (bytes <= bytesMax) break
    limited[field.name] = empty[field.name]
    cleared.push(field.name)
    bytes -= field.bytes
  }
  return { message: limited, cleared }
}

function hasLongString(value: unknown, lengthMax: number): boolean {
  if (typeof value === 'string') return value.length > lengthMax
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return false
  for (const item of Object.values(value)) if (hasLongString(item, lengthMax)) return true
  return false
}

/** The message, or a copy of it, in which no string at any depth has more than `lengthMax` characters. */
export function truncateStrings<T>(value: T, lengthMax: number): T {
  if (!hasLongString(value, lengthMax)) return value
  if (typeof value === 'string') return truncated(value, lengthMax) as T
  if (Array.isArray(value)) return value.map((item) => truncateStrings(item, lengthMax)) as T
  return Object.fromEntries(
    Object.entries(value as object).map(([key, item]) => [key, truncateStrings(item, lengthMax)]),
  ) as T
}
