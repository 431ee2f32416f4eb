import { once } from 'node:events'
import type { Readable, Writable } from 'node:stream'
import { systemClock } from '../../common/clock.js'
import { logFrames, logLines } from '../../common/log-lines.js'
import type { InspectedContainer } from '../../compose/executor/run-table.js'
import type { Api } from '../api.js'
import type { LogPrinter } from './log-lines.js'

export const OUTPUT = { stdout: true, stderr: true } as const
export type LogQuery = Readonly<Record<string, string | boolean | undefined>>

/** The time up to which a log has been printed. */
export interface LogCursor {
  timeNano: bigint | null
}

interface Target {
  readonly api: Api
  readonly id: string
  readonly printer: LogPrinter
  readonly name: string
}

const TIMESTAMP = /(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)\.(\d{9})(Z|[+-]\d\d:\d\d) /
const TIMESTAMP_BYTES_MAX = 36
const nanoOf = (m: RegExpMatchArray): bigint => BigInt(Date.parse(`${m[1]}${m[3]}`) || 0) * 1_000_000n + BigInt(m[2]!)

export const hasTty = async ({ api, id }: Target): Promise<boolean> =>
  (await api.get<InspectedContainer>(`/containers/${id}/json`)).Config.Tty

/** Prints a container's log. With a cursor, follows it from there, and advances the cursor. */
export async function printLog(target: Target, query: LogQuery, cursor?: LogCursor): Promise<void> {
  const from = cursor?.timeNano ?? null
  const resumed = from === null ? {} : { tail: 'all', since: String(from / 1_000_000_000n) }
  const isTty = await hasTty(target)
  const stream = await target.api.stream('GET', `/containers/${target.id}/logs`, {
    query: { ...OUTPUT, ...query, ...(cursor && { follow: true, timestamps: true, ...resumed }) },
  })
  if (!cursor) return printStream({ ...target, isTty }, stream)
  return printStream({ ...target, isTty }, stream, (entry) => {
    const timestamp = TIMESTAMP.exec(entry.toString('latin1', 0, TIMESTAMP_BYTES_MAX))
    if (timestamp?.index !== 0) return entry
    const time = nanoOf(timestamp)
    if (from !== null && time <= from) return Buffer.alloc(0)
    if (time > (cursor.timeNano ?? 0n)) cursor.timeNano = time
    return query.timestamps ? entry : entry.subarray(timestamp[0].length)
  })
}

/** Prints a log or an attachment until it ends. `convert` gets each entry of a log with timestamps. */
export async function printStream(
  { printer, name, isTty }: Target & { readonly isTty: boolean },
  stream: Readable,
  convert?: (entry: Buffer) => Buffer,
): Promise<void> {
  const out = printer.writer(name, process.stdout)
  const err = printer.writer(name, process.stderr)
  const write = (to: Writable, data: Buffer): unknown => to.write(convert?.(data) ?? data) || once(to, 'drain')
  try {
    if (isTty) for await (const data of convert ? terminalEntries(stream) : stream) await write(out, data)
    else for await (const { isStderr, data } of logFrames(stream)) await write(isStderr ? err : out, data)
  } finally {
    await Promise.all([out, err].map((w) => once(w.end(), 'finish')))
  }
}

/**
 * A terminal's log has no frames, and a line has several entries if it is long or a run has ended in it. A time that
 * the container has printed itself is before that of its entry, or in the future.
 */
async function* terminalEntries(stream: Readable): AsyncGenerator<Buffer> {
  for await (const { line } of logLines(stream, true)) {
    const [first, ...others] = line.matchAll(new RegExp(TIMESTAMP, 'g'))
    let start = 0
    for (const m of others) {
      if (nanoOf(m) < nanoOf(first!) || nanoOf(m) / 1_000_000n > systemClock.now()) continue
      yield Buffer.from(line.slice(start, m.index))
      start = m.index
    }
    yield Buffer.from(`${line.slice(start)}\n`)
  }
}
