import { type FileHandle, mkdir, open, readdir, rm, statfs, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { LogSegment, type LogSegmentHeader, type LogSegmentRange } from '#proto'
import {
  conflict,
  Emitter,
  isObjectId,
  type Logger,
  Mutex,
  newObjectId,
  notFound,
  syncDirectory,
} from '../../common/index.js'
import { LOG_BUDGET_BYTES_MIN } from '../../common/rules/log-retention.js'
import { chargedBytes, planEviction } from './eviction.js'
import { FREE_BYTES_ENOUGH, FREE_SHARE_MIN, READ_BYTES_MAX, SEGMENT_BYTES_MAX } from './options.js'
import type { RetentionState } from './retention-state.js'
import { decodeHeader, encodeHeader, readRange, recoverSegment, type Segment } from './segment-file.js'

const SUFFIX = '.zst'
/** The budget is checked whenever this share of it has been written. */
const CHECK_SHARE = 1 / 256

export const segmentFileName = (id: string): string => id + SUFFIX

/** A node's segments: its own, and copies of other nodes'. Callers hold `mutex` for every change. */
export class SegmentStore {
  readonly mutex = new Mutex()
  /** Emits the id of a segment that has grown or was removed. */
  readonly changed = new Emitter<string>()
  readonly #segments = new Map<string, Segment>()
  readonly #unsynced = new Set<string>()
  #hasNewFiles = false
  #uncheckedBytes = 0
  /** While the disk is nearly full: what the segments took when that began, in bytes. */
  #lowDiskLimit: number | null = null

  constructor(
    readonly dir: string,
    readonly state: RetentionState,
    private readonly logger: Logger,
  ) {}

  /** By id. */
  get segments(): ReadonlyMap<string, Segment> {
    return this.#segments
  }

  /** A segment as managers see it. One that is gone has 0 bytes. */
  describe(id: string): LogSegment {
    const segment = this.#segments.get(id)
    if (!segment) return LogSegment.create({ id })
    const { bytes, firstMs, lastMs, header } = segment
    return { id, bytes, firstMs, lastMs, isOriginal: header.origin!.nodeId === this.state.policy?.nodeId }
  }

  /** The segments of a container, oldest first. */
  ofContainer(containerId: string): Segment[] {
    return [...this.#segments.values()]
      .filter(({ header }) => header.origin!.containerId === containerId)
      .sort((a, b) => a.header.sequence - b.header.sequence)
  }

  /** Reads the directory. A file without intact lines is removed, and the leader replaces it from the other copy. */
  async load(): Promise<void> {
    for (const name of await readdir(this.dir).catch(() => [])) {
      const id = name.slice(0, -SUFFIX.length)
      if (!name.endsWith(SUFFIX) || !isObjectId(id)) continue
      try {
        const segment = await recoverSegment(id, this.#path(id))
        if (segment && !this.#isObsolete(segment)) this.#segments.set(id, segment)
        else await this.remove(id)
        if (!segment) this.logger.warn('removed an empty or damaged log segment', { file: this.#path(id) })
      } catch (caught) {
        this.logger.warn('failed to read a log segment', { file: this.#path(id), error: String(caught) })
      }
    }
  }

  /** Creates the file of a new segment. The caller either commits or removes it. */
  async create(header: LogSegmentHeader): Promise<Segment> {
    const bytes = encodeHeader(header)
    const segment = decodeHeader(newObjectId(), bytes)!
    await this.#createFile(segment.id, bytes)
    return segment
  }

  /** Records that a segment's file has grown. */
  async commit(segment: Segment, change: Partial<Segment>): Promise<void> {
    const { budgetBytes } = this.state.policy!
    if (this.#segments.has(segment.id)) this.#uncheckedBytes -= chargedBytes(segment, budgetBytes)
    this.#segments.set(segment.id, Object.assign(segment, change))
    this.#uncheckedBytes += chargedBytes(segment, budgetBytes)
    this.#unsynced.add(segment.id)
    this.changed.emit(segment.id)
    const intervalBytes = Math.min(SEGMENT_BYTES_MAX, (this.#lowDiskLimit ?? budgetBytes) * CHECK_SHARE)
    if (this.#uncheckedBytes >= intervalBytes) await this.#evict()
  }

  /** Reads the next part of a segment, for a copy. */
  async read({ segment: wanted, offset }: LogSegmentRange): Promise<Buffer> {
    const segment = this.#segments.get(wanted!.id)
    if (!segment) throw notFound('segmentNotFound', `log segment ${wanted!.id} not found`)
    const length = Math.min(READ_BYTES_MAX, Math.min(segment.bytes, wanted!.bytes) - offset)
    return this.#withFile(segment.id, (file) => readRange(file, offset, length))
  }

  /** Appends to a copy, or creates it. @throws conflict `segmentRefused`, `wrongOffset` */
  async write({ segment: source, offset, data }: LogSegmentRange): Promise<void> {
    const { id, firstMs, lastMs } = source!
    const existing = this.#segments.get(id)
    if (offset !== (existing?.bytes ?? 0)) throw conflict('wrongOffset', `log segment ${id} does not end at ${offset}`)
    const segment = existing ?? (isObjectId(id) ? decodeHeader(id, Buffer.from(data)) : null)
    const bytes = offset + data.length
    const isRefused =
      !segment ||
      !this.state.isEnabled ||
      bytes > 2 * SEGMENT_BYTES_MAX ||
      this.#isObsolete({ ...segment, lastMs }) ||
      (!existing && lastMs <= (this.state.evictionOf(segment.header.origin!)?.untilMs ?? -1))
    if (isRefused) throw conflict('segmentRefused', `this node does not keep log segment ${id}`)
    if (!existing) await this.#createFile(id, data)
    else
      await this.#withFile(id, async (file) => {
        for (let done = 0; done < data.length;)
          done += (await file.write(data, done, data.length - done, offset + done)).bytesWritten
      })
    await this.commit(segment, { bytes, firstMs, lastMs })
  }

  async remove(id: string): Promise<void> {
    await rm(this.#path(id), { force: true })
    this.#unsynced.delete(id)
    if (this.#segments.delete(id)) this.changed.emit(id)
  }

  /** Removes what has expired, was deleted, or exceeds the budget. */
  async prune(): Promise<void> {
    for (const segment of this.#segments.values()) if (this.#isObsolete(segment)) await this.remove(segment.id)
    if (this.state.isEnabled && this.#segments.size > 0) await this.#evict()
  }

  /** Fsyncs what was written. It needs no lock, and uses one thread at a time. */
  async sync(): Promise<void> {
    for (const id of [...this.#unsynced]) {
      if (!this.#unsynced.delete(id)) continue
      await this.#withFile(id, (file) => file.datasync()).catch((caught: NodeJS.ErrnoException) => {
        if (caught.code !== 'ENOENT') throw caught
      })
    }
    if (!this.#hasNewFiles) return
    this.#hasNewFiles = false
    await syncDirectory(this.dir)
  }

  /** Removes the whole directory. */
  async clear(): Promise<void> {
    this.state.clear()
    this.#segments.clear()
    this.#hasNewFiles = false
    await rm(this.dir, { recursive: true, force: true })
  }

  #isObsolete({ header, lastMs }: Segment): boolean {
    const { state } = this
    if (state.policy?.retentionMs === 0) return true
    return lastMs < state.expiredMs || header.deletionMs < state.deletionOf(header.origin!).timeMs
  }

  /** On a nearly full disk the segments stop growing. They do not shrink, since they may tell what has filled it. */
  async #evict(): Promise<void> {
    const { budgetBytes } = this.state.policy!
    this.#uncheckedBytes = 0
    let usedBytes = 0
    for (const segment of this.#segments.values()) usedBytes += chargedBytes(segment, budgetBytes)
    const { bavail, blocks, bsize } = await statfs(this.dir)
    const spareBytes = bavail * bsize - Math.min(FREE_BYTES_ENOUGH, blocks * bsize * FREE_SHARE_MIN)
    if (spareBytes < 0) this.#lowDiskLimit ??= Math.max(LOG_BUDGET_BYTES_MIN, usedBytes)
    else this.#lowDiskLimit = null
    const excessBytes = usedBytes - Math.min(budgetBytes, this.#lowDiskLimit ?? budgetBytes)
    if (excessBytes <= 0) return
    for (const { id, header, firstMs, lastMs } of planEviction(this.#segments.values(), { excessBytes, budgetBytes })) {
      this.state.addGap({ origin: header.origin, fromMs: firstMs, untilMs: lastMs, evictedSegmentId: id })
      await this.remove(id)
    }
  }

  async #createFile(id: string, data: Uint8Array): Promise<void> {
    try {
      await mkdir(this.dir, { recursive: true, mode: 0o700 })
      await writeFile(this.#path(id), data, { mode: 0o600 })
      this.#hasNewFiles = true
    } catch (caught) {
      await this.remove(id)
      throw caught
    }
  }

  /** Opens a segment's file for one operation. A file that somebody has deleted is reported as removed. */
  async #withFile<T>(id: string, use: (file: FileHandle) => Promise<T>): Promise<T> {
    const file = await open(this.#path(id), 'r+').catch((caught: NodeJS.ErrnoException) => {
      if (caught.code === 'ENOENT' && this.#segments.delete(id)) this.changed.emit(id)
      throw caught
    })
    return use(file).finally(() => file.close())
  }

  #path(id: string): string {
    return join(this.dir, segmentFileName(id))
  }
}
