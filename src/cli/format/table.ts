import { stringifyJson } from '../../common/exact-json.js'
import { printable } from '../../common/printable.js'
import { compile, ROW } from './template.js'

/** The columns of a list: name in Go templates → heading, in the default order. */
export interface Columns {
  readonly [field: string]: string
}

/** How a list is printed. */
export interface ListFormat {
  /** The value of --format; "" for the default. */
  readonly format: string
  readonly quiet: boolean
  readonly columns: Columns
  /** The columns that are shown without --format. */
  readonly shown: readonly string[]
  /** The field that -q prints. */
  readonly id: string
}

/** A row of a list: the values by the names of their columns. */
export type Row = Readonly<Record<string, unknown>> & {
  readonly [LABELS]?: Readonly<Record<string, string>>
  readonly [NOTE]?: string
}

/** The key of a row's labels as a map, beside the column that shows them as text. */
export const LABELS = Symbol('labels')
/** The key of a text that a terminal shows below the row. */
export const NOTE = Symbol('note')

/** Prints rows as docker does: an aligned table, `table TEMPLATE`, a template per row, or `json`. */
export function formatList(rows: readonly Row[], f: ListFormat): string {
  // In a table, a tab or a line end in a value would pass for another column or row.
  const isTable = f.format === '' ? !f.quiet : f.format === 'table' || f.format.startsWith('table ')
  const cell = (v: unknown): unknown => (isTable && typeof v === 'string' ? printable(v) : v)
  const isDefault = isTable && (f.format === '' || f.format === 'table')
  // Most lists need no template, and none of their other fields.
  if (isDefault && rows.every((r) => f.shown.every((name) => typeof r[name] === 'string')))
    return align([f.columns, ...rows].map((r) => f.shown.map((name) => cell(r[name])).join('\t')))
  const known = rows.map((r) => ({
    ...Object.fromEntries(Object.entries(r).map(([name, v]) => [name, cell(v)])),
    ...(r[LABELS] ? { Label: (key: string) => cell(r[LABELS]?.[key] ?? '') } : {}),
    [ROW]: true,
  }))
  if (f.quiet && f.format === '') return lines(known.map((r) => String((r as Row)[f.id] ?? '')))
  const format = isDefault ? `table ${f.shown.map((s) => `{{.${s}}}`).join('\t')}` : f.format
  if (format === 'json' || format === '{{json .}}') return lines(rows.map(jsonRow))
  if (!format.startsWith('table ')) {
    const template = compile(unescaped(format))
    return lines(known.map(template))
  }
  const template = compile(unescaped(format.slice(6)))
  // The heading for a label is the last part of its key.
  const label = (key: string): string => key.replace(/^.*[./]/, '').replaceAll(/[-_]/g, ' ')
  const heading = template({ ...f.columns, Label: label, [ROW]: true })
  return align([heading, ...known.map(template)])
}

/** A row as Go writes it: sorted keys, and characters that are special in HTML escaped. */
export function jsonRow(row: Row): string {
  const sorted = Object.fromEntries(Object.entries(row).sort(([a], [b]) => (a < b ? -1 : 1)))
  return stringifyJson(sorted).replace(
    /[<>&\u2028\u2029]/g,
    (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
}

/** Replaces the two-character escapes \t and \n, which people type in shells. */
const unescaped = (s: string): string => s.replaceAll('\\t', '\t').replaceAll('\\n', '\n')

const lines = (all: readonly string[]): string => all.map((l) => `${l}\n`).join('')

/** Aligns rows of cells, whose text may come from other hosts. */
export const alignRows = (rows: readonly (readonly string[])[]): string =>
  align(
    rows.map((row) => row.map((cell) => printable(cell)).join('\t')),
    { least: 0, apart: 3 },
  )

/** `docker top` pads columns to at least 20 characters, with one space between them. */
export const alignTop = (all: readonly string[]): string => align(all, { least: 20, apart: 1 })

/**
 * Aligns columns that are separated by tabs, as docker does with Go's tabwriter. Each has at least `least` characters,
 * with `apart` spaces before the next one.
 */
export function align(all: readonly string[], { least, apart } = { least: 10, apart: 3 }): string {
  const cells = all.map((l) => l.split('\t'))
  const widths: number[] = []
  for (const row of cells) {
    row.slice(0, -1).forEach((c, i) => {
      widths[i] = Math.max(widths[i] ?? least, [...c].length + apart)
    })
  }
  return cells
    .map((row) => {
      const padded = row.map((c, i) => (i === row.length - 1 ? c : c + ' '.repeat(widths[i]! - [...c].length)))
      return `${padded.join('')}\n`
    })
    .join('')
}
