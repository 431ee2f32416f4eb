import {
  type StatusResponse,
  type Timestamp,
  VertexLog,
  VertexRecord,
  VertexStatusRecord,
  VertexWarning,
} from '#proto/buildkit'
import type { BuildFile, BuildWarning } from '../../build/graph.js'
import type { BuildProgress, Vertex, VertexStatus } from '../../build/progress.js'
import type { Clock, Timer } from '../../common/index.js'
import { timestamp } from '../wire/timestamp.js'
import { ProgressLog, type ProgressSnapshot, statusParts } from './progress-log.js'

/** Clients redraw at most ten times a second. */
const SEND_INTERVAL_MS = 100
/** The most output that is buffered for a slow reader. The rest is dropped, with a notice. */
const PENDING_BYTES_MAX = 8 * 1024 * 1024
const CLIPPED = '\n[output clipped: it came faster than the client reads]\n'

/** Receives one progress message, and resolves when it can take more. */
export type StatusReader = (part: StatusResponse) => Promise<void>

/**
 * Collects a build's progress for its client. It is buffered until it is read, since the Status call may come late. A
 * second reader gets a replay, and then the live updates.
 */
export class Progress implements BuildProgress {
  readonly #vertices = new Map<string, VertexRecord>()
  /** When each step that has not ended began. */
  readonly #begun = new Map<string, Timestamp>()
  #pending = new PendingProgress()
  #log = new ProgressLog()
  readonly #readers = new Set<StatusReader>()
  #timer: Timer | null = null
  #sentAt = Number.NEGATIVE_INFINITY
  #sending: Promise<void> = Promise.resolve()
  #isSending = false
  #isFinished = false
  #wasRead = false
  readonly #ends = new Set<() => void>()

  constructor(private readonly clock: Clock) {}

  get isUntouched(): boolean {
    return this.#vertices.size === 0 && !this.#isFinished
  }

  /** The step that carries a Dockerfile's warnings: clients show each warning with a step. */
  get firstVertex(): string {
    return [...this.#vertices.keys()][0] ?? ''
  }

  get vertices(): readonly VertexRecord[] {
    return [...this.#vertices.values()]
  }

  start({ id, name, inputs }: Vertex): void {
    this.#change(VertexRecord.create({ digest: id, name, inputs: [...inputs], started: this.#now() }))
  }

  end(id: string, { isCached, error }: { readonly isCached: boolean; readonly error: string }): void {
    const vertex = this.#vertices.get(id)
    if (vertex) this.#change({ ...vertex, cached: isCached, error, completed: this.#now() })
  }

  status(vertex: string, { id, current, total, isDone }: VertexStatus): void {
    const key = `${vertex} ${id}`
    const now = this.#now()
    const started = this.#begun.get(key) ?? now
    if (isDone) this.#begun.delete(key)
    else this.#begun.set(key, started)
    const status = VertexStatusRecord.create({
      id,
      vertex,
      current: current ?? 0,
      total: total ?? 0,
      timestamp: now,
      started,
      completed: isDone ? now : null,
    })
    this.#pending.statuses.set(key, status)
    this.#log.statuses.set(key, status)
    this.#scheduleFlush()
  }

  log(vertex: string, stream: 'stdout' | 'stderr', data: Uint8Array): void {
    const log = VertexLog.create({
      ...{ vertex, stream: stream === 'stdout' ? 1 : 2, message: data },
      timestamp: this.#now(),
    })
    this.#log.addLog(log)
    const waiting = this.#pending
    if (waiting.isClipped) return
    waiting.logBytes += data.length
    waiting.isClipped = waiting.logBytes > PENDING_BYTES_MAX
    waiting.logs.push(waiting.isClipped ? { ...log, message: Buffer.from(CLIPPED) } : log)
    this.#scheduleFlush()
  }

  warn(vertex: string, warning: BuildWarning, file: BuildFile): void {
    const [first] = warning.ranges
    const line = first ? ` (line ${first.start})` : ''
    this.addWarning(
      VertexWarning.create({
        vertex,
        level: 1,
        short: Buffer.from(`${warning.rule}: ${warning.text}${line}`),
        detail: [Buffer.from(warning.description)],
        url: warning.url,
        info: { filename: file.name, data: Buffer.from(file.text), language: 'Dockerfile' },
        ranges: warning.ranges.map(({ start, end }) => ({
          start: { line: start, character: 0 },
          end: { line: end, character: 0 },
        })),
      }),
    )
  }

  addWarning(warning: VertexWarning): void {
    this.#pending.warnings.push(warning)
    this.#log.addWarning(warning)
    this.#scheduleFlush()
  }

  /** Passes the progress to a reader. Resolves when it has taken the last part, or when the signal aborts. */
  async read(reader: StatusReader, signal: AbortSignal): Promise<void> {
    // The first reader gets everything from what was collected.
    if (this.#wasRead) await this.#replay(reader)
    this.#wasRead = true
    this.#readers.add(reader)
    this.#scheduleFlush()
    await new Promise<void>((resolve) => {
      this.#ends.add(resolve)
      signal.addEventListener('abort', () => resolve(), { once: true })
      if (signal.aborted || this.#isFinished) resolve()
    })
    if (!signal.aborted) await this.#flush()
    this.#readers.delete(reader)
  }

  /** Replays to a late reader what the others have received. */
  #replay(reader: StatusReader): Promise<void> {
    // Serialized with the regular sends, so that each entry is sent once.
    this.#sending = this.#sending.then(async () => {
      const { logs, warnings } = this.#pending
      const later = new Set(logs)
      const all = this.#reported()
      this.#readers.add(reader)
      const known = {
        ...all,
        logs: all.logs.filter((l) => !later.has(l)),
        warnings: all.warnings.slice(0, all.warnings.length - warnings.length),
      }
      for (const part of statusParts(known)) await reader(part).catch(() => {})
    })
    return this.#sending
  }

  #reported(): ProgressSnapshot {
    const { statuses, logs, warnings } = this.#log
    return { vertexes: this.vertices, statuses: statuses.values(), logs, warnings }
  }

  /** Hands over what the build reported, once it has ended: the last state of each part, and the end of long output. */
  takeReported(): ProgressSnapshot {
    const reported = this.#reported()
    this.#log = new ProgressLog()
    return reported
  }

  /** Ends the progress. Steps that were not done get `error`. */
  finish(error = 'context canceled'): void {
    // Clients would show a step without an end as running for ever.
    for (const [id, vertex] of this.#vertices) if (!vertex.completed) this.end(id, { isCached: false, error })
    this.#isFinished = true
    for (const end of this.#ends) end()
  }

  #change(vertex: VertexRecord): void {
    this.#vertices.set(vertex.digest, vertex)
    this.#pending.vertices.push(vertex)
    this.#scheduleFlush()
  }

  #scheduleFlush(): void {
    if (this.#timer || this.#isSending || this.#readers.size === 0) return
    const wait = Math.max(0, this.#sentAt + SEND_INTERVAL_MS - this.clock.monotonic())
    this.#timer = this.clock.after(wait, () => void this.#flush())
  }

  /** Sends one part at a time. While a slow reader takes one, the next grows. */
  #flush(): Promise<void> {
    this.#timer?.cancel()
    this.#timer = null
    this.#sending = this.#sending.then(async () => {
      const parts = this.#pending.take()
      if (parts.length === 0 || this.#readers.size === 0) return
      this.#pending = new PendingProgress()
      this.#isSending = true
      for (const part of parts) await Promise.all([...this.#readers].map((reader) => reader(part).catch(() => {})))
      this.#isSending = false
      this.#sentAt = this.clock.monotonic()
      if (!this.#pending.isEmpty) this.#scheduleFlush()
    })
    return this.#sending
  }

  #now(): Timestamp {
    return timestamp(this.clock.now())
  }
}

class PendingProgress {
  readonly vertices: VertexRecord[] = []
  /** By id, as only the last status of each counts. */
  readonly statuses = new Map<string, VertexStatusRecord>()
  readonly logs: VertexLog[] = []
  readonly warnings: VertexWarning[] = []
  logBytes = 0
  isClipped = false

  get isEmpty(): boolean {
    return this.vertices.length + this.statuses.size + this.logs.length + this.warnings.length === 0
  }

  take(): StatusResponse[] {
    if (this.isEmpty) return []
    const { vertices: vertexes, statuses, logs, warnings } = this
    return statusParts({ vertexes, statuses: statuses.values(), logs, warnings })
  }
}
