import type { ComponentChildren, VNode } from 'preact'
import { useState } from 'preact/hooks'
import { Button } from './controls.js'

const PAGE_ROWS = 100

interface TableProps<T> {
  readonly label: string
  readonly rows: readonly T[]
  readonly keyOf: (row: T) => string
  /** The cells by the title of their column. */
  readonly columns: Readonly<Record<string, (row: T) => ComponentChildren>>
  readonly attributesOf?: (row: T) => Record<`data-${string}`, string>
  /** For tables that are shown one below the other, with the same widths. */
  readonly widths?: readonly string[]
  /** How many rows are shown at first. */
  readonly firstRows?: number
}

/** On a narrow screen each row becomes a list of its cells. */
export function Table<T>({ label, rows, keyOf, columns, attributesOf, widths, firstRows }: TableProps<T>): VNode {
  const [limit, setLimit] = useState(firstRows ?? PAGE_ROWS)
  const entries = Object.entries(columns)
  return (
    <div class="card table">
      <table aria-label={label} class={widths && 'fixed'}>
        <thead>
          <tr>
            {entries.map(([title], i) => (
              <th key={title} scope="col" data-title={title} style={{ width: widths?.[i] }}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.slice(0, limit).map((row) => (
            <tr key={keyOf(row)} {...attributesOf?.(row)}>
              {entries.map(([title, cell]) => (
                <td key={title} data-title={title}>
                  <div>{cell(row)}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      <ShowMore hidden={rows.length - limit} onClick={() => setLimit(limit + PAGE_ROWS)} />
    </div>
  )
}

export const ShowMore = ({ hidden, onClick }: { hidden: number; onClick: () => void }): VNode | null =>
  hidden <= 0 ? null : (
    <div class="show-more">
      <Button variant="quiet" onClick={onClick}>
        Show more ({hidden.toLocaleString('en')})
      </Button>
    </div>
  )
