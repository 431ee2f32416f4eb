import { type DocumentPath, isMapping, type Mapping, mapping, quoted, type Tree } from './tree.js'

/**
 * How a value of the document is checked, read and written. `json` must give exactly the bytes that Go's encoding/json
 * gives for docker's own types, because the hash that tells whether a container is up to date is calculated from them.
 */
export interface Schema<T> {
  read(value: Tree, at: DocumentPath): T
  json(value: T): string
  yaml(value: T): unknown
  /** Whether the value is left out when it is written. */
  isZero(value: T): boolean
  /** The JSON for a missing value. Without it, the key is left out. */
  readonly absent?: string
  /** The value of a field that the document does not have. */
  readonly initial?: T
}

/** A schema for values of any type. */
// biome-ignore lint/suspicious/noExplicitAny: a table of shapes of any kind; TypeOf keeps the kinds.
export type AnySchema = Schema<any>
/** The type of the values that a schema reads. */
export type TypeOf<S> = S extends Schema<infer T> ? T : never
/** The schemas of a mapping's values, by their keys. */
export type Fields = Readonly<Record<string, AnySchema>>
/** The type of a mapping with these fields. */
export type Struct<F extends Fields> = { [K in keyof F]?: TypeOf<F[K]> } & {
  /** Keys that begin with x-, which are for the user's own purposes. */
  readonly extensions?: Mapping
}

const escapes = /[<>&\u2028\u2029]/g
/** A text as Go writes it in JSON, with characters escaped that have a meaning in HTML. */
export const jsonText = (text: string): string =>
  JSON.stringify(text).replace(escapes, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, '0')}`)

/**
 * Compares keys as Go's YAML library sorts them: numbers inside a key by their value, and letters after other
 * characters.
 */
export function naturalOrder(a: string, b: string): number {
  const [x, y] = [[...a], [...b]]
  let digits = false
  for (let i = 0; i < x.length && i < y.length; i++) {
    const [p, q] = [x[i]!, y[i]!]
    if (p === q) {
      digits = /\d/.test(p)
      continue
    }
    const [pl, ql] = [/\p{L}/u.test(p), /\p{L}/u.test(q)]
    if (pl && ql) return p < q ? -1 : 1
    if (pl || ql) return (digits ? pl : ql) ? -1 : 1
    const [n, m] = [/^\d*/.exec(x.slice(i).join(''))![0], /^\d*/.exec(y.slice(i).join(''))![0]]
    const lead = (p === '0' || q === '0') && /[1-9]\d*$/.test(x.slice(0, i).join('')) ? '1' : ''
    const [pn, qn] = [Number(lead + n || 0), Number(lead + m || 0)]
    if (pn !== qn) return pn - qn
    if (n.length !== m.length) return n.length - m.length
    return p < q ? -1 : 1
  }
  return x.length - y.length
}

/** Compares texts by their UTF-16 code units, whatever the locale. */
export const byText = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0)

const nearest = (word: string, known: readonly string[]): string | undefined => {
  const distance = (a: string, b: string): number => {
    let row = Array.from({ length: b.length + 1 }, (_, i) => i)
    for (let i = 1; i <= a.length; i++) {
      const next = [i]
      for (let j = 1; j <= b.length; j++)
        next.push(Math.min(next[j - 1]! + 1, row[j]! + 1, row[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1)))
      row = next
    }
    return row[b.length]!
  }
  const plain = (w: string): string => w.toLowerCase().replaceAll('-', '_')
  const [best] = known
    .map((k): [number, string] => [distance(plain(word).slice(0, 40), k), k])
    .sort(([a], [b]) => a - b)
  return best && best[0] <= Math.max(1, Math.floor(word.length / 4)) ? best[1] : undefined
}

/** Options for the schema of a mapping. */
export interface StructOptions {
  /** The key in JSON, if it differs from the one in the file. */
  readonly jsonKey?: (key: string) => string
  /** Whether Go's type holds the mapping by value, so that it is written even if it is empty. */
  readonly isEmbedded?: boolean
  /** Keys of the specification that are not supported, with the reason or an alternative. */
  readonly refused?: Readonly<Record<string, string>>
  readonly check?: (value: Mapping, at: DocumentPath) => void
}

/** A mapping with known keys. Unknown ones are refused, with the nearest known key as a suggestion. */
export function struct<F extends Fields>(fields: F, options: StructOptions = {}): Schema<Struct<F>> {
  const all = Object.entries(fields)
  const known = Object.keys(fields)
  const { jsonKey = (k: string) => k } = options
  type Value = Struct<F> & Record<string, unknown>
  const shape = {
    read(value: Tree, at: DocumentPath): Struct<F> {
      if (!isMapping(value)) return at.fail(`must be a mapping, not ${kind(value)}`)
      const out: Record<string, unknown> = {}
      const extensions = mapping()
      for (const [key, v] of Object.entries(value)) {
        const here = at.down(value, key)
        const field = Object.hasOwn(fields, key) ? fields[key] : undefined
        if (field) {
          if (v !== null || (field as { readsNull?: boolean }).readsNull) out[key] = field.read(v, here)
        } else if (key.startsWith('x-')) extensions[key] = v
        else if (options.refused?.[key]) here.fail(options.refused[key])
        else {
          const meant = nearest(key, known)
          here.fail(`unknown key${meant ? `: did you mean ${meant}?` : ''}`)
        }
      }
      for (const [key, f] of all) if (f.initial !== undefined && out[key] === undefined) out[key] = f.initial
      if (Object.keys(extensions).length > 0) out.extensions = extensions
      options.check?.(value, at)
      return out as Struct<F>
    },
    json(value: Struct<F>): string {
      const parts = all.flatMap(([key, f]) => {
        const v = (value as Value)[key]
        if (v !== undefined && !f.isZero(v)) return [`${jsonText(jsonKey(key))}:${f.json(v)}`]
        return f.absent === undefined ? [] : [`${jsonText(jsonKey(key))}:${f.absent}`]
      })
      return `{${parts.join(',')}}`
    },
    yaml(value: Struct<F>): Map<string, unknown> {
      const out = new Map<string, unknown>()
      for (const [key, f] of all) {
        const v = (value as Value)[key]
        if (v !== undefined && !f.isZero(v)) out.set(key, f.yaml(v))
      }
      for (const key of Object.keys(value.extensions ?? {}).sort(naturalOrder))
        out.set(key, free.yaml(value.extensions![key]!))
      return out
    },
    isZero: (value: Struct<F>) => (options.isEmbedded ? shape.yaml(value).size === 0 : false),
  }
  return options.isEmbedded ? { ...shape, absent: shape.json({} as Struct<F>) } : shape
}

/** Describes a value in an error message: "a list", "the number 5". */
export const kind = (v: Tree): string =>
  v === null
    ? 'nothing'
    : Array.isArray(v)
      ? 'a list'
      : typeof v === 'object'
        ? 'a mapping'
        : `the ${typeof v} ${typeof v === 'string' ? quoted(v) : v}`

/** A list whose entries all have the same schema. */
export const list = <T>(of: Schema<T>): Schema<readonly T[]> => ({
  read: (v, at) =>
    Array.isArray(v) ? v.map((e, i) => of.read(e, at.down(v, i))) : at.fail(`must be a list, not ${kind(v)}`),
  json: (v) => `[${v.map(of.json).join(',')}]`,
  yaml: (v) => v.map(of.yaml),
  isZero: (v) => v.length === 0,
})

/** A mapping with any keys, whose values all have the same shape. `nothing` gives the value for a key that has none. */
export const map = <T>(
  of: Schema<T>,
  nothing: (at: DocumentPath) => T = (at) => of.read(mapping(), at),
): Schema<Readonly<Record<string, T>>> => ({
  read: (v, at) => {
    if (!isMapping(v)) return at.fail(`must be a mapping, not ${kind(v)}`)
    const out: Record<string, T> = {}
    for (const [k, e] of Object.entries(v)) out[k] = e === null ? nothing(at.down(v, k)) : of.read(e, at.down(v, k))
    return out
  },
  json: (v) =>
    `{${Object.keys(v)
      .sort(byText)
      .map((k) => `${jsonText(k)}:${of.json(v[k]!)}`)
      .join(',')}}`,
  yaml: (v) =>
    new Map(
      Object.keys(v)
        .sort(naturalOrder)
        .map((k) => [k, of.yaml(v[k]!)]),
    ),
  isZero: (v) => Object.keys(v).length === 0,
})

/** Any value, as a key with x- may have. */
export const free: Schema<Tree> = {
  read: (v) => v,
  json: (v) =>
    Array.isArray(v)
      ? `[${v.map(free.json).join(',')}]`
      : isMapping(v)
        ? `{${Object.keys(v)
            .sort(byText)
            .map((k) => `${jsonText(k)}:${free.json(v[k]!)}`)
            .join(',')}}`
        : typeof v === 'string'
          ? jsonText(v)
          : JSON.stringify(v),
  yaml: (v) =>
    Array.isArray(v)
      ? v.map(free.yaml)
      : isMapping(v)
        ? new Map(
            Object.keys(v)
              .sort(naturalOrder)
              .map((k) => [k, free.yaml(v[k]!)]),
          )
        : v,
  isZero: () => false,
}
