import {
  type BlobInfo,
  type BuildHistoryEvent,
  BuildHistoryEventType,
  BuildHistoryRecord,
  type BuildHistoryRequest,
  type StatusResponse,
  type UpdateBuildHistoryRequest,
} from '#proto/buildkit'
import {
  BoundedQueue,
  type Clock,
  conflict,
  Emitter,
  invalid,
  Mutex,
  notFound,
  type ShoalError,
} from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { Build } from '../build/build.js'
import type { Recorder } from '../build/builds.js'
import { timeOf } from '../wire/timestamp.js'
import { blobsOf, type CompletedBuild, completedBuild, runningRecord } from './build-record.js'
import { RecordFiles } from './record-files.js'
import { recordFilter } from './record-filter.js'
import { expiredRecords } from './retention.js'
import { unpackStatus } from './status-blob.js'

/** How long after a build its record is written, so that the next one of a series need not wait for that. */
const FLUSH_DELAY_MS = 250
/** A blob is read in small pieces, with a call for each. So the last one stays in memory. */
const BLOB_TTL_MS = 5000
/** How many events wait for a slow reader. */
const EVENTS_MAX = 1000

/** A record, with its blobs until they are on disk. */
interface Entry {
  readonly record: BuildHistoryRecord
  readonly blobs: CompletedBuild['blobs'] | null
}

const { STARTED, COMPLETE, DELETED } = BuildHistoryEventType

const newestFirst = (a: BuildHistoryRecord, b: BuildHistoryRecord): number => timeOf(b.created) - timeOf(a.created)

/**
 * The last builds. Builds never wait for it:
 *
 *     begin ──> running ──ended──> pending ──on request, or after a delay──> an entry ──> a file
 */
export class History implements Recorder {
  readonly #running = new Map<string, () => BuildHistoryRecord>()
  readonly #pending = new Map<string, () => CompletedBuild>()
  readonly #entries = new Map<string, Entry>()
  readonly #events = new Emitter<BuildHistoryEvent>()
  readonly #files: RecordFiles
  readonly #diskLock = new Mutex()
  #loaded: Promise<void> = Promise.resolve()
  #isFlushScheduled = false
  #lastBlob: { readonly digest: string; readonly content: Promise<Buffer | null> } | null = null

  constructor(
    dir: string,
    private readonly clock: Clock,
    private readonly logger: Logger,
  ) {
    this.#files = new RecordFiles(dir)
  }

  /** Starts to load the records of earlier daemons. Queries wait for that, and builds do not. */
  start(): void {
    const load = async (): Promise<void> => {
      const onDamage = (path: string): void => this.logger.warn('skipping damaged build record', { path })
      for (const record of await this.#files.load(onDamage))
        if (!this.#entries.has(record.ref)) this.#entries.set(record.ref, { record, blobs: null })
    }
    this.#loaded = this.#diskLock.run(load).catch((caught) => this.#warn(caught))
  }

  /** Writes what is not on the disk. */
  async flush(): Promise<void> {
    await this.#write().catch((caught) => this.#warn(caught))
  }

  begin(build: Build): (ended: { readonly error: unknown }) => void {
    const { ref, isInternal } = build.request
    if (isInternal || ref === '') return () => {}
    const startedMs = this.clock.now()
    const record = (): BuildHistoryRecord => runningRecord(build, startedMs)
    this.#running.set(ref, record)
    if (this.#events.size > 0) this.#emit(STARTED, record())
    return ({ error }) => {
      const endedMs = this.clock.now()
      this.#running.delete(ref)
      this.#pending.set(ref, () => completedBuild(build, { startedMs, endedMs, error }))
      if (this.#isFlushScheduled) return
      this.#isFlushScheduled = true
      this.clock.after(FLUSH_DELAY_MS, () => void this.flush())
    }
  }

  /** Passes the builds on as events, and then, unless the request says otherwise, what follows. */
  async listen(
    { ref, limit, filter, activeOnly, earlyExit }: BuildHistoryRequest,
    write: (event: BuildHistoryEvent) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    if (limit < 0) throw invalid('badLimit', `invalid limit ${limit}: use a number above 0, or 0 for all builds`)
    const isWanted = recordFilter(filter, this.clock.now())
    const matches = (r: BuildHistoryRecord): boolean => (ref === '' || r.ref === ref) && isWanted(r)
    const all = await this.#all()
    const ended = activeOnly ? [] : all.filter(matches).slice(0, limit || all.length)
    const running = [...this.#running.values()].map((record) => record()).filter(matches)
    const later = new BoundedQueue<BuildHistoryEvent>(EVENTS_MAX)
    const unsubscribe = this.#events.on((e) => {
      if (ref === '' || e.record!.ref === ref) later.push(e)
    })
    signal.addEventListener('abort', () => later.close(), { once: true })
    try {
      for (const record of running.sort(newestFirst)) await write({ type: STARTED, record })
      for (const record of ended) await write({ type: COMPLETE, record })
      if (!earlyExit && !signal.aborted) for await (const e of later) await write(e)
    } finally {
      unsubscribe()
    }
  }

  /** Pins or removes a record. When this resolves, later daemons know it too. */
  async update({ ref, pinned, delete: isRemoved, finalize }: UpdateBuildHistoryRequest): Promise<void> {
    if (finalize && !isRemoved) return this.#write()
    await this.#all()
    if (this.#running.has(ref))
      throw conflict('buildRuns', `the build ${ref} is still running: wait until it has finished`)
    if (!this.#entries.has(ref))
      throw notFound('noRecord', `there is no record of a build ${ref}: docker buildx history ls lists them`)
    if (isRemoved) return this.#diskLock.run(() => this.#remove(ref))
    await this.#write()
    await this.#diskLock.run(() => this.#pin(ref, pinned))
  }

  /** What a build that has ended reported; null if there is no record of it. */
  async progressOf(ref: string): Promise<StatusResponse[] | null> {
    await this.#loaded
    // The records of other builds are not made now, since a new build may ask for its own progress.
    if (this.#pending.has(ref)) this.#materialize()
    const logs = this.#entries.get(ref)?.record.logs
    return logs ? unpackStatus(await this.blob(logs.digest)) : null
  }

  /** What is known of a blob that belongs to a record. @throws notFound `noBlob` */
  async blobInfo(digest: string): Promise<BlobInfo> {
    for (const record of await this.#all())
      for (const { size } of blobsOf(record).filter((b) => b.digest === digest)) return { digest, size }
    throw missing(digest)
  }

  /** Its content. @throws notFound `noBlob` */
  async blob(digest: string): Promise<Buffer> {
    if (this.#lastBlob?.digest !== digest) {
      const last = { digest, content: this.#find(digest) }
      this.#lastBlob = last
      this.clock.after(BLOB_TTL_MS, () => {
        if (this.#lastBlob === last) this.#lastBlob = null
      })
    }
    const content = await this.#lastBlob!.content
    if (!content) throw missing(digest)
    return content
  }

  async #find(digest: string): Promise<Buffer | null> {
    await this.#all()
    for (const { record, blobs } of this.#entries.values()) {
      if (!blobsOf(record).some((b) => b.digest === digest)) continue
      const here = blobs?.get(digest)
      const content = here ? Buffer.from(here) : await this.#files.blob(record.ref, digest)
      if (content) return content
    }
    return null
  }

  /** All records of builds that have ended, the newest first. */
  async #all(): Promise<BuildHistoryRecord[]> {
    await this.#loaded
    this.#materialize()
    return [...this.#entries.values()].map((e) => e.record).sort(newestFirst)
  }

  #materialize(): void {
    for (const [ref, make] of this.#pending) {
      this.#pending.delete(ref)
      const entry = make()
      this.#entries.set(ref, entry)
      this.#emit(COMPLETE, entry.record)
    }
  }

  async #write(): Promise<void> {
    this.#isFlushScheduled = false
    this.#materialize()
    await this.#diskLock.run(async () => {
      for (const [ref, entry] of this.#entries) {
        const { record, blobs } = entry
        if (!blobs) continue
        const isWritten = await this.#files.write({ record, blobs }).then(
          () => true,
          (caught) => this.#warn(caught),
        )
        // A later build may have the same name by now.
        if (this.#entries.get(ref) !== entry) continue
        if (isWritten) this.#entries.set(ref, { record, blobs: null })
        // Otherwise a full disk would fill the memory too.
        else this.#entries.delete(ref)
      }
      for (const { ref } of expiredRecords(await this.#all(), this.clock.now())) await this.#remove(ref)
    })
  }

  async #remove(ref: string): Promise<void> {
    this.#entries.delete(ref)
    await this.#files.remove(ref)
    this.#emit(DELETED, BuildHistoryRecord.create({ ref }))
  }

  async #pin(ref: string, pinned: boolean): Promise<void> {
    const old = this.#entries.get(ref)?.record
    if (!old || old.pinned === pinned) return
    const record = { ...old, pinned, generation: old.generation + 1 }
    await this.#files.change(record)
    this.#entries.set(ref, { record, blobs: null })
    this.#emit(COMPLETE, record)
  }

  #warn(caught: Error): void {
    this.logger.warn('failed to read or write build history', { error: caught.message })
  }

  #emit(type: BuildHistoryEventType, record: BuildHistoryRecord): void {
    this.#events.emit({ type, record })
  }
}

const missing = (digest: string): ShoalError => notFound('noBlob', `no record of a build has the blob ${digest}`)
