import { hash } from 'node:crypto'
import { type HistoryRecord, Segment } from '#proto'
import { type Clock, Mutex, ShoalError } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { mergeRecords } from './merge.js'
import { type HistoryDisk, SegmentFiles } from './segment-files.js'
import { isRetained, startOf, type Table, tableOf } from './tables.js'

/** How much stays in memory while the disk cannot be written. */
const UNWRITTEN_BYTES_MAX = 8 * 2 ** 20

export interface SegmentStoreModules {
  readonly disk: HistoryDisk
  /** <data-root>/swarm/history */
  readonly dir: string
  /** Derived from Raft's data key, which changes when autolock is enabled. @throws while Raft does not run */
  readonly key: () => Uint8Array
  readonly clock: Pick<Clock, 'now'>
  readonly logger: Logger
}

export const digestOf = (content: Uint8Array | string): string =>
  hash('sha256', content, 'buffer').toString('base64url', 0, 12)

/** This manager's copy of the history. Only the segments' digests are in memory. Errors of the disk are logged, not thrown. */
export class SegmentStore {
  readonly #digests = new Map<string, string>()
  /** The least recently changed first. */
  readonly #unwritten = new Map<string, Uint8Array>()
  readonly #mutex = new Mutex()
  #files: SegmentFiles | null = null
  #lastError = ''
  #isStopped = false

  constructor(private readonly modules: SegmentStoreModules) {}

  /** By segment name. The map follows later changes. */
  digests(): Promise<ReadonlyMap<string, string>> {
    return this.#run(this.#digests, async () => this.#digests)
  }

  /** The table's segments that overlap a time, oldest first. */
  async names(table: Table, sinceMs = 0, untilMs = Number.POSITIVE_INFINITY): Promise<string[]> {
    return [...(await this.digests()).keys()]
      .filter((name) => tableOf(name) === table && startOf(name) + table.periodMs > sinceMs && startOf(name) <= untilMs)
      .sort((a, b) => startOf(a) - startOf(b))
  }

  read(name: string): Promise<HistoryRecord[]> {
    return this.#run([], (files) => this.#records(files, name))
  }

  /** Resolves to whether the segment has changed. One that has expired, or is of an unknown table, is ignored. */
  merge(name: string, records: readonly HistoryRecord[]): Promise<boolean> {
    if (this.#isStopped || records.length === 0 || !isRetained(name, this.modules.clock.now()))
      return Promise.resolve(false)
    return this.#run(false, async (files) => {
      const content = Segment.encode({
        records: mergeRecords(tableOf(name)!, await this.#records(files, name), records),
      })
      const digest = digestOf(content)
      if (digest === this.#digests.get(name)) return false
      this.#digests.set(name, digest)
      await this.#write(files, name, content)
      return true
    })
  }

  /** Removes expired segments, repeats failed writes, and follows a change of the key. */
  maintain(): Promise<void> {
    const work = async (files: SegmentFiles): Promise<void> => {
      const nowMs = this.modules.clock.now()
      for (const name of this.#digests.keys()) if (!isRetained(name, nowMs)) await this.#remove(files, name)
      for (const [name, content] of [...this.#unwritten]) if (!(await this.#write(files, name, content))) break
    }
    return this.#run(undefined, work, { checksKey: true })
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#mutex.idle()
    if (this.#files) await this.maintain()
  }

  /** `unopened` is the result if there has never been a key. */
  #run<T>(unopened: T, work: (files: SegmentFiles) => Promise<T>, { checksKey = false } = {}): Promise<T> {
    return this.#mutex.run(async () => {
      const { disk, dir } = this.modules
      const [old, key] = [this.#files, (checksKey ? null : this.#files?.key) ?? this.#currentKey()]
      if (!key) return unopened
      if (old && Buffer.compare(old.key, key) === 0) return work(old)
      const files = new SegmentFiles(disk, dir, key)
      this.#files = files
      await (old ? this.#reencrypt(old, files) : this.#load(files))
      return work(files)
    })
  }

  #currentKey(): Uint8Array | undefined {
    try {
      return this.modules.key()
    } catch {
      // Raft has not started yet, or has stopped before this store.
      return this.#files?.key
    }
  }

  async #load(files: SegmentFiles): Promise<void> {
    for (const name of (await this.#attempt(files.list())) ?? []) {
      if (name.endsWith('.tmp')) await this.#attempt(files.remove(name))
      const content = tableOf(name) && (await this.#content(files, name))
      if (content) this.#digests.set(name, digestOf(content))
    }
  }

  async #reencrypt(old: SegmentFiles, files: SegmentFiles): Promise<void> {
    for (const name of [...this.#digests.keys()]) {
      const content = await this.#content(old, name)
      // The old key was on disk in plaintext.
      if (content && !(await this.#write(files, name, content))) await this.#attempt(files.remove(name))
    }
  }

  async #records(files: SegmentFiles, name: string): Promise<HistoryRecord[]> {
    const content = this.#digests.has(name) && (await this.#content(files, name))
    return content ? Segment.decode(content).records : []
  }

  /** A segment that cannot be read loses its digest, so it is copied from another manager again. */
  async #content(files: SegmentFiles, name: string): Promise<Uint8Array | null> {
    const content = this.#unwritten.get(name) ?? (await this.#attempt(files.read(name)))
    if (content) return content
    this.#digests.delete(name)
    if (content === null) {
      this.modules.logger.warn('discarding a damaged history file', { file: `${this.modules.dir}/${name}` })
      await this.#remove(files, name)
    }
    return null
  }

  async #write(files: SegmentFiles, name: string, content: Uint8Array): Promise<boolean> {
    this.#unwritten.delete(name)
    if (await this.#attempt(files.write(name, content).then(() => true))) return true
    this.#unwritten.set(name, content)
    let bytes = [...this.#unwritten.values()].reduce((sum, { length }) => sum + length, 0)
    for (const [oldest, { length }] of this.#unwritten) {
      if (bytes <= UNWRITTEN_BYTES_MAX) break
      bytes -= length
      this.#unwritten.delete(oldest)
      const written = await this.#attempt(files.read(oldest))
      if (written) this.#digests.set(oldest, digestOf(written))
      else this.#digests.delete(oldest)
    }
    return false
  }

  async #remove(files: SegmentFiles, name: string): Promise<void> {
    this.#digests.delete(name)
    this.#unwritten.delete(name)
    await this.#attempt(files.remove(name))
  }

  /** Undefined after an error. One that repeats is logged once. */
  async #attempt<T>(operation: Promise<T>): Promise<T | undefined> {
    try {
      return await operation
    } catch (e) {
      const { code = '' } = e as { code?: string }
      if (code !== this.#lastError)
        this.modules.logger.warn('failed to access the history files', { error: ShoalError.from(e).message })
      this.#lastError = code
      return undefined
    }
  }
}
