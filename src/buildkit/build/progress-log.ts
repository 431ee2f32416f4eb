import {
  StatusResponse,
  VertexLog,
  type VertexRecord,
  type VertexStatusRecord,
  type VertexWarning,
} from '#proto/buildkit'

/** Keeps a message well below the largest that clients accept. */
const PART_LOG_BYTES = 1024 * 1024
/** Of longer output only the end is kept: between once and twice as many bytes. */
const HALF_BYTES = 2 * 1024 * 1024
/** What an entry takes beside its text. */
const ENTRY_BYTES = 100
/** The build file comes with each warning. Beyond this many bytes in all, warnings are kept without it. */
const SOURCE_BYTES_MAX = 1024 * 1024
const TRUNCATED = '[the beginning of the output was truncated]\n'

export interface ProgressSnapshot {
  readonly vertexes: readonly VertexRecord[]
  readonly statuses: Iterable<VertexStatusRecord>
  readonly logs: readonly VertexLog[]
  readonly warnings: readonly VertexWarning[]
}

/** Progress as messages, each small enough for clients. */
export function statusParts({ vertexes, statuses, logs, warnings }: ProgressSnapshot): StatusResponse[] {
  const parts = [
    StatusResponse.create({ vertexes: [...vertexes], statuses: [...statuses], warnings: [...warnings], logs: [] }),
  ]
  let bytes = 0
  for (const log of logs) {
    if (bytes > 0 && bytes + log.message.length > PART_LOG_BYTES) {
      parts.push(StatusResponse.create())
      bytes = 0
    }
    parts.at(-1)!.logs.push(log)
    bytes += log.message.length
  }
  return parts
}

/** The statuses, logs and warnings of a build, stored for later readers. */
export class ProgressLog {
  /** By id, as only the last status of each counts. */
  readonly statuses = new Map<string, VertexStatusRecord>()
  readonly warnings: VertexWarning[] = []
  #older: VertexLog[] = []
  #newer: VertexLog[] = []
  #newerBytes = 0
  #isTruncated = false
  #sourceBytes = 0

  addLog(log: VertexLog): void {
    if (this.#newerBytes >= HALF_BYTES) {
      this.#isTruncated ||= this.#older.length > 0
      this.#older = this.#newer
      this.#newer = []
      this.#newerBytes = 0
    }
    this.#newer.push(log)
    this.#newerBytes += log.message.length + ENTRY_BYTES
  }

  addWarning(warning: VertexWarning): void {
    this.#sourceBytes += warning.info?.data.length ?? 0
    this.warnings.push(this.#sourceBytes > SOURCE_BYTES_MAX ? { ...warning, info: null } : warning)
  }

  get logs(): readonly VertexLog[] {
    const all = [...this.#older, ...this.#newer]
    return this.#isTruncated ? [VertexLog.create({ ...all[0]!, message: Buffer.from(TRUNCATED) }), ...all] : all
  }
}
