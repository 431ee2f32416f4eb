import { type FSWatcher, watch } from 'node:fs'
import { dirname } from 'node:path'
import { LogGap, type LogOrigin, type LogPosition } from '#proto'
import { type Clock, Mutex } from '../../common/index.js'
import { type LocalLog, type LogFile, openNewer } from '../../engine/index.js'
import type { Appender } from './log-program.js'
import { DELETED_FILES_MAX, SEGMENT_BUDGET_SHARE, SEGMENT_BYTES_MAX, SEGMENT_RETENTION_SHARE } from './options.js'
import { type NamedContainer, originOf } from './origin.js'
import { type Segment, wholeMs } from './segment-file.js'
import { type SegmentStore, segmentFileName } from './segment-store.js'

/** After this many writes between two collections, the directory is polled at this interval in ms instead of watched. */
const WATCHED_WRITES_MAX = 20
const POLL_MS = 100

export interface CollectorModules {
  readonly store: SegmentStore
  readonly appender: Appender
  readonly clock: Clock
  /** Asks for a call of `collect`: after the usual delay, or at once. */
  readonly schedule: (collector: ContainerCollector, isUrgent: boolean) => void
}

/** A file that is not collected to its end. */
interface PendingFile {
  readonly file: LogFile
  /** Whether rotation has deleted unread lines before it. */
  followsGap: boolean
}

/**
 * Appends one container's lines to segments. It holds the log's files open until it has read them, so neither rotation nor
 * the container's removal waits for it. Each block has its position in the log, where a restarted daemon continues.
 */
export class ContainerCollector {
  /** Null until the leader has named the container's service. */
  origin: LogOrigin | null = null
  isRemoved = false
  /** Oldest first. The last one stays, since it may grow. */
  readonly #files: PendingFile[] = []
  readonly #opening = new Mutex()
  #stopWatching: (() => void) | null = null
  #isPolling = false
  #writes = 0
  #isClosed = false
  #hasResumed = false
  #position: LogPosition | null = null
  #sequence = 0
  #lastMs = 0
  /** The segment that takes the next lines. One from before a restart never does: its copy may be longer. */
  #current: { readonly segment: Segment; readonly startedMs: number; lastNs: bigint } | null = null

  constructor(
    readonly container: NamedContainer,
    private readonly log: LocalLog,
    private readonly modules: CollectorModules,
  ) {
    this.#watch()
    this.applyPolicy()
  }

  /** Takes the service's current stack and label. A service that the policy no longer lists stays as it was. */
  applyPolicy(): void {
    const origin = originOf(this.container, this.modules.store.state.policy!)
    if (origin && origin.service!.stack !== this.origin?.service?.stack) this.#current = null
    if (origin) this.origin = { ...origin, attributes: this.log.attributes }
    this.checkFiles()
    this.modules.schedule(this, false)
  }

  /** Opens new files in the background. `collect` repeats that, and reports errors. */
  checkFiles(): void {
    this.#openNewFiles().catch(() => {})
  }

  /** Appends the next lines, with the store's lock held. Resolves to whether more are waiting. */
  async collect(): Promise<boolean> {
    this.#watch()
    await this.#openNewFiles()
    if (this.#isClosed) return false
    if (!this.#hasResumed) await this.#resume()
    const isKept = this.origin !== null && !this.origin.service!.isExcluded
    const excess = this.#files.length - this.log.maxFiles - (isKept ? DELETED_FILES_MAX : 0)
    if (excess > 0) {
      await this.#dropFiles(excess)
      this.#files[0]!.followsGap = true
    }
    const [pending, newer] = this.#files
    if (!pending || !isKept) return false
    if (await this.#collectFile(pending)) return true
    // The end of a file is final only if a newer one existed before it was read.
    if (newer) await this.#dropFiles(1)
    return newer !== undefined
  }

  /** The lines from the last collected one until a time. */
  gapUntil(untilMs: number): LogGap {
    return LogGap.create({ origin: this.origin, fromMs: Math.min(this.#lastMs || untilMs, untilMs), untilMs })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#stopWatching?.()
    await this.#opening.run(() => this.#dropFiles(this.#files.length))
  }

  /** Watches the directory, so that an idle container costs nothing. */
  #watch(): void {
    this.#writes = 0
    if (this.#isClosed || (this.#stopWatching && !this.#isPolling)) return
    this.#stopWatching?.()
    this.#isPolling = false
    try {
      const watcher: FSWatcher = watch(dirname(this.log.path), { persistent: false }, (event) => {
        if (event === 'rename') this.checkFiles()
        if (++this.#writes > WATCHED_WRITES_MAX) this.#poll()
        this.modules.schedule(this, false)
      })
      watcher.on('error', () => this.#poll())
      this.#stopWatching = () => watcher.close()
    } catch {
      this.#poll() // the host has no inotify watches left, or the container is gone
    }
  }

  /** Polls for rotations until the next collection. An event for each line would cost more than its compression. */
  #poll(): void {
    this.#stopWatching?.()
    this.#isPolling = true
    const timer = this.modules.clock.every(POLL_MS, () => this.checkFiles())
    this.#stopWatching = () => timer.cancel()
    this.modules.schedule(this, false)
  }

  #openNewFiles(): Promise<void> {
    return this.#opening.run(async () => {
      const { path, maxFiles } = this.log
      const last = this.#files.at(-1)?.file ?? null
      if (this.#isClosed || (await last?.isAt(path))) return
      const { files, isFound } = await openNewer(path, maxFiles, last)
      if (!files[0]) return
      const hasGap = last !== null && !isFound && !(maxFiles === 1 && (await last.wasReplacedBy(files[0])))
      this.#files.push(...files.map((file, i) => ({ file, followsGap: hasGap && i === 0 })))
      this.modules.schedule(this, last !== null)
    })
  }

  async #dropFiles(count: number): Promise<void> {
    for (const { file } of this.#files.splice(0, count)) await file.close()
  }

  /** Finds the place after the container's last segment. */
  async #resume(): Promise<void> {
    const segments = this.modules.store.ofContainer(this.container.id)
    const last = segments.findLast(({ end }) => end !== null)
    const starts = last ? await Promise.all(this.#files.map(({ file }) => file.firstLine())) : []
    this.#hasResumed = true
    this.#sequence = segments.at(-1)?.header.sequence ?? 0
    if (!last) return
    this.origin ??= last.header.origin
    this.#position = last.end
    this.#lastMs = last.lastMs
    const index = starts.findIndex((start) => start?.fileId === last.end!.fileId)
    if (index >= 0) return this.#dropFiles(index)
    // Rotation has deleted that file, or a power failure has. In the second case older files remain, which follow no gap.
    const newer = this.#files[starts.findIndex((start) => !start || start.timeMs >= last.lastMs)]
    if (newer) newer.followsGap = true
  }

  /** Appends the next lines of one file. Resolves to whether it has more. */
  async #collectFile(pending: PendingFile): Promise<boolean> {
    const { store, appender } = this.modules
    const { file } = pending
    const start = await file.firstLine()
    if (!start) return false
    const { fileId } = start
    // A power failure may have shortened the file. It is then collected again, and searches drop the duplicates.
    const isContinued = this.#position?.fileId === fileId && (await file.isLineStart(this.#position.offset))
    const from = isContinued ? this.#position! : { fileId, offset: 0 }
    const end = await file.endOfLines()
    if (from.offset >= end) return false
    const current = await this.#takeSegment(pending.followsGap ? this.gapUntil(start.timeMs) : null)
    const { segment } = current
    try {
      const result = await appender.append({
        logPath: file.procPath,
        from,
        end,
        sinceMs: Math.max(store.state.expiredMs, store.state.deletionOf(this.origin!).localMs),
        segmentName: segmentFileName(segment.id),
        bytes: segment.bytes,
        bytesMax: Math.min(SEGMENT_BYTES_MAX, Math.floor(store.state.policy!.budgetBytes * SEGMENT_BUDGET_SHARE)),
        lastNs: current.lastNs,
      })
      this.#position = { fileId, offset: result.offset }
      if (result.status !== 'full') this.#current = { ...current, lastNs: result.lastNs }
      if (result.bytes > segment.bytes) {
        pending.followsGap = false
        this.#lastMs = wholeMs(result.lastNs)
        await store.commit(segment, {
          ...(!segment.start && { start: { fileId, offset: result.startOffset }, firstMs: wholeMs(result.firstNs) }),
          bytes: result.bytes,
          lastMs: this.#lastMs,
          end: this.#position,
        })
      }
      return result.status !== 'end'
    } finally {
      if (!store.segments.has(segment.id)) await store.remove(segment.id)
    }
  }

  /** Returns the segment for the next lines. It becomes the current one again only after a successful append. */
  async #takeSegment(gap: LogGap | null): Promise<{ segment: Segment; startedMs: number; lastNs: bigint }> {
    const { store, clock } = this.modules
    const current = this.#current
    this.#current = null
    const oldestMs = clock.monotonic() - store.state.policy!.retentionMs * SEGMENT_RETENTION_SHARE
    if (current && !gap && current.startedMs > oldestMs && store.segments.get(current.segment.id) === current.segment)
      return current
    const deletionMs = store.state.deletionOf(this.origin!).timeMs
    const segment = await store.create({ origin: this.origin, sequence: ++this.#sequence, deletionMs, gap })
    return { segment, startedMs: clock.monotonic(), lastNs: 0n }
  }
}
