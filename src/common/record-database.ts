import { randomBytes, randomUUID } from 'node:crypto'
import { access, copyFile, mkdir, readdir, rm, statfs, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Level } from 'level'
import { damagedError } from './damage.js'
import { internal, isOutOfSpace } from './errors.js'
import { parseJson, stringifyJson } from './exact-json.js'
import { scanLevelDb } from './leveldb/scan.js'
import { readSyncMark, SyncMark } from './leveldb/sync-mark.js'
import { RemovalJournal } from './removal-journal.js'

/** Where the database is, and what its values are. */
export interface RecordDatabaseOptions {
  /** The directory of the database. */
  readonly path: string
  /**
   * A directory on another file system, preferably in memory. The database is copied and read there if its own disk has
   * no space to open it.
   */
  readonly scratchDir: string
  /** With "view" values are bytes. The default is "json". */
  readonly valueEncoding?: 'json' | 'view'
}

/** One change. Without `value` the key is removed. */
export interface RecordChange<V> {
  readonly key: string
  readonly value?: V
}

interface Group<V> {
  readonly changes: readonly RecordChange<V>[]
  readonly sync: boolean
  /** `growth`: only new records and new values, which may not use the reserve. */
  readonly kind: 'growth' | 'state' | 'removal'
}

/** How much space is reserved on the disk. It suffices to open the database and write some thousand removals. */
const RESERVE_BYTES = 2 << 20
/**
 * The longest log that LevelDB keeps before it writes a table. Opening may have to write that table, so this is less
 * than the reserve.
 */
const WRITE_BUFFER_BYTES = 1 << 20
/** The reserve is created, or created again, if this much space is free. */
const RESERVE_FREE_BYTES = 1.5 * RESERVE_BYTES
/** LevelDB does not sync an empty batch, so `close` removes this key, which no record has. */
const UNUSED_KEY = '\0'

/**
 * Records by key in LevelDB, for a disk that may be full. LevelDB needs room to open, and what follows a write that failed
 * may be lost with it (its log is torn there, and reading ends at the tear). So
 *
 *     closed ──open──> open ──a write fails──> closed: opened again, with a log of its own, before the next write
 *        └── open, no space ──> contents are read from a copy; a write opens the database first, or fails
 *
 * and opening, removals and states may use a reserve that this class puts aside; new records may not. Removals
 * that find no space even then go to a `RemovalJournal`. A write that
 * failed may be there all the same, as after a crash before its response. Writes that come while one is under way go to
 * the disk together, with one flush.
 */
export class RecordDatabase<V> {
  /** Created after the files are verified, because a Level opens itself in the next tick. */
  #level: Level<string, V> | null = null
  readonly #reserve: string
  readonly #mark: SyncMark
  /** A lower bound of LevelDB's last sequence number, which rises by one with each change. */
  #sequence = 0
  #syncedSequence = 0
  #hasReserve = true
  #isClosed = false
  /** States and removals for which LevelDB had no space. They are written with the next change. */
  readonly #unwritten = new Map<string, V | undefined>()
  readonly #removals: RemovalJournal<RecordChange<V>>
  #waiting: (Group<V> & { done: () => void; failed: (e: unknown) => void })[] = []
  #writing: Promise<void> | null = null

  constructor(private readonly options: RecordDatabaseOptions) {
    this.#reserve = `${options.path}.reserve`
    this.#removals = new RemovalJournal(options.path)
    this.#mark = new SyncMark(options.path)
  }

  /**
   * Opens the database and returns all its records. This also works if nothing can be written.
   *
   * @throws internal `damaged`, before anything is changed
   */
  async open(): Promise<readonly (readonly [string, V])[]> {
    const stored = await this.#open()
    if (this.#unwritten.size === 0) return stored
    const records = new Map([...stored, ...this.#unwritten])
    return [...records].flatMap(([key, value]) => (value === undefined ? [] : [[key, value] as const]))
  }

  async #open(): Promise<readonly (readonly [string, V])[]> {
    await mkdir(dirname(this.options.path), { recursive: true, mode: 0o710 })
    const syncedSequence = await readSyncMark(this.options.path)
    const { damage, lastSequence } = await scanLevelDb(this.options.path, { syncedSequence })
    if (damage.length > 0) throw damagedError(damage)
    this.#keepUnwritten(await this.#removals.read(lastSequence))
    this.#sequence = lastSequence
    this.#syncedSequence = syncedSequence ?? 0
    this.#hasReserve = await access(this.#reserve).then(
      () => true,
      () => false,
    )
    const level = levelAt<V>(this.options.path, this.options)
    this.#level = level
    try {
      await this.#withReserve(() => level.open())
    } catch (caught) {
      if (!isOutOfSpace(caught)) throw caught
      // A database that could not be created has no files to read.
      await access(this.options.path).catch(() => Promise.reject(caught))
      return this.#readCopy()
    }
    this.#mark.write(this.#syncedSequence)
    await this.#fillReserve()
    return level.iterator().all()
  }

  async #readCopy(): Promise<[string, V][]> {
    const { path, scratchDir } = this.options
    const copy = join(scratchDir, `database-${randomUUID()}`)
    await mkdir(copy, { recursive: true, mode: 0o700 })
    try {
      for (const file of await readdir(path)) if (file !== 'LOCK') await copyFile(join(path, file), join(copy, file))
      const level = levelAt<V>(copy, this.options)
      await level.open()
      const entries = await level.iterator().all()
      await level.close()
      return entries
    } finally {
      await rm(copy, { recursive: true, force: true })
    }
  }

  /**
   * Writes all changes or none. With `sync` they survive a power failure once this has resolved, otherwise only the end
   * of this process.
   */
  write(changes: readonly RecordChange<V>[], sync: boolean): Promise<void> {
    return this.#write({ changes, sync, kind: changes.every((c) => c.value !== undefined) ? 'growth' : 'removal' })
  }

  #write(change: Group<V>): Promise<void> {
    const written = new Promise<void>((done, failed) => this.#waiting.push({ ...change, done, failed }))
    this.#writing ??= this.#writeAll()
    return written
  }

  /**
   * Writes something that has already happened, whether there is space for it or not. Without space the record is kept in
   * memory and written with the next change that succeeds. Use it for what is found out again after a crash.
   */
  writeState(key: string, value: V, sync: boolean): Promise<void> {
    return this.#write({ changes: [{ key, value }], sync, kind: 'state' })
  }

  async #writeAll(): Promise<void> {
    while (this.#waiting.length > 0) {
      await nextTick() // batch the other writes of this tick
      const group = this.#waiting.splice(0)
      try {
        if (group.every((w) => w.kind === 'growth')) await this.#writeOnce(group)
        else await this.#withReserve(() => this.#writeOnce(group))
        for (const w of group) w.done()
      } catch (caught) {
        for (const w of group)
          if (w.kind === 'growth' || !isOutOfSpace(caught)) w.failed(caught)
          else await this.#defer(w).then(w.done, () => w.failed(caught))
      }
      await this.#fillReserve()
    }
    this.#writing = null // reset in the same turn as the check, so that the next caller sees no write in progress
  }

  async #defer({ kind, changes }: Group<V>): Promise<void> {
    if (kind === 'removal') await this.#removals.append(changes)
    this.#keepUnwritten(changes)
  }

  #keepUnwritten(changes: readonly RecordChange<V>[]): void {
    for (const { key, value } of changes) this.#unwritten.set(key, value)
  }

  async #writeOnce(group: readonly Group<V>[]): Promise<void> {
    const level = this.#level
    if (!level) throw internal('notOpen', `the database ${this.options.path} is not open`)
    if (level.status !== 'open' && !this.#isClosed) await level.open()
    const unwritten = [...this.#unwritten].map(([key, value]) => ({ key, value }))
    const operations = [...unwritten, ...group.flatMap((w) => w.changes)].map(({ key, value }) =>
      value === undefined ? { type: 'del' as const, key } : { type: 'put' as const, key, value },
    )
    const sync = !this.#removals.isEmpty || group.some((w) => w.sync)
    try {
      await level.batch(operations, { sync })
    } catch (caught) {
      await level.close()
      throw caught
    }
    this.#unwritten.clear()
    this.#sequence += operations.length
    if (sync && operations.length > 0) {
      this.#syncedSequence = this.#sequence
      this.#mark.write(this.#sequence)
    }
    if (!this.#removals.isEmpty) await this.#removals.clear()
  }

  /** Runs `run` again with the reserved space, if it fails for lack of space. */
  async #withReserve(run: () => Promise<void>): Promise<void> {
    try {
      await run()
    } catch (caught) {
      if (!isOutOfSpace(caught) || !this.#hasReserve) throw caught
      this.#hasReserve = false
      await rm(this.#reserve, { force: true })
      await run()
    }
  }

  async #fillReserve(): Promise<void> {
    if (this.#isClosed) return
    if (!this.#removals.isAllocated) await this.#removals.allocate()
    if (this.#hasReserve) return
    try {
      const { bavail, bsize } = await statfs(this.options.path)
      if (bavail * bsize < RESERVE_FREE_BYTES) return
      // The bytes are random, since a file system with compression would reserve nothing for zeros.
      await writeFile(this.#reserve, randomBytes(RESERVE_BYTES), { mode: 0o600 })
      this.#hasReserve = true
    } catch {
      // Somebody else has taken the space. The next write tries again.
      await rm(this.#reserve, { force: true }).catch(() => {})
    }
  }

  /** Removes the database. Call `close` first. */
  async remove(): Promise<void> {
    await rm(this.options.path, { recursive: true, force: true })
    await rm(this.#reserve, { force: true })
    await this.#removals.remove()
  }

  /** Resolves when everything that was requested before is written. */
  async close(): Promise<void> {
    while (this.#writing) await this.#writing
    if (this.#unwritten.size > 0) await this.write([], true).catch(() => {}) // without room this is like a crash
    this.#isClosed = true
    // After a clean stop, the loss of any write is damage.
    if (this.#level?.status === 'open' && this.#sequence > this.#syncedSequence)
      await this.#writeOnce([{ changes: [{ key: UNUSED_KEY }], sync: true, kind: 'removal' }]).catch(() => {}) // as above
    await this.#level?.close()
    this.#mark.close()
  }
}

const nextTick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

const EXACT_JSON = { name: 'exact-json', format: 'utf8', encode: stringifyJson } as const

const levelAt = <V>(path: string, { valueEncoding = 'json' }: RecordDatabaseOptions): Level<string, V> =>
  new Level(path, {
    valueEncoding:
      valueEncoding === 'json' ? { ...EXACT_JSON, decode: (text: string) => parseJson(text) as V } : valueEncoding,
    writeBufferSize: WRITE_BUFFER_BYTES,
    cacheSize: 1 << 20,
  })
