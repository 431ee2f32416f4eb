import type { Readable } from 'node:stream'
import { printable } from '../common/printable.js'
import type { Api } from './api.js'

/** How many lines of a task's log a diagnosis shows, and how many characters of each. */
const LINES_MAX = 5
const LINE_LENGTH_MAX = 200
/** How much of the answer is read, in bytes. The log splits lines at 16 KiB. */
const BYTES_MAX = 256 * 1024
/** How long the task's node has to answer, in ms. */
const TIMEOUT_MS = 3_000

/**
 * The last lines of a task's log, fit for a terminal. They are fetched from the task's node when they are needed: logs
 * may hold secrets, and do not belong in the cluster's state and its backups. Without an answer in time there are none.
 */
export async function lastLogLines(api: Pick<Api, 'stream'>, taskId: string): Promise<string[]> {
  const chunks: Buffer[] = []
  let stream: Readable | undefined
  let timer: NodeJS.Timeout | undefined
  const read = async (): Promise<void> => {
    stream = await api.stream('GET', `/tasks/${taskId}/logs`, {
      query: { stdout: true, stderr: true, tail: LINES_MAX },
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
  return unframed(Buffer.concat(chunks))
    .split(/\r?\n/)
    .filter((line) => line.trim() !== '')
    .slice(-LINES_MAX)
    .map((line) => printable(line, LINE_LENGTH_MAX))
}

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
