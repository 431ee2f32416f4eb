// Compares the tables of two versions of a manual. Pure.

/** A row that the later version lacks, with the row that has its first cell there, if any. */
export interface ChangedRow {
  readonly page: string
  readonly before: string
  readonly after: string | null
}

/** The texts of pages, by their paths. */
export type Pages = ReadonlyMap<string, string>

/** Returns a page's rows, with links as their text, so that a moved target is no change. */
const rowsOf = (text: string): string[] =>
  text
    .split('\n')
    .filter((line) => line.startsWith('|') && !/^[|\s:-]+$/.test(line))
    .map((line) => line.replace(/\[([^\]]*)\]\([^)]*\)/g, '$1').trim())

const firstCell = (row: string): string => row.split(/(?<!\\)\|/)[1]!

/** Lists the rows that have changed or gone. A row that has only moved, also to another page, is not listed. */
export function changedRows(before: Pages, after: Pages): ChangedRow[] {
  const [known, present] = [before, after].map((pages) => new Set([...pages.values()].flatMap(rowsOf)))
  return [...before].flatMap(([page, text]) => {
    const added = rowsOf(after.get(page) ?? '').filter((row) => !known!.has(row))
    return [...new Set(rowsOf(text))]
      .filter((row) => !present!.has(row))
      .map((row) => ({ page, before: row, after: added.find((other) => firstCell(other) === firstCell(row)) ?? null }))
  })
}
