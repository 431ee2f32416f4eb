import {
  entryDetails,
  entryLabel,
  entryLogLines,
  TIMELINE_KINDS,
  TIMELINE_LIMIT,
  type TimelineEntryJson,
  type TimelineJson,
} from '../../common/api/timeline.js'
import { timeText } from '../../common/clock.js'
import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit } from '../command.js'
import { timestamp } from '../container/session.js'
import { compile } from '../format/template.js'

type TimelineFlags = { readonly json?: boolean; readonly logs?: boolean } & Readonly<
  Partial<
    Record<
      'format' | 'since' | 'until' | 'kind' | 'severity' | 'stack' | 'service' | 'node' | 'search' | 'limit',
      string
    >
  >
>

const joined = (value: string, earlier?: string): string => (earlier === undefined ? value : `${earlier},${value}`)

/** `timeline` lists what has happened in the swarm, oldest first. */
export function registerTimeline(parent: Command, cli: Cli): void {
  parent
    .command('timeline')
    .description('Show what has happened in the swarm in the last week')
    .option('--format <format>', "format each entry: 'json' or a Go template")
    .option('--json', 'print the entries as one JSON array')
    .option('--kind <kinds>', `show only these kinds: ${TIMELINE_KINDS.join(', ')}`, joined)
    .option('-n, --limit <count>', `show only the newest entries (default ${TIMELINE_LIMIT})`)
    .option('--logs', 'show the last log lines of failed tasks')
    .option('--node <names>', 'show only entries about these nodes', joined)
    .option('--search <words>', 'show only entries that have these words')
    .option('--service <names>', 'show only entries about these services', joined)
    .option('--severity <level>', 'show only entries of at least this severity: info, warning, critical')
    .option('--since <time>', 'show entries since a timestamp or relative time (e.g. "12h")')
    .option('--stack <names>', 'show only entries about these stacks, or patterns such as "pr-*"', joined)
    .option('--until <time>', 'show entries before a timestamp or relative time')
    .action(async (flags: TimelineFlags) => {
      for (const [flag, value] of Object.entries(flags))
        if (typeof value === 'string' && value.trim() === '') throw new Exit(1, `invalid --${flag}: it is empty`)
      const { json, format, ...filters } = flags
      if (json && format) throw new Exit(1, 'conflicting options: use either --json or --format')
      const template = format === 'json' ? JSON.stringify : format && format !== 'table' ? compile(format) : null
      const query = {
        ...filters,
        since: timestamp(flags.since),
        until: timestamp(flags.until),
        ...(!json && !template && { incidents: '1' }),
      }
      const { Entries, Truncated } = await (await cli.api()).get<TimelineJson>('/shoal/timeline', query)
      if (json) cli.out(`${JSON.stringify(Entries, null, 2)}\n`)
      else if (template) for (const entry of Entries) cli.out(`${template(entry)}\n`)
      else cli.out(timelineText(Entries))
      if (Truncated)
        cli.err(`Only the newest ${Entries.length} entries are shown: use --until, a filter or a higher --limit.\n`)
    })
}

/** A longer subject does not widen its column. */
const COLUMN_WIDTH_MAX = 40

/** A table, with each entry's log lines below it. */
export function timelineText(entries: readonly TimelineEntryJson[]): string {
  const rows = [
    ['TIME', 'SEVERITY', 'KIND', 'SUBJECT', 'MESSAGE'],
    ...entries.map((e) => {
      const details = entryDetails(e, (ms) => timeText(ms).slice(11)).join('; ')
      const severity = entryLabel(e)
      const cells = [
        timeText(Date.parse(e.Time)),
        severity,
        e.Kind,
        `${e.Subject.Type} ${e.Subject.Name}`,
        `${e.Message}${details && ` [${details}]`}`,
      ]
      return cells.map((cell) => printable(cell))
    }),
  ]
  const widths = rows[0]!.map((_, i) => Math.min(COLUMN_WIDTH_MAX, Math.max(...rows.map((row) => row[i]!.length))))
  const lines = rows.flatMap((row, n) => [
    row
      .map((cell, i) => cell.padEnd(widths[i]!))
      .join('   ')
      .trimEnd(),
    ...(n > 0 ? entryLogLines(entries[n - 1]!) : []).map((line) => `    | ${printable(line)}`),
  ])
  return `${lines.join('\n')}\n`
}
