import { invalid, notFound } from '../common/errors.js'

/** A single value in a file. */
export type Scalar = string | number | boolean | null
/** Any value in a file. */
export type Tree = Scalar | Tree[] | Mapping
/** A mapping in a file. It has no prototype, so that any key is safe. */
export interface Mapping {
  [key: string]: Tree
}
/** A key of a mapping, or a position in a list. */
export type Key = string | number

/** A source location. Lines and columns count from 1. */
export interface SourceLocation {
  readonly file: string
  readonly line: number
  readonly column: number
}

/** A place as a text: "compose.yaml:3:5". */
export const locationText = ({ file, line, column }: SourceLocation): string => `${file}:${line}:${column}`

/**
 * The places where the values of a mapping or list were written. They are kept when values are merged and rewritten, so
 * that errors can name them.
 */
const places = new WeakMap<object, Map<string, SourceLocation>>()

/** Whether a value is a mapping, not a list or a single value. */
export const isMapping = (v: unknown): v is Mapping => typeof v === 'object' && v !== null && !Array.isArray(v)

/** Creates a mapping. Always use this, since it has no prototype. */
export const mapping = (from: Readonly<Record<string, Tree>> = {}): Mapping =>
  Object.assign(Object.create(null) as Mapping, from)

/** Records where a value was written. */
export function setLocation(container: object, key: Key, place: SourceLocation | undefined): void {
  if (!place) return
  places.getOrInsertComputed(container, () => new Map()).set(String(key), place)
}

/** The place where a value was written, if it is known. */
export const locationOf = (container: object, key: Key): SourceLocation | undefined =>
  places.get(container)?.get(String(key))

/** Puts a value into a mapping, with the place that it has in `from`. */
export function put(to: Mapping, key: string, from: Mapping, value: Tree = from[key] ?? null): void {
  to[key] = value
  setLocation(to, key, locationOf(from, key))
}

/** Appends a value to a list, with the place that it has in `from`. */
export function push(to: Tree[], value: Tree, from: object, key: Key): void {
  setLocation(to, to.length, locationOf(from, key))
  to.push(value)
}

/** A deep copy, with the places of its values. */
export function clone<T extends Tree>(value: T): T {
  if (typeof value !== 'object' || value === null) return value
  const copy = (Array.isArray(value) ? value.map(clone) : mapping()) as T & Mapping
  if (!Array.isArray(value)) for (const [k, v] of Object.entries(value as Mapping)) copy[k] = clone(v)
  const known = places.get(value)
  if (known) places.set(copy, new Map(known))
  return copy
}

/** Whether two values are equal. The order of keys does not matter. */
export function same(a: Tree, b: Tree): boolean {
  if (a === b) return true
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return false
  if (Array.isArray(a) !== Array.isArray(b)) return false
  const [x, y] = [Object.entries(a), b as Mapping]
  return x.length === Object.keys(y).length && x.every(([k, v]) => k in y && same(v, y[k] as Tree))
}

/** A text in quotes. A no-break space is mentioned, as it looks like a space but keeps YAML from finding a key. */
export const quoted = (text: string): string =>
  `${JSON.stringify(text)}${text.includes('\u00a0') ? ' (with a no-break space, U+00A0, in place of a plain one)' : ''}`

/** A value for an error message: a single value as it is, a mapping or list only by its kind. */
export function shown(value: Tree): string {
  if (Array.isArray(value)) return 'a list'
  if (isMapping(value)) return 'a mapping'
  if (value === null) return 'nothing'
  return typeof value === 'string' ? quoted(value) : `the ${typeof value} ${value}`
}

/** The path to a value from the top of the document. Errors include it, with the nearest place that is known. */
export class DocumentPath {
  static readonly top = new DocumentPath(null, null, '')
  private constructor(
    readonly above: DocumentPath | null,
    readonly container: object | null,
    readonly key: Key,
  ) {}

  down(container: object, key: Key): DocumentPath {
    return new DocumentPath(this, container, key)
  }

  get path(): string {
    if (!this.above) return ''
    const above = this.above.path
    if (typeof this.key === 'number') return `${above}[${this.key}]`
    return above ? `${above}.${this.key}` : this.key
  }

  get place(): SourceLocation | undefined {
    return (this.container && locationOf(this.container, this.key)) || this.above?.place
  }

  /** Adds place and path to a message: "compose.yaml:3:5: services.web.ports: ..." */
  withLocation(what: string): string {
    const { place, path } = this
    return `${place ? `${locationText(place)}: ` : ''}${path ? `${path}: ` : ''}${what}`
  }

  error(why: string): Error {
    return composeError(this.withLocation(why), this.place, this.path)
  }

  fail(why: string): never {
    throw this.error(why)
  }
}

/** Replaces each value of a mapping or list by what `change` makes of it. Single values have nothing to replace. */
export function changeEach(
  value: Tree,
  at: DocumentPath,
  change: (inner: Tree, at: DocumentPath, key: Key) => Tree,
): void {
  if (Array.isArray(value)) for (const [i, v] of value.entries()) value[i] = change(v, at.down(value, i), i)
  else if (isMapping(value)) for (const [k, v] of Object.entries(value)) value[k] = change(v, at.down(value, k), k)
}

/** An error for an invalid file. Its fields have the location and path. */
export const composeError = (message: string, place?: SourceLocation, path?: string): Error =>
  invalid('composeFile', message, { ...place, path })

/** An error for a project whose file does not exist. */
export const noFile = (message: string): Error => notFound('composeFile', message)
