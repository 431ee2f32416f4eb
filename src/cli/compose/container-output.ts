import type { Readable } from 'node:stream'
import type { ContainerWatcher } from '../../compose/executor/container-watcher.js'
import type { Row } from '../../compose/executor/run-table.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import { type LogPrinter, shortName } from './log-lines.js'
import { hasTty, type LogCursor, type LogQuery, OUTPUT, printLog, printStream } from './log-stream.js'

interface Reader extends LogCursor {
  /** The number of the container's starts whose output has been requested. */
  starts: number
  reading: Promise<void> | null
}

/**
 * Prints the output of containers through their restarts, each line once. A followed log ends at the next exit with
 * dockerd, and at the last one with Shoal. So a container has one request at a time, which resumes the one before.
 */
export class ContainerOutput {
  readonly #readers = new Map<string, Reader>()

  /** `onEnd` is called whenever a request has ended. */
  constructor(
    private readonly api: Api,
    private readonly states: ContainerWatcher,
    private readonly printer: LogPrinter,
    private readonly query: LogQuery = {},
    private readonly onEnd: (error?: unknown) => void = () => {},
  ) {}

  reading(id: string): Promise<void> | null {
    return this.#readers.get(id)?.reading ?? null
  }

  /** Attaches to the present or next run, which also works without a log. Resolves when no output can be missed. */
  async attach(id: string, container: string): Promise<void> {
    if (this.#readers.has(id)) return
    const row = this.states.table.rows.get(id)
    const starts = (row?.starts ?? 0) + (row?.run === 'running' ? 0 : 1)
    const reader: Reader = { starts, timeNano: null, reading: null }
    const target = { api: this.api, id, printer: this.printer, name: shortName(this.states.project, container) }
    const isTty = hasTty(target)
    const attaching = isTty
      .then(() => this.api.hijack(`/containers/${id}/attach`, { query: { ...OUTPUT, stream: true }, stdin: false }))
      .catch((e: unknown) => (e instanceof ApiError && e.status === 409 ? null : Promise.reject(e)))
    const print = async (socket: Readable | null): Promise<void> => {
      if (socket) return printStream({ ...target, isTty: await isTty }, socket)
      // The daemon refuses to attach to a container that is restarting or paused, so its log is followed instead.
      reader.starts = row?.starts ?? 0
      if (row?.run === 'none') reader.timeNano ??= endOf(row)
      return printLog(target, { tail: '0' }, reader)
    }
    this.#track(id, reader, attaching.then(print))
    await attaching
  }

  /** Follows a container's log from where the flags say. */
  follow(row: Row): void {
    const reader: Reader = { starts: row.starts, timeNano: null, reading: null }
    this.#track(row.id, reader, this.#print(row, reader))
    if (row.run === 'none') reader.timeNano = endOf(row)
  }

  /** To be called for each change of a row that is shown. Requests the output of new runs. */
  update(row: Row, before: Row | undefined = row): void {
    const reader = this.#readers.get(row.id) ?? { starts: 0, timeNano: endOf(row), reading: null }
    // An attachment has no timestamps. It ends with the first run, as does a log that had no lines.
    if (row.endedMs !== before.endedMs) reader.timeNano ??= endOf(row)
    if (reader.reading || reader.starts >= row.starts) return
    reader.starts = row.starts
    reader.timeNano ??= endOf(row)
    // The daemon refuses if the container was removed, or if its log driver keeps no log.
    const printing = this.#print(row, reader).catch((e) => (e instanceof ApiError ? undefined : Promise.reject(e)))
    this.#track(row.id, reader, printing)
  }

  #print({ id, name }: Row, reader: Reader): Promise<void> {
    const { api, printer, states } = this
    return printLog({ api, id, printer, name: shortName(states.project, name) }, this.query, reader)
  }

  #track(id: string, reader: Reader, printing: Promise<void>): void {
    const next = async (error?: unknown): Promise<void> => {
      reader.reading = null
      const row = this.states.table.rows.get(id)
      if (row) this.update(row)
      this.onEnd(error)
      await this.reading(id)
    }
    this.#readers.set(id, reader)
    reader.reading = printing.then(next, next)
  }
}

export const lostConnection = (api: Api): Exit =>
  new Exit(1, `Lost connection to ${api.host}. Containers may still be running.`)

/** Rounded up, since the time of an exit can have fewer digits than that of its last line. */
const endOf = (row: Row): bigint => BigInt(Math.floor(row.endedMs) + 1) * 1_000_000n
