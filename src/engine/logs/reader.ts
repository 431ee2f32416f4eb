import { type FSWatcher, watch } from 'node:fs'
import { basename, dirname } from 'node:path'
import type { Clock, Timer } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { LogEntry, LogQuery } from '../contract.js'
import { parseEntry, parseTime } from './entry.js'
import { findTail, type LogFile, openNewer } from './files.js'
import type { LinePredicate } from './lines.js'

/** Tells whether the process may still write. `onEnd` calls back when it cannot any more. */
export interface LogWriter {
  readonly isWriting: () => boolean
  onEnd(listener: () => void): () => void
}

/** Where a log is, and how many files it can have. */
export interface LogLocation {
  readonly path: string
  readonly maxFiles: number
}

/**
 * Reads a container's log, oldest line first, and with `follow` also new lines (by inotify), across rotations. Ends
 * when the process exits, at `untilMs`, or on abort.
 *
 * Files stay open from discovery until EOF, so that a rename or unlink does not affect the reader. Newer files are
 * opened before the last one is read: once a newer file exists, the older one no longer grows and its EOF is final.
 */
export async function* readLog(
  { path, maxFiles }: LogLocation,
  query: LogQuery,
  writer: LogWriter,
  modules: { readonly clock: Clock; readonly signal: AbortSignal; readonly logger: Logger },
): AsyncGenerator<LogEntry> {
  const { clock, signal, logger } = modules
  if (query.tail === 0 && !query.follow) return
  const wants = (entry: LogEntry): boolean =>
    (entry.stream === 'stdout' ? query.stdout : query.stderr) &&
    (query.sinceMs === null || parseTime(entry.time) >= query.sinceMs)
  const isPast = (entry: LogEntry): boolean => query.untilMs !== null && parseTime(entry.time) > query.untilMs
  const parse = (line: Buffer): LogEntry | null => {
    const entry = parseEntry(line)
    return entry && wants(entry) ? entry : null
  }

  // Without a condition every complete line counts, and need not be parsed.
  const isWanted =
    query.stdout && query.stderr && query.sinceMs === null && query.untilMs === null
      ? isComplete
      : (line: Buffer): ReturnType<LinePredicate> => {
          const entry = parseEntry(line)
          if (!entry) return false
          // One writer stamps and appends all lines, so they are in the order of their times.
          if (query.sinceMs !== null && parseTime(entry.time) < query.sinceMs) return 'tooOld'
          return wants(entry) && !isPast(entry)
        }

  // Watch before the first scan, so that no later write is missed.
  const watcher = query.follow
    ? new LogWatcher(path, writer, signal, query.untilMs === null ? null : { clock, ms: query.untilMs })
    : null
  let files: LogFile[] = []
  // The process may write more lines while the last ones are read.
  let remaining = query.follow ? Infinity : (query.tail ?? Infinity)
  try {
    files = (await openNewer(path, maxFiles, null)).files
    // Files that are older than wanted are not read. That matters most for compressed ones.
    if (query.sinceMs !== null)
      while (files.length > 1 && (await files[0]!.isBefore(query.sinceMs))) await files.shift()!.close()
    if (query.tail !== null) {
      const from = await findTail(files, query.tail, isWanted)
      for (const unwanted of files.splice(0, from.file)) await unwanted.close()
      if (files[0]) files[0].at = from.at
    } else if (query.sinceMs !== null && files[0]) files[0].at = await files[0].offsetBefore(query.sinceMs)
    for (;;) {
      const wasWriting = watcher !== null && writer.isWriting()
      const last = files.at(-1) ?? null
      if (watcher && !(await last?.isAt(path))) {
        const newer = await openNewer(path, maxFiles, last)
        files.push(...newer.files)
        if (last && !newer.isFound && newer.files.length > 0)
          logger.warn('log reader fell behind rotation; skipping deleted lines', {
            path,
          })
      }
      for (;;) {
        const file = files[0]
        if (!file) break
        for await (const line of file.readToEnd()) {
          if (signal.aborted) return
          const entry = parse(line)
          if (!entry) continue
          if (isPast(entry)) return
          yield entry
          if (--remaining === 0) return
        }
        if (file.damage !== null)
          logger.warn('compressed log file is corrupt; skipping the rest of it', {
            path,
            error: file.damage,
          })
        if (files.length === 1) break
        files.shift()
        await file.close()
      }
      if (signal.aborted || !watcher) return
      // The last file that was seen is read to its end. If there are newer ones by now, they follow.
      if (files[0] !== undefined && files[0] !== last) continue
      if (!wasWriting) return
      if (query.untilMs !== null && clock.now() > query.untilMs) return
      await watcher.wait()
    }
  } finally {
    watcher?.close()
    for (const file of files) await file.close()
  }
}

/** Whether a crash has cut the line short: a complete one is `{…}`. */
const isComplete = (line: Buffer): boolean => line[0] === 0x7b && line[line.length - 1] === 0x7d

/** Wakes the reader when the log directory changes, the process exits, or the signal aborts. */
class LogWatcher {
  readonly #watcher: FSWatcher
  readonly #off: () => void
  readonly #notify = (): void => {
    this.#isNotified = true
    this.#wake?.()
  }
  readonly #timer: Timer | null
  #isNotified = false
  #wake: (() => void) | null = null

  constructor(
    path: string,
    writer: LogWriter,
    private readonly signal: AbortSignal,
    until: { readonly clock: Clock; readonly ms: number } | null,
  ) {
    this.#timer = until ? until.clock.after(Math.max(0, until.ms - until.clock.now()) + 1, this.#notify) : null
    const name = basename(path)
    this.#watcher = watch(dirname(path), { persistent: false }, (_, changed) => {
      if (changed === null || changed.startsWith(name)) this.#notify()
    })
    this.#watcher.on('error', this.#notify) // the directory is gone, and so is the container
    this.#off = writer.onEnd(this.#notify)
    signal.addEventListener('abort', this.#notify, { once: true })
  }

  async wait(): Promise<void> {
    if (!this.#isNotified)
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    this.#wake = null
    this.#isNotified = false
  }

  close(): void {
    this.#watcher.close()
    this.#timer?.cancel()
    this.#off()
    this.signal.removeEventListener('abort', this.#notify)
  }
}
