import type { Value } from './syntax.js'

/** Says what is wrong with a value. Callers that know the place in the file add it. */
export class ValueError extends Error {}

/** A map or object of the language. */
export type ValueMap = { readonly [name: string]: Value }

export const isList = (v: Value): v is readonly Value[] => Array.isArray(v)
export const isMap = (v: Value): v is ValueMap => typeof v === 'object' && v !== null && !Array.isArray(v)

/** Describes a value for an error. */
export const kindOf = (v: Value): string =>
  v === null ? 'null' : isList(v) ? 'a list' : isMap(v) ? 'a map' : `the ${typeof v} ${JSON.stringify(v)}`

const typeMismatch = (wanted: string, v: Value): ValueError => new ValueError(`${wanted} is needed, not ${kindOf(v)}`)

/** Converts to a string. @throws ValueError */
export function toText(v: Value): string {
  if (v === null || typeof v === 'object') throw typeMismatch('a string', v)
  return String(v)
}

/** Converts to a number. @throws ValueError */
export function toNumber(v: Value): number {
  const n = typeof v === 'string' && v.trim() !== '' ? Number(v) : v
  if (typeof n !== 'number' || Number.isNaN(n)) throw typeMismatch('a number', v)
  return n
}

/** Converts to a whole number. @throws ValueError */
export function toInteger(v: Value): number {
  const n = toNumber(v)
  if (!Number.isInteger(n)) throw typeMismatch('a whole number', v)
  return n
}

/** Converts to a boolean. @throws ValueError */
export function toBool(v: Value): boolean {
  if (v === true || v === 'true' || v === '1') return true
  if (v === false || v === 'false' || v === '0') return false
  throw typeMismatch('true or false', v)
}

/** Checks for a list. @throws ValueError */
export function toList(v: Value): readonly Value[] {
  if (!isList(v)) throw typeMismatch('a list', v)
  return v
}

/** Checks for a map. @throws ValueError */
export function toMap(v: Value): ValueMap {
  if (!isMap(v)) throw typeMismatch('a map', v)
  return v
}

/** The elements of a list as texts. */
export const toStrings = (v: Value): string[] => toList(v).map(toText)

/** Whether two values are equal, with all that they contain. */
export function isSame(a: Value, b: Value): boolean {
  if (isList(a) && isList(b)) return a.length === b.length && a.every((v, i) => isSame(v, b[i]!))
  if (!isMap(a) || !isMap(b)) return a === b
  const names = Object.keys(a)
  return names.length === Object.keys(b).length && names.every((n) => Object.hasOwn(b, n) && isSame(a[n]!, b[n]!))
}

/** The values without repetitions. */
export const distinct = (all: readonly Value[]): Value[] =>
  all.filter((v, i) => all.findIndex((other) => isSame(v, other)) === i)

/** The keys and values in the order in which loops visit them: maps are sorted by name. */
export const entriesOf = (v: Value): (readonly [key: string | number, value: Value])[] => {
  if (isList(v)) return v.map((value, i) => [i, value] as const)
  return Object.keys(toMap(v))
    .sort()
    .map((name) => [name, toMap(v)[name]!] as const)
}
