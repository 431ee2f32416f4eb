import { open, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { AbstractBatchOperation } from 'abstract-level'
import { Level } from 'level'
import { isOutOfSpace, Mutex, scanLevelDb, syncDirectory, unavailable } from '../../common/index.js'
import { PreallocatedJournal } from '../../common/preallocated-journal.js'
import { FREE_BYTES_FLOOR, RESERVE_BYTES } from '../options.js'
import { damaged } from './damage.js'
import type { KeyValueStore, StoreOp } from './disk.js'

/** How much one trip to the thread pool fetches. LevelDB's binding would make one trip for each 16 KiB. */
const READ_BYTES = 1024 * 1024

/** Deleted records are compacted if they take more than this, in bytes. */
const COMPACT_BYTES = 1024 * 1024

type Database = Level<Buffer, Buffer>

/** What `Level` has under Node, but not in its types, which cover browsers too. */
interface Compactable {
  /** The bytes in tables. Records that are only in the write-ahead file do not count. */
  approximateSize(start: Buffer, end: Buffer): Promise<number>
  compactRange(start: Buffer, end: Buffer): Promise<void>
}

/**
 * The log's records in LevelDB, and in a preallocated reserve while the disk is full (docs/internals/raft.md, "The reserve").
 *
 *     LevelDB is open, the reserve is empty ──no space──> LevelDB is closed, batches go to the reserve
 *                    ^                                                       │
 *                    └──── they are written to LevelDB, then cleared ────────┘
 *
 * The content is always LevelDB's with the reserve's batches applied to it. Applying them twice changes nothing, so it does
 * not matter whether a write that failed has reached LevelDB.
 */
export class LevelStore implements KeyValueStore {
  #db: Database | null = null
  readonly #reserve: PreallocatedJournal
  /** The operations of the batches in the reserve. */
  #reserved: StoreOp[] = []
  readonly #writes = new Mutex()

  private constructor(
    private readonly path: string,
    private readonly freeBytes: () => Promise<number>,
  ) {
    this.#reserve = new PreallocatedJournal(`${path}.reserve`)
  }

  /** @throws `damaged` */
  static async open(path: string, freeBytes: () => Promise<number>): Promise<LevelStore> {
    const store = new LevelStore(path, freeBytes)
    const { records, isDamaged } = await store.#reserve.read()
    if (isDamaged) throw damaged(store.#reserve.path, `batch ${records.length + 1}`, 'has a wrong checksum')
    await store.#reserve.sync()
    store.#reserved = records.flatMap(decodeBatch)
    await store.#openDatabase()
    return store
  }

  get reserveUsedPercent(): number {
    return this.#reserve.usedPercent
  }

  /** Opens LevelDB and moves the reserve's batches there. Without space for that, it stays closed. */
  async #openDatabase(): Promise<void> {
    // The witness detects the loss of acknowledged writes at the end of the log.
    const [damage] = (await scanLevelDb(this.path, { syncedSequence: 0 })).damage
    if (damage) throw damaged(damage.file, 'the file', `is damaged: ${damage.detail}`)
    const db: Database = new Level(this.path, { keyEncoding: 'buffer', valueEncoding: 'buffer', compression: false })
    try {
      await db.open()
      if (this.#reserved.length > 0) await writeBatch(db, this.#reserved)
    } catch (caught) {
      await db.close()
      if (isOutOfSpace(caught) && this.#reserve.isAllocated) return
      throw caught
    }
    try {
      // This precedes any later batch, which a replay of the reserve would undo.
      if (this.#reserved.length > 0) await syncDirectory(this.path).then(() => this.#reserve.clear())
    } catch (caught) {
      await db.close()
      throw caught
    }
    this.#reserved = []
    this.#db = db
  }

  async *records(): AsyncGenerator<readonly [Uint8Array, Uint8Array]> {
    if (this.#db) yield* this.#db.iterator({ highWaterMarkBytes: READ_BYTES })
    else yield* await readClosed(this.path, this.#reserved)
  }

  batch(ops: readonly StoreOp[]): Promise<void> {
    return this.#writes.run(async () => {
      if (!this.#db && !this.#reserve.hasSpaceFor(encodeBatch(ops))) await this.#openDatabase()
      try {
        if (this.#db) return await writeBatch(this.#db, ops)
      } catch (caught) {
        if (!isOutOfSpace(caught) || !this.#reserve.isAllocated) throw caught
        await this.#closeDatabase()
      }
      await this.#reserve.append(encodeBatch(ops))
      for (const op of ops) this.#reserved.push(op)
    })
  }

  restoreReserve(): Promise<void> {
    return this.#writes.run(async () => {
      if (!this.#db && (await this.freeBytes()) >= FREE_BYTES_FLOOR) await this.#openDatabase()
      if (!this.#reserve.isAllocated && (await this.freeBytes()) >= FREE_BYTES_FLOOR + RESERVE_BYTES)
        await this.#reserve.allocate(RESERVE_BYTES).catch((caught: unknown) => {
          if (!isOutOfSpace(caught)) throw caught // the next call tries again
        })
    })
  }

  async discard(from: Uint8Array, to: Uint8Array): Promise<void> {
    const db = this.#db as (Database & Compactable) | null
    // Deleting needs space first. The next call covers this range too.
    if (!db || (await this.freeBytes()) < FREE_BYTES_FLOOR) return
    const [gte, lt] = [Buffer.from(from), Buffer.from(to)]
    await db.clear({ gte, lt }).catch(async (caught: unknown) => {
      if (isOutOfSpace(caught)) await this.#writes.run(() => this.#closeDatabase())
      throw caught
    })
    // Deleting has mapped the tables into memory. Without a compaction they would stay there, and on disk, for a long time.
    if ((await db.approximateSize(gte, lt)) > COMPACT_BYTES) await db.compactRange(gte, lt)
  }

  close(): Promise<void> {
    return this.#writes.run(async () => {
      // A version that cannot read the reserve may start next. After a failure, the batches are still there.
      if (this.#reserved.length > 0) await this.#openDatabase().catch(() => {})
      await this.#closeDatabase()
    })
  }

  /** This has to follow a failed write, since LevelDB would lose what is written after a torn record. */
  async #closeDatabase(): Promise<void> {
    const db = this.#db
    this.#db = null
    await db?.close()
  }
}

/** LevelDB appends the whole batch as one record of its write-ahead file, then fsyncs that. */
const writeBatch = (db: Database, ops: readonly StoreOp[]): Promise<void> =>
  db.batch(ops as AbstractBatchOperation<Database, Buffer, Buffer>[], { sync: true })

/** The records of a database that cannot be opened for lack of space, with `ops` applied, in the order of their keys. */
async function readClosed(path: string, ops: readonly StoreOp[]): Promise<(readonly [Uint8Array, Uint8Array])[]> {
  // A crash may have left the last batch in the page cache only, and further ones will build on it.
  for (const name of (await readdir(path)).filter((name) => name.endsWith('.log'))) {
    const file = await open(join(path, name), 'r')
    await file.datasync().finally(() => file.close())
  }
  const latest = new Map<string, { key: Uint8Array; value: Uint8Array | null; sequence: number }>()
  const idOf = (key: Uint8Array): string => Buffer.from(key).toString('latin1')
  const { lastSequence } = await scanLevelDb(path, {
    syncedSequence: 0,
    onEntry: (entry) => {
      if (entry.sequence >= (latest.get(idOf(entry.key))?.sequence ?? 0)) latest.set(idOf(entry.key), entry)
    },
  })
  // Only LevelDB can tell which of the records after a torn one it keeps.
  if ([...latest.values()].some(({ sequence }) => sequence > lastSequence))
    throw unavailable('diskFull', `no space left on device to recover ${path} after a crash`, { path })
  for (const op of ops)
    latest.set(idOf(op.key), { key: op.key, value: op.type === 'put' ? op.value : null, sequence: 0 })
  return [...latest.values()]
    .flatMap(({ key, value }) => (value ? [[key, value] as const] : []))
    .sort(([a], [b]) => Buffer.compare(a, b))
}

/** Each operation is the lengths of its key and value (-1 for a deletion), then both. */
const encodeBatch = (ops: readonly StoreOp[]): Buffer =>
  Buffer.concat(
    ops.flatMap((op) => {
      const lengths = Buffer.alloc(8)
      lengths.writeInt32LE(op.key.length)
      lengths.writeInt32LE(op.type === 'put' ? op.value.length : -1, 4)
      return op.type === 'put' ? [lengths, op.key, op.value] : [lengths, op.key]
    }),
  )

function decodeBatch(bytes: Buffer): StoreOp[] {
  const ops: StoreOp[] = []
  for (let at = 0; at < bytes.length;) {
    const [keyEnd, valueLength] = [at + 8 + bytes.readInt32LE(at), bytes.readInt32LE(at + 4)]
    const key = bytes.subarray(at + 8, keyEnd)
    at = keyEnd + Math.max(0, valueLength)
    ops.push(valueLength < 0 ? { type: 'del', key } : { type: 'put', key, value: bytes.subarray(keyEnd, at) })
  }
  return ops
}
