// What the steps of an operator's script gave, in a form that two runs of one release have in common.

export type Json = null | boolean | number | string | Json[] | { [key: string]: Json }

/** What is compared besides the exit status: see script-functions.sh. */
export type Kind = 'status' | 'text' | 'error' | 'json' | 'fields' | 'table'

export interface Step {
  readonly name: string
  readonly kind: Kind
  readonly command: string
  readonly status: number
  /** A table is a list of rows that begins with its header. Output that does not parse is a list of lines. */
  readonly output: Json
}

const VARYING: readonly (readonly [RegExp, string])[] = [
  [/\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d| [+-]\d{4} [A-Z]+| UTC)?/g, '<time>'],
  [/\b(\d+|about an?|less than a) (second|minute|hour)s?\b/gi, '<duration>'],
  [/\b(\d+[smh] ?)+ behind\b/g, '<duration> behind'],
  [/@\d{13}\b/g, '@<time>'],
  [/\b\d+(\.\d+)? ?([kKMGT]i?)?B\b/g, '<size>'],
  [/\b\d+ ?% of\b/g, '<percent> of'],
  [/\b([0-9a-f]{64}|[0-9a-z]{25}|[0-9a-f]{8})\b/g, '<id>'],
]
/** A short ID may consist of letters only, so only its column tells it from a word. */
const SHORT_ID_COLUMN = /\bID$/

/** Replaces IDs, times and measured sizes, and each key of `names` with its value. */
export function normalize(text: string, names: Readonly<Record<string, string>> = {}): string {
  const named = Object.entries(names).reduce((result, [from, to]) => result.replaceAll(from, to), text)
  return VARYING.reduce((result, [pattern, placeholder]) => result.replace(pattern, placeholder), named)
}

export function parseOutput(kind: Kind, text: string, names: Readonly<Record<string, string>> = {}): Json {
  if (kind === 'status') return null
  const clean = (value: string): string => normalize(value, names)
  const lines = text === '' ? [] : text.split('\n').map((line) => line.trimEnd())
  if (kind === 'table') return parseTable(lines).map((row) => row.map(clean))
  const value = kind === 'json' || kind === 'fields' ? parseJson(text, clean) : undefined
  if (value === undefined) return lines.map(clean)
  return kind === 'json' ? value : Object.fromEntries(fieldTypes(value, '').map(([path, type]) => [clean(path), type]))
}

/** Columns begin where their titles do, which are at least two spaces apart. */
function parseTable(lines: readonly string[]): string[][] {
  const titles = [...(lines[0] ?? '').matchAll(/\S+( \S+)*/g)]
  return lines.map((line, row) =>
    titles.map((title, column) => {
      const cell = line.slice(title.index, titles[column + 1]?.index).trim()
      return row > 0 && SHORT_ID_COLUMN.test(title[0]) && /^[0-9a-z]{12}$/.test(cell) ? '<id>' : cell
    }),
  )
}

/** One document, or a list of those on the lines. Undefined for other text. */
function parseJson(text: string, clean: (value: string) => string): Json | undefined {
  for (const candidate of [text, `[${text.replaceAll('\n', ',')}]`])
    try {
      return JSON.parse(candidate, (_, value: Json) => (typeof value === 'string' ? clean(value) : value)) as Json
    } catch {
      // It is not in this form.
    }
  return undefined
}

export const typeOf = (value: Json): string => (value === null ? 'null' : Array.isArray(value) ? 'array' : typeof value)

/** The type at each path. The items of an array share one path. */
function fieldTypes(value: Json, path: string): [path: string, type: string][] {
  const children = typeof value === 'object' && value !== null ? Object.entries(value) : []
  return [
    [path || '.', typeOf(value)],
    ...children.flatMap(([key, child]) => fieldTypes(child, Array.isArray(value) ? `${path}[]` : `${path}.${key}`)),
  ]
}
