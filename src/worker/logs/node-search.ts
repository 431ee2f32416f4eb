import {
  type LogGap,
  LogListing,
  type LogListRequest,
  type LogOrigin,
  type LogPosition,
  type LogReply,
  type LogScanRequest,
  type LogScanSource,
} from '#proto'
import type { Clock } from '../../common/index.js'
import { type LocalLog, type LogFile, openNewer } from '../../engine/index.js'
import type { LogContainers } from './collectors.js'
import { type LogPaths, type ScanRange, scan } from './log-program.js'
import { SCAN_PROGRESS_MS } from './options.js'
import { isSelected, originOf } from './origin.js'
import { type SegmentStore, segmentFileName } from './segment-store.js'

export interface SearchModules {
  readonly paths: LogPaths
  readonly store: SegmentStore
  readonly containers: LogContainers
  readonly clock: Clock
}

type Source = ScanRange & LogScanSource

/** A part of a container's log that is not scanned. Without `from`, it begins with the log. */
interface SkippedRange {
  readonly from: LogPosition | null
  readonly to: LogPosition | null
}

/** One search on this node: in segments, and in those parts of containers' logs that are in no segment here. */
export class NodeSearch {
  readonly #files: LogFile[] = []
  readonly #containerSources: Source[] = []
  /** By segment id, with the sizes at the time of the listing. */
  readonly #segmentSources = new Map<string, Source>()
  #scan: { readonly output: AsyncGenerator<Buffer>; readonly abort: AbortController } | null = null
  #nextOutput: Promise<IteratorResult<Buffer>> | null = null

  constructor(
    private readonly request: LogListRequest,
    private readonly modules: SearchModules,
  ) {}

  get isScanning(): boolean {
    return this.#scan !== null
  }

  async list(): Promise<LogListing> {
    const { containers } = this.modules
    const { selector, policy, isFollowing } = this.request
    const listing = LogListing.create({ segments: [], gaps: [], positions: {}, unreadableTasks: [] })
    // Nothing is awaited until all ranges are known, so that no line falls between a segment and a log.
    if (!isFollowing) this.#listSegments(listing)
    const logs = containers.list().flatMap((container) => {
      const origin = originOf(container, policy!)
      if (!origin || !isSelected(selector!, origin)) return []
      return { origin, log: containers.localLog(container.id), skipped: this.#skippedRange(container.id) }
    })
    for (const { origin, log, skipped } of logs) {
      const end = log && (await this.#openLog({ ...origin, attributes: log.attributes }, log, skipped))
      if (end) listing.positions[origin.containerId] = end
      if (!log) listing.unreadableTasks.push(origin.taskName)
    }
    listing.isKnown ||= logs.length > 0
    listing.hasContainerLines = this.#containerSources.length > 0
    return listing
  }

  startScan({ segmentIds, pattern, tail }: LogScanRequest): LogScanSource[] {
    this.#stopScan()
    const ranges = [...this.#containerSources, ...segmentIds.flatMap((id) => this.#segmentSources.get(id) ?? [])]
    ranges.sort((a, b) => a.firstMs - b.firstMs)
    const abort = new AbortController()
    const options = { pattern, tail, ranges, untilMs: this.request.untilMs }
    this.#scan = { abort, output: scan(this.modules.paths, options, abort.signal) }
    return ranges.map(({ origin, segmentId }) => ({ origin, segmentId }))
  }

  /** The scan's next output. An empty reply tells the manager that this node is still working. */
  async next(): Promise<Partial<LogReply>> {
    const running = this.#scan
    if (!running) return { isEnd: true }
    this.#nextOutput ??= running.output.next()
    const output = this.#nextOutput
    const result = await new Promise<IteratorResult<Buffer> | null>((resolve, reject) => {
      const timer = this.modules.clock.after(SCAN_PROGRESS_MS, () => resolve(null))
      void output.then(resolve, reject).finally(() => timer.cancel())
    })
    if (!result || this.#scan !== running) return {}
    this.#nextOutput = null
    if (!result.done) return { data: result.value }
    this.#stopScan()
    return { isEnd: true }
  }

  async close(): Promise<void> {
    this.#stopScan()
    for (const file of this.#files.splice(0)) await file.close()
  }

  #stopScan(): void {
    this.#scan?.abort.abort()
    this.#scan = null
    this.#nextOutput = null
  }

  #listSegments(listing: LogListing): void {
    const { store } = this.modules
    const { selector, sinceMs, untilMs } = this.request
    const overlaps = (firstMs: number, lastMs: number): boolean => firstMs <= untilMs && lastMs + 1 > sinceMs
    const gaps: LogGap[] = store.state.gaps.filter(({ origin }) => isSelected(selector!, origin!))
    listing.isKnown = gaps.length > 0
    for (const { id, header, headerBytes, bytes, firstMs, lastMs } of store.segments.values()) {
      const origin = header.origin!
      if (!isSelected(selector!, origin)) continue
      listing.isKnown = true
      if (header.gap) gaps.push({ ...header.gap, origin })
      // Later segments are listed too: they show that another node's eviction has left no gap.
      if (lastMs + 1 > sinceMs) listing.segments.push(store.describe(id))
      if (!overlaps(firstMs, lastMs)) continue
      const range = { path: segmentFileName(id), firstMs, sinceMs, offset: headerBytes, end: bytes }
      this.#segmentSources.set(id, {
        ...range,
        kind: 'segment',
        containerId: origin.containerId,
        origin,
        segmentId: id,
      })
    }
    listing.gaps = gaps.filter((gap) => overlaps(gap.fromMs, gap.untilMs))
  }

  #skippedRange(containerId: string): SkippedRange {
    if (this.request.isFollowing) return { from: null, to: this.request.positions[containerId] ?? null }
    const segments = this.modules.store.ofContainer(containerId).filter(({ start }) => start !== null)
    return { from: segments[0]?.start ?? null, to: segments.at(-1)?.end ?? null }
  }

  /** Adds the parts of a log before and after the skipped range. Resolves to the log's end. */
  async #openLog(origin: LogOrigin, log: LocalLog, { from, to }: SkippedRange): Promise<LogPosition | null> {
    const { files } = await openNewer(log.path, log.maxFiles, null)
    this.#files.push(...files)
    const starts = await Promise.all(files.map((file) => file.firstLine()))
    // -1 for a file that rotation has deleted, which is older than all others.
    const indexOf = (position: LogPosition | null): number =>
      starts.findIndex((start) => start !== null && start.fileId === position?.fileId)
    const fromIndex = indexOf(from)
    const toIndex = indexOf(to)
    const sinceMs = Math.max(this.request.sinceMs, this.modules.store.state.deletionOf(origin).localMs)
    let logEnd = to
    for (const [index, file] of files.entries()) {
      const start = starts[index]
      if (!start) continue
      const size = await file.endOfLines()
      logEnd = { fileId: start.fileId, offset: size }
      if (await file.isBefore(this.request.sinceMs)) continue
      const source = { path: file.procPath, containerId: origin.containerId, firstMs: start.timeMs, sinceMs, origin }
      const add = (offset: number, end: number): void => {
        if (offset < end) this.#containerSources.push({ ...source, kind: 'log', segmentId: '', offset, end })
      }
      if (index < fromIndex || index > toIndex) add(0, size)
      else if (index === fromIndex) add(0, from!.offset)
      if (index === toIndex) add(to!.offset, size)
    }
    return logEnd
  }
}
