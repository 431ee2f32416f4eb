import type { Duplex } from 'node:stream'
import { LogCall, type LogDeletions, type LogListRequest, type LogPolicy, LogReply, type LogSegment } from '#proto'
import { FrameStream, FrameType } from '../../common/frame-stream.js'
import { invalid, Mutex, ShoalError, unavailable } from '../../common/index.js'
import { NodeSearch, type SearchModules } from './node-search.js'
import { SCANS_MAX, WATCH_SEGMENTS_MAX } from './options.js'

/** How long changes of segments are collected for one reply, in ms. */
const WATCH_DELAY_MS = 50

export interface SessionModules extends SearchModules {
  readonly configure: (policy: LogPolicy) => Promise<void>
  readonly applyDeletions: (deletions: LogDeletions) => Promise<void>
  /** How many scans run on this node. */
  readonly scanCount: () => number
}

/** Answers the calls on one connection from a manager (proto/logs.proto). */
export class LogSession {
  #search: NodeSearch | null = null
  /** Keeps a search from being closed while it opens files. */
  readonly #listing = new Mutex()
  /** The ids of segments to report. Null before the first `watch`. */
  #changed: Set<string> | null = null
  #onChange: (() => void) | null = null

  constructor(
    private readonly connection: Duplex,
    private readonly modules: SessionModules,
  ) {}

  get isScanning(): boolean {
    return this.#search?.isScanning ?? false
  }

  /** Resolves when the connection has ended. */
  async run(): Promise<void> {
    const { store, clock } = this.modules
    const unsubscribe = store.changed.on((id) => {
      this.#changed?.add(id)
      this.#onChange?.()
    })
    const frames = new FrameStream(this.connection, { clock, side: 'logNode' })
    try {
      for await (const { payload } of frames.untilEnd()) void this.#answer(frames, LogCall.decode(payload))
    } catch {
      // The manager has closed the connection, or will open a new one.
    }
    unsubscribe()
    this.close()
    await this.#listing.run(async () => this.#search?.close())
  }

  close(): void {
    this.connection.destroy()
  }

  async #answer(frames: FrameStream, call: LogCall): Promise<void> {
    const reply = await this.#handle(call).catch((caught: unknown) => {
      const { code, message } = ShoalError.from(caught)
      return { errorCode: code, error: message }
    })
    frames.send(FrameType.data, LogReply.encode(LogReply.create({ ...reply, id: call.id })))
  }

  async #handle(call: LogCall): Promise<Partial<LogReply>> {
    const { store } = this.modules
    const { deletions, configure, watch, read, write, remove, list, scan, next } = call
    if (deletions) await this.modules.applyDeletions(deletions)
    if (this.connection.destroyed) return {}
    if (configure) await this.modules.configure(configure)
    if (write) {
      await store.mutex.run(() => store.write(write))
      return { segments: [store.describe(write.segment!.id)] }
    }
    if (remove && store.segments.has(remove.id)) await store.mutex.run(() => store.remove(remove.id))
    if (watch) return { segments: await this.#nextChanges() }
    if (read) return { data: await store.read(read) }
    if (list) return this.#listing.run(() => this.#list(list))
    if (!scan && !next) return {}
    if (!this.#search) throw invalid('noListing', 'a scan must follow a listing')
    if (!scan) return this.#search.next()
    if (!this.isScanning && this.modules.scanCount() >= SCANS_MAX)
      throw unavailable('tooManyScans', `it runs ${SCANS_MAX} searches already: try again later`)
    return { sources: this.#search.startScan(scan) }
  }

  async #list(request: LogListRequest): Promise<Partial<LogReply>> {
    await this.#search?.close()
    this.#search = new NodeSearch(request, this.modules)
    return { listing: await this.#search.list() }
  }

  /** The first call returns at once, even without segments. */
  async #nextChanges(): Promise<LogSegment[]> {
    const { store, clock } = this.modules
    if (this.#changed?.size === 0) {
      await new Promise<void>((resolve) => {
        this.#onChange = resolve
      })
      await clock.sleep(WATCH_DELAY_MS)
    }
    this.#changed ??= new Set(store.segments.keys())
    const ids = [...this.#changed].slice(0, WATCH_SEGMENTS_MAX)
    for (const id of ids) this.#changed.delete(id)
    return ids.map((id) => store.describe(id))
  }
}
