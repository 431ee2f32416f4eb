// The search that `service logs`, `stack logs` and `gateway logs` share.
import { once } from 'node:events'
import { type CallOptions, jsonObjects } from '../../common/api/engine-client.js'
import type { LogLineJson, LogSearchItemJson } from '../../common/api/log-search.js'
import { printable } from '../../common/printable.js'
import { type Cli, type Command, collect, Exit } from '../command.js'
import { timestamp } from './session.js'

export interface SearchFlags {
  readonly grep?: readonly string[]
  readonly kept?: boolean
  readonly until?: string
  readonly follow?: boolean
  readonly since?: string
  readonly tail: string
  readonly timestamps?: boolean
}

/** Adds the flags that make a `logs` command a search. */
export const withSearchFlags = (command: Command): Command =>
  command
    .option('--grep <pattern>', 'show lines that match a regular expression (repeatable); implies --kept', collect)
    .option('--kept', 'include the kept lines of removed tasks and lost nodes, and merge all lines by time')
    .option('--until <time>', 'show logs before a timestamp or relative time (e.g. "42m"); implies --kept')

export const isSearch = ({ grep, kept, until }: SearchFlags): boolean =>
  kept === true || grep !== undefined || until !== undefined

interface Search {
  readonly path: string
  readonly query: CallOptions['query']
  /** Returns what is printed for a line after its timestamp, with the line feed. */
  readonly format: (line: LogLineJson) => string
}

/** Prints all lines on standard output, so that a pipe gets them in order. Gaps and warnings go to standard error. */
export async function printSearch(cli: Cli, flags: SearchFlags, { path, query, format }: Search): Promise<void> {
  const { grep: patterns = [], tail, follow } = flags
  // \E ends a \Q that a pattern has left open, and is ignored otherwise.
  const grep = patterns.length > 1 ? patterns.map((pattern) => `(?:${pattern}\\E)`).join('|') : patterns[0]
  const filter = { grep, tail, follow, since: timestamp(flags.since), until: timestamp(flags.until) }
  const api = await cli.api()
  const stream = await api.stream('GET', path, { query: { ...query, ...filter } })
  let output = ''
  const flush = (): void => {
    if (output !== '') cli.out(output, 'raw')
    output = ''
  }
  /** Writes once for each chunk, and reads no faster than the output is taken. */
  async function* chunks(): AsyncGenerator<Buffer> {
    for await (const chunk of stream as AsyncIterable<Buffer>) {
      yield chunk
      flush()
      if (process.stdout.writableNeedDrain) await once(process.stdout, 'drain')
    }
  }
  for await (const object of jsonObjects(chunks())) {
    const item = object as unknown as LogSearchItemJson
    if (item.Type === 'line') {
      output += `${flags.timestamps ? `${item.Time} ` : ''}${format(item)}`
      continue
    }
    flush()
    if (item.Type === 'error') throw new Exit(1, item.Message)
    cli.err(`${item.Type === 'gap' ? 'GAP' : 'WARNING'}: ${printable(item.Message)}\n`)
  }
}

/** Returns a function that pads each prefix to the longest so far. */
export function prefixAligner(): (prefix: string) => string {
  let width = 0
  return (prefix) => {
    width = Math.max(width, prefix.length)
    return printable(prefix).padEnd(width)
  }
}
