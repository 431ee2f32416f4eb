// Runs shoal-logs (native/logs), so that neither lines nor patterns are processed in the daemon.
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import type { LogPosition } from '#proto'
import { type Clock, internal, invalid, type Timer } from '../../common/index.js'
import { APPENDER_IDLE_MS } from './options.js'

const EXIT_BAD_PATTERN = 2
/** The last millisecond whose nanoseconds fit into an int64. */
const TIME_MS_MAX = 9_223_372_036_853

/** The path of shoal-logs, and the directory of the segments. */
export interface LogPaths {
  readonly program: string
  readonly dir: string
}

function nanoseconds(ms: number): bigint {
  const bounded = Math.min(TIME_MS_MAX, Math.max(0, ms || 0))
  return BigInt(Math.floor(bounded)) * 1_000_000n + BigInt(Math.floor((bounded % 1) * 1e6))
}

function start({ program, dir }: LogPaths, args: readonly string[]): ChildProcessWithoutNullStreams {
  const child = spawn(program, args, { cwd: existsSync(dir) ? dir : '/', env: { TZ: 'UTC0' } })
  // Callers notice both kinds of failure by the end of the output.
  child.on('error', () => {})
  child.stdin.on('error', () => {})
  return child
}

/** The fields of a request in native/logs/append.c. */
export interface AppendRequest {
  readonly logPath: string
  readonly from: LogPosition
  readonly end: number
  readonly sinceMs: number
  readonly segmentName: string
  readonly bytes: number
  readonly bytesMax: number
  readonly lastNs: bigint
}

/** The fields of its response. */
export interface AppendResult {
  readonly status: 'end' | 'more' | 'full'
  readonly offset: number
  readonly bytes: number
  readonly lastNs: bigint
  readonly startOffset: number
  readonly firstNs: bigint
}

/** The process that appends lines to segments. It runs only while there are lines, and takes one request at a time. */
export class Appender {
  #running: { readonly child: ChildProcessWithoutNullStreams; readonly lines: AsyncIterator<string> } | null = null
  #idle: Timer | null = null

  constructor(
    private readonly paths: LogPaths,
    private readonly clock: Clock,
  ) {}

  async append(request: AppendRequest): Promise<AppendResult> {
    this.#idle?.cancel()
    if (!this.#running) {
      const child = start(this.paths, ['append'])
      this.#running = { child, lines: createInterface(child.stdout)[Symbol.asyncIterator]() }
    }
    const source = [
      request.logPath,
      request.from.fileId,
      request.from.offset,
      request.end,
      nanoseconds(request.sinceMs),
    ]
    const target = [request.segmentName, request.bytes, request.bytesMax, request.lastNs]
    this.#running.child.stdin.write(`${[...source, ...target].join(' ')}\n`)
    const response = await this.#running.lines.next()
    const [status, ...fields] = response.done ? ['error', 'shoal-logs has exited'] : response.value.split(' ')
    if (status === 'error') {
      this.stop()
      throw internal('appendFailed', fields.join(' '))
    }
    this.#idle = this.clock.after(APPENDER_IDLE_MS, () => this.stop())
    const [offset, bytes, lastNs, startOffset, firstNs] = fields
    return {
      status: status as AppendResult['status'],
      offset: Number(offset),
      bytes: Number(bytes),
      lastNs: BigInt(lastNs!),
      startOffset: Number(startOffset),
      firstNs: BigInt(firstNs!),
    }
  }

  stop(): void {
    this.#idle?.cancel()
    this.#running?.child.stdin.end()
    this.#running = null
  }
}

/** A range of a file to search, as in native/logs/search.c. */
export interface ScanRange {
  readonly kind: 'segment' | 'log'
  readonly path: string
  readonly containerId: string
  readonly firstMs: number
  readonly sinceMs: number
  readonly offset: number
  readonly end: number
}

export interface ScanOptions {
  readonly pattern: string
  readonly untilMs: number
  readonly tail: number
  /** Sorted by `firstMs`. */
  readonly ranges: readonly ScanRange[]
}

/** Yields the output of a search. The signal kills it. @throws invalid `badPattern` */
export async function* scan(paths: LogPaths, options: ScanOptions, signal?: AbortSignal): AsyncGenerator<Buffer> {
  const { pattern, untilMs, tail, ranges } = options
  signal?.throwIfAborted()
  const child = start(paths, ['search', String(nanoseconds(untilMs)), String(tail)])
  signal?.addEventListener('abort', () => {
    child.kill('SIGKILL')
    child.stdout.destroy()
  })
  const exited = new Promise((resolve) => child.once('close', (code, killer) => resolve(code ?? killer)))
  const stderr = text(child.stderr).catch(String)
  const lines = ranges.map(({ kind, path, containerId, firstMs, sinceMs, offset, end }) =>
    [kind, path, containerId.slice(0, 16), nanoseconds(firstMs), nanoseconds(sinceMs), offset, end].join(' '),
  )
  // As for grep, each line of a pattern is an alternative.
  child.stdin.end(`${[pattern.replaceAll('\n', '|'), ...lines].join('\n')}\n`)
  yield* child.stdout
  const status = await exited
  const message = (await stderr).trim()
  if (status === EXIT_BAD_PATTERN)
    throw invalid(
      'badPattern',
      `invalid pattern ${JSON.stringify(pattern)}: ${message}. Use a simpler regular expression, or \\Q before literal text`,
    )
  if (status !== 0) throw internal('scanFailed', `shoal-logs failed (${String(status)}): ${message}`)
}
