import {
  clampInteger,
  INTEGER_RANGES,
  type Int64,
  type IntegerType,
  invalid,
  isInRange,
  rangeText,
  stringifyJson,
} from '../common/index.js'
import { isJsonObject } from '../common/json-fields.js'

type Kind =
  | 'string'
  | 'number'
  | IntegerType
  | 'float'
  | 'boolean'
  | 'object'
  | 'map'
  | 'string[]'
  | 'string[][]'
  | 'uint64[]'
  | 'words'

/**
 * From a field's name to its type. An integer has the type that it has in Go. "number" is any whole number, rounded beyond
 * 2^53: it is for fields whose range the route checks, or that no response has. "map" is an object of strings, and
 * "words" one string or an array of them. A nested table is an object, and in brackets an array of such objects. The
 * field "*" stands for every field.
 */
export type Shape = { readonly [field: string]: Kind | Shape | readonly [Shape] }

/** The table that a type needs. It makes sure that no field of the type is accepted without a check. */
export type ShapeOf<T> = { readonly [K in keyof T]-?: FieldOf<NonNullable<T[K]>> }
type FieldOf<V> = [V] extends [string]
  ? 'string'
  : [V] extends [number]
    ? 'number' | 'float' | 'uint16' | 'int32' | 'uint32'
    : [V] extends [Int64]
      ? 'int64' | 'uint64'
      : [V] extends [boolean]
        ? 'boolean'
        : [V] extends [readonly string[]]
          ? 'string[]' | 'words'
          : [V] extends [readonly string[] | string]
            ? 'words'
            : [V] extends [readonly Int64[]]
              ? 'uint64[]'
              : [V] extends [readonly string[][]]
                ? 'string[][]'
                : [V] extends [readonly (infer E)[]]
                  ? readonly [ShapeOf<E>]
                  : string extends keyof V
                    ? MapOf<NonNullable<V[keyof V]>>
                    : [keyof V] extends [never]
                      ? 'object'
                      : ShapeOf<V>
type MapOf<E> = [E] extends [string] ? 'map' : { readonly '*': FieldOf<E> }

/** Stands for a body that does not claim to be JSON. It still has to be read from the request. */
export class NotJson {
  constructor(readonly contentType: string) {}
}

const typeName = (v: unknown): string =>
  v === null ? 'null' : Array.isArray(v) ? 'array' : typeof v === 'bigint' ? 'number' : typeof v

/** @throws invalid if there is no body */
export function checkPresent(body: unknown, what: string): void {
  if (body instanceof NotJson)
    throw invalid('badContentType', `Content-Type specified (${body.contentType}) must be 'application/json'`)
  if (body === undefined || body === null)
    throw invalid('bodyMissing', `${what}: invalid JSON: got EOF while reading request body`)
}

/**
 * Returns the body as an object whose known fields have the right types. Null and absent are the same. Fields that the
 * table does not know are kept. @throws invalid for a wrong type, with the field, what came and what is wanted
 */
export function object<T extends object>(body: unknown, shape: Shape, what: string): T {
  checkPresent(body, what)
  if (typeof body !== 'object' || Array.isArray(body))
    throw invalid('badBody', `${what}: the body must be a JSON object, not ${typeName(body)}`)
  check(body as Record<string, unknown>, shape, what)
  return body as T
}

/** Like `object`, and refuses unknown fields: a misspelt option must not be ignored. */
export function strictObject<T extends object>(given: unknown, shape: Shape, what: string): T {
  const body = object<T>(given, shape, what)
  const [unknown] = unknownFields(body, shape)
  if (unknown) throw invalid('unknownField', `unknown field ${unknown}: use ${Object.keys(shape).join(', ')}`)
  return body
}

/**
 * The key in a form in which letters that Go's JSON takes for the same are equal: upper and lower case, and "ſ" for
 * "s".
 */
const folded = (key: string): string => key.toLowerCase().toUpperCase()

/**
 * Renames fields to the spelling that is known here, since Go's clients and dockerd do not distinguish "detachKeys"
 * from "DetachKeys". A field that is there in both spellings is refused: an authorization plugin may have read the
 * other one.
 */
function normalizeFieldCase(value: Record<string, unknown>, shape: Shape, path: string): void {
  const unknown = Object.keys(value).filter((key) => !Object.hasOwn(shape, key))
  if (unknown.length === 0) return
  const known = new Map(Object.keys(shape).map((field) => [folded(field), field]))
  for (const key of unknown) {
    const field = known.get(folded(key))
    if (field === undefined) continue
    if (Object.hasOwn(value, field))
      throw invalid('badBody', `${path}: "${key}" and "${field}" are the same field; give it once`)
    value[field] = value[key]
    delete value[key]
  }
}

function check(value: Record<string, unknown>, shape: Shape, path: string): void {
  const each = shape['*']
  if (each) for (const field of Object.keys(value)) checkField(value, field, each, `${path}.${field}`)
  else {
    normalizeFieldCase(value, shape, path)
    for (const [field, want] of Object.entries(shape)) checkField(value, field, want, `${path}.${field}`)
  }
}

function checkField<K extends string | number>(
  parent: Record<K, unknown>,
  key: K,
  want: Shape[string],
  where: string,
): void {
  const v: unknown = parent[key]
  if (v === undefined || v === null) return
  if (isList(want)) {
    if (!Array.isArray(v)) throw wrong(where, v, 'array of objects')
    for (const [i, x] of v.entries()) {
      if (!isJsonObject(x)) throw wrong(`${where}[${i}]`, x, 'object')
      check(x, want[0], `${where}[${i}]`)
    }
  } else if (typeof want === 'object') {
    if (!isJsonObject(v)) throw wrong(where, v, 'object')
    check(v, want, where)
  } else if (want === 'object') {
    if (!isJsonObject(v)) throw wrong(where, v, want)
  } else if (want === 'map') {
    if (!isJsonObject(v)) throw wrong(where, v, 'object of strings')
    for (const [k, x] of Object.entries(v)) if (typeof x !== 'string') throw wrong(`${where}.${k}`, x, 'string')
  } else if (want === 'string[][]') {
    if (!Array.isArray(v)) throw wrong(where, v, 'array of arrays of strings')
    for (const [i, x] of v.entries()) checkElements(x, 'string', `${where}[${i}]`)
  } else if (want === 'string[]' || (want === 'words' && typeof v !== 'string')) checkElements(v, 'string', where)
  else if (want === 'uint64[]') checkElements(v, 'uint64', where)
  else if (want === 'number' || want === 'float' || isIntegerType(want)) parent[key] = checkNumber(v, want, where)
  else if (want !== 'words' && typeof v !== want) throw wrong(where, v, want)
}

const isIntegerType = (want: Shape[string]): want is IntegerType => typeof want === 'string' && want in INTEGER_RANGES

/** Returns the value in the form that its type has here. @throws invalid if the type cannot hold it */
export function checkNumber(v: unknown, want: IntegerType | 'number' | 'float', where: string): Int64 {
  if (typeof v !== 'number' && typeof v !== 'bigint') throw wrong(where, v, 'number')
  const rounded = Number(v)
  if (!(want === 'float' ? Number.isFinite(rounded) : Number.isInteger(rounded)))
    throw wrong(where, v, want === 'float' ? 'finite number' : 'whole number')
  if (!isIntegerType(want)) return rounded
  const nearest = clampInteger(v, want)
  // Clients in JavaScript, such as earlier versions of `shoal`, write 2^63-1 as 9223372036854776000.
  if (isInRange(v, want) || String(v) === String(Number(nearest))) return nearest
  throw wrong(where, v, `whole number ${rangeText(want)}`)
}

/**
 * A copy in which each integer is within the range of its type, so that Go can decode it. It is for what `object` has not
 * checked: the configurations of images, and records of earlier versions.
 */
export function withIntegersInRange<T>(value: T, want: Shape[string] | undefined): T {
  if (want === undefined || value === null || value === undefined) return value
  if (isIntegerType(want))
    return (typeof value === 'number' || typeof value === 'bigint' ? clampInteger(value, want) : 0) as T
  if (Array.isArray(value)) {
    const element = want === 'uint64[]' ? 'uint64' : isList(want) ? want[0] : undefined
    return value.map((x: unknown) => withIntegersInRange(x, element)) as T
  }
  if (typeof want !== 'object' || isList(want) || !isJsonObject(value)) return value
  return Object.fromEntries(
    Object.entries(value).map(([k, v]) => [k, withIntegersInRange(v, want['*'] ?? want[k])]),
  ) as T
}

/**
 * The paths of everything in a checked body that its table does not have, except for nulls. Newer clients ask for such
 * things, and nothing here obeys them.
 */
export function unknownFields(
  body: object,
  shape: Shape,
  path = '',
  counts = (_value: unknown): boolean => true,
): string[] {
  return Object.entries(body).flatMap(([field, v]) => {
    if (v === null || v === undefined) return []
    const want = Object.hasOwn(shape, field) ? shape[field] : shape['*']
    const where = `${path}${field}`
    if (want === undefined) return counts(v) ? [where] : []
    if (isList(want)) return (v as object[]).flatMap((x, i) => unknownFields(x, want[0], `${where}[${i}].`, counts))
    return typeof want === 'object' ? unknownFields(v, want, `${where}.`, counts) : []
  })
}

const isList = (want: Shape[string]): want is readonly [Shape] => Array.isArray(want)

function checkElements(v: unknown, type: 'string' | 'uint64', where: string): void {
  const name = type === 'string' ? type : 'number'
  if (!Array.isArray(v)) throw wrong(where, v, `array of ${name}s`)
  for (const [i, x] of v.entries()) {
    if (x === null || x === undefined) throw wrong(`${where}[${i}]`, x, name)
    checkField<number>(v, i, type, `${where}[${i}]`)
  }
}

const wrong = (where: string, v: unknown, want: string): Error =>
  invalid('badBody', `${where}: expected ${want}, got ${typeName(v)} ${stringifyJson(v)?.slice(0, 80) ?? ''}`.trimEnd())
