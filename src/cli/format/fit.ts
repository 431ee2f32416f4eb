import { clipped, printable } from '../../common/printable.js'
import { align, type ListFormat, NOTE, type Row } from './table.js'

/** How a table shrinks on a narrow terminal. Other columns are never changed. */
export interface Narrowing {
  /** Columns that may be left out, the least useful first. */
  readonly optional: readonly string[]
  /** Columns whose values may be cut. */
  readonly shortenable: readonly string[]
  /** The column that is replaced by the rows' notes, which are printed in full below each row. */
  readonly noted?: string
}

/** A column is left out before another is cut to fewer characters than this. */
const CUT_WIDTH_MIN = 16
const GAP = 2
const NOTE_INDENT = '      '

/** The default table for a terminal of `width` columns; null if it needs no change. */
export function fitTable(
  rows: readonly Row[],
  { columns, shown }: Pick<ListFormat, 'columns' | 'shown'>,
  { optional, shortenable, noted }: Narrowing,
  width: number,
): string | null {
  const values = (column: string): string[] => rows.map((row) => printable(String(row[column] ?? '')))
  const lines = (names: readonly string[], cell: (text: string, column: string) => string): string[] =>
    [columns, ...rows].map((row) => names.map((c) => cell(printable(String(row[c] ?? '')), c)).join('\t'))
  const fits = align(lines(shown, (text) => text))
    .split('\n')
    .every((line) => [...line].length <= width)
  if (fits && !rows.some((row) => row[NOTE])) return null

  const widths = new Map<string, number>()
  for (const column of shown) {
    if (column === noted || (rows.length > 0 && values(column).every((v) => v === ''))) continue
    widths.set(
      column,
      values(column).reduce((most, v) => Math.max(most, [...v].length), columns[column]!.length),
    )
  }
  const least = (column: string): number =>
    Math.min(widths.get(column)!, shortenable.includes(column) ? CUT_WIDTH_MIN : Number.POSITIVE_INFINITY)
  const total = (of: (column: string) => number): number =>
    [...widths.keys()].reduce((sum, column) => sum + of(column) + GAP, -GAP)
  for (const column of optional) if (total(least) > width) widths.delete(column)
  while (total((column) => widths.get(column)!) > width) {
    const [widest] = [...widths].filter(([column, w]) => w > least(column)).sort((a, b) => b[1] - a[1])
    if (!widest) break
    widths.set(widest[0], widest[1] - 1)
  }

  const cells = lines([...widths.keys()], (text, column) => clipped(text, widths.get(column)!))
  return align(cells, { least: 0, apart: GAP })
    .split('\n')
    .slice(0, -1)
    .flatMap((line, i) => [line.trimEnd(), ...wrapped(rows[i - 1]?.[NOTE] ?? '', width)])
    .map((line) => `${line}\n`)
    .join('')
}

/** A note as indented lines, broken between words where possible. */
function wrapped(note: string, width: number): string[] {
  const lineMax = Math.max(CUT_WIDTH_MIN, width - NOTE_INDENT.length)
  const pieces = printable(note).match(new RegExp(`\\S.{0,${lineMax - 1}}(?= |$)|\\S{${lineMax}}`, 'gu')) ?? []
  return pieces.map((piece) => `${NOTE_INDENT}${piece.trimEnd()}`)
}
