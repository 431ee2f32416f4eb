import type { Readable } from 'node:stream'
import { logExcerpt, SEARCHED_LINES } from '../common/log-excerpt.js'
import { printable } from '../common/printable.js'
import type { Api } from './api.js'

/** How many characters of a log line a diagnosis shows. A line of JSON can have its message far from its start. */
const LINE_LENGTH_MAX = 500
/** How much of the answer is read, in bytes. The log splits lines at 16 KiB. */
const BYTES_MAX = 5 * 1024 * 1024
/** How long the task's node has to answer, in ms. */
const TIMEOUT_MS = 3_000

/**
 * Returns the lines that show why a task has failed, fit for a terminal and without the task's values. They are fetched from its node when needed: logs
 * may hold secrets, and do not belong in the cluster's state and its backups. Without an answer in time there are none.
 */
export async function taskLogExcerpt(api: Pick<Api, 'stream'>, taskId: string): Promise<string[]> {
  const chunks: Buffer[] = []
  let stream: Readable | undefined
  let timer: NodeJS.Timeout | undefined
  const read = async (): Promise<void> => {
    stream = await api.stream('GET', `/tasks/${taskId}/logs`, {
      query: { stdout: true, stderr: true, tail: SEARCHED_LINES, redact: true },
    })
    let bytes = 0
    for await (const chunk of stream as AsyncIterable<Buffer>) {
      chunks.push(chunk)
      bytes += chunk.length
      if (bytes >= BYTES_MAX) return
    }
  }
  const timeout = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, TIMEOUT_MS)
  })
  // The task may be gone by now. The diagnosis stands without its log.
  await Promise.race([read().catch(() => {}), timeout])
  clearTimeout(timer)
  stream?.destroy()
  return printableExcerpt(unframed(Buffer.concat(chunks)).split(/\r?\n/))
}

/** Returns the excerpt of a log, fit for a terminal. */
export const printableExcerpt = (log: readonly string[]): string[] =>
  logExcerpt(log).map((line) => printable(line, LINE_LENGTH_MAX))

/** The text of a log stream. That of a task with a terminal has no frames. */
function unframed(bytes: Buffer): string {
  const isHeader = (at: number): boolean =>
    at + 8 <= bytes.length && bytes[at]! <= 2 && bytes.readUIntBE(at + 1, 3) === 0
  if (!isHeader(0)) return bytes.toString()
  const parts: Buffer[] = []
  for (let at = 0; isHeader(at); at += 8 + bytes.readUInt32BE(at + 4))
    parts.push(bytes.subarray(at + 8, at + 8 + bytes.readUInt32BE(at + 4)))
  return Buffer.concat(parts).toString()
}

/** Log lines as they are shown below a diagnosis. */
export const quotedLog = (lines: readonly string[] = []): string[] => lines.map((line) => `    | ${line}`)

/** Splits a line of a log with timestamps and details: "TIME ATTRIBUTES TEXT", where the attributes are URL-encoded pairs. */
export function splitLogLine(line: string): { time: string; attributes: URLSearchParams; text: string } {
  const [head = '', time = '', pairs = ''] = /^(\S*) (\S*) /.exec(line) ?? []
  return { time, attributes: new URLSearchParams(pairs.replaceAll(',', '&')), text: line.slice(head.length) }
}
