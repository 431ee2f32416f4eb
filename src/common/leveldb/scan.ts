import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type Damage, listIfPresent } from '../damage.js'
import { ByteReader, type Entry } from './encoding.js'
import { type LogError, readLogFile } from './log-file.js'
import { readTableFile } from './table-file.js'

/** What a scan knows beforehand, and whether it reads entries. */
export interface ScanOptions {
  /** The sequence number up to which writes were synced; null if that is unknown. A crash may lose later ones. */
  readonly syncedSequence: number | null
  /** Gets all readable versions of all keys, in no particular order. */
  readonly onEntry?: (entry: Entry) => void
}

/** The state of a database's files. */
export interface ScanResult {
  readonly exists: boolean
  readonly damage: readonly Damage[]
  /** The original content of files with single-bit errors, by path. */
  readonly corrected: ReadonlyMap<string, Buffer>
  /** Whether there is damage beyond that. */
  readonly hasLoss: boolean
  /** When LevelDB has opened the database, its last sequence number is at least this. */
  readonly lastSequence: number
}

/**
 * Verifies all files of a closed LevelDB database, and changes nothing. It has to run before each open: LevelDB, as
 * classic-level configures it, skips damaged records of its log and then deletes the log, and does not verify tables.
 */
export async function scanLevelDb(path: string, options: ScanOptions): Promise<ScanResult> {
  const names = await listIfPresent(path)
  // MANIFEST-000001 alone is left if the creation of the database was interrupted.
  const exists = names.some((n) => n === 'CURRENT' || /^MANIFEST-(?!0+1$)|\.(ldb|sst|log)$/.test(n))
  const scan = new Scan(path, names, options)
  if (exists || options.syncedSequence) await scan.run()
  const { damage, corrected, hasLoss, lastSequence } = scan
  return { exists, damage, corrected, hasLoss, lastSequence }
}

/** What the manifest says about the other files (leveldb, db/version_edit.cc). */
interface Manifest {
  /** The sizes of the tables, by number. */
  readonly tables: Map<number, number>
  /** Logs with lower numbers are obsolete. */
  logNumber: number | null
  lastSequence: number
}

class Scan {
  readonly damage: Damage[] = []
  readonly corrected = new Map<string, Buffer>()
  hasLoss = false
  lastSequence = 0

  constructor(
    private readonly path: string,
    private readonly names: readonly string[],
    private readonly options: ScanOptions,
  ) {}

  async run(): Promise<void> {
    const manifest = await this.#manifest()
    this.lastSequence = manifest?.lastSequence ?? 0
    const [tables, logs] = [this.#numbered(/^\d+\.(ldb|sst)$/), this.#numbered(/^\d+\.log$/)]
    const expect = (present: ReadonlyMap<number, string>, number: number, suffix: string): void => {
      if (!present.has(number)) this.#lose(`${String(number).padStart(6, '0')}.${suffix}`, 'the file is missing')
    }
    for (const number of manifest?.tables.keys() ?? []) expect(tables, number, 'ldb')
    if (manifest?.logNumber) expect(logs, manifest.logNumber, 'log')
    // Without a complete manifest every file is read. Obsolete ones do no harm, as the latest version of a key counts.
    const trusted = this.hasLoss ? null : manifest
    for (const [number, name] of tables)
      if (!trusted || trusted.tables.has(number)) await this.#table(name, trusted?.tables.get(number))
    for (const [number, name] of logs) if (number >= (trusted?.logNumber ?? 0)) await this.#log(name)
    const synced = this.options.syncedSequence ?? 0
    if (this.lastSequence < synced && !this.hasLoss)
      this.#lose(
        [...logs.values()].at(-1) ?? '',
        `the file is truncated: ${synced - this.lastSequence} writes are missing`,
      )
  }

  /** Null if it is unusable. */
  async #manifest(): Promise<Manifest | null> {
    const current = this.names.includes('CURRENT') ? (await this.#read('CURRENT')).toString('latin1') : null
    let name = /^(MANIFEST-\d+)\n$/.exec(current ?? '')?.[1]
    if (name === undefined || !this.names.includes(name)) {
      const detail = current === null ? 'the file is missing' : 'it does not name an existing manifest'
      const manifests = this.names.filter((n) => /^MANIFEST-\d+$/.test(n))
      if (manifests.length !== 1) return this.#lose('CURRENT', detail)
      name = manifests[0]!
      this.#correct('CURRENT', detail, Buffer.from(`${name}\n`))
    }
    const manifest: Manifest = { tables: new Map(), logNumber: null, lastSequence: 0 }
    const bytes = await this.#read(name)
    for (const item of readLogFile(bytes))
      if (Buffer.isBuffer(item)) {
        if (!applyEdit(manifest, item)) return this.#lose(name, 'it has a malformed record')
      } else if (item.kind === 'corrected') this.#correct(name, mismatchAt(item), bytes)
      else if (item.kind === 'corrupt' || !item.isAtEnd) return this.#lose(name, mismatchAt(item))
    return manifest.logNumber === null ? this.#lose(name, 'the file is truncated') : manifest
  }

  async #table(name: string, size: number | undefined): Promise<void> {
    const bytes = await this.#read(name)
    if (size !== undefined && bytes.length !== size) this.#lose(name, `it has ${bytes.length} bytes instead of ${size}`)
    for (const error of readTableFile(bytes, this.options.onEntry))
      if (error.isCorrected) this.#correct(name, mismatchAt(error), bytes)
      else this.#lose(name, mismatchAt(error))
  }

  async #log(name: string): Promise<void> {
    const bytes = await this.#read(name)
    let isComplete = true
    for (const item of readLogFile(bytes))
      if (Buffer.isBuffer(item)) {
        const last = readBatch(item, this.options.onEntry)
        if (last === null) this.#lose(name, 'it has a malformed record')
        // LevelDB may skip valid records after an error.
        else if (isComplete) this.lastSequence = Math.max(this.lastSequence, last)
      } else if (item.kind === 'corrected') this.#correct(name, mismatchAt(item), bytes)
      else {
        isComplete = false
        if (!this.#isTornWrite(item)) this.#lose(name, mismatchAt(item))
      }
  }

  /** Whether a crash explains the error. If synced writes are missing at the end, `run` reports that. */
  #isTornWrite({ kind, isAtEnd }: LogError): boolean {
    const { syncedSequence } = this.options
    const isUnsynced = syncedSequence !== null && this.lastSequence >= syncedSequence
    // After a power failure, any page of the writes that were not synced may be missing.
    return kind === 'unwritten' ? isAtEnd || isUnsynced : isAtEnd && isUnsynced
  }

  #numbered(pattern: RegExp): Map<number, string> {
    const files = this.names.filter((n) => pattern.test(n)).map((n) => [Number.parseInt(n, 10), n] as const)
    return new Map(files.sort(([a], [b]) => a - b))
  }

  async #read(name: string): Promise<Buffer> {
    try {
      return await readFile(join(this.path, name))
    } catch (caught) {
      if ((caught as NodeJS.ErrnoException).code !== 'EIO') throw caught
      this.#lose(name, 'input/output error')
      return Buffer.alloc(0)
    }
  }

  #correct(name: string, detail: string, original: Buffer): void {
    this.damage.push({ file: join(this.path, name), detail })
    this.corrected.set(join(this.path, name), original)
  }

  #lose(name: string, detail: string): null {
    this.damage.push({ file: join(this.path, name), detail })
    this.hasLoss = true
    return null
  }
}

const mismatchAt = ({ offset }: { readonly offset: number }): string => `checksum mismatch at offset ${offset}`

const [COMPARATOR, LOG_NUMBER, NEXT_FILE, LAST_SEQUENCE, COMPACT_POINTER, DELETED_FILE, NEW_FILE, PREVIOUS_LOG] = [
  1, 2, 3, 4, 5, 6, 7, 9,
]

/** Returns false if the record is malformed. */
function applyEdit(manifest: Manifest, record: Buffer): boolean {
  try {
    for (const r = new ByteReader(record); !r.isDone;) {
      const tag = r.varint()
      if (tag === COMPACT_POINTER || tag === DELETED_FILE || tag === NEW_FILE) r.varint() // the level
      if (tag === COMPARATOR || tag === COMPACT_POINTER) r.slice()
      else if (tag === NEXT_FILE || tag === PREVIOUS_LOG) r.varint()
      else if (tag === LOG_NUMBER) manifest.logNumber = r.varint()
      else if (tag === LAST_SEQUENCE) manifest.lastSequence = r.varint()
      else if (tag === DELETED_FILE) manifest.tables.delete(r.varint())
      else if (tag === NEW_FILE) {
        manifest.tables.set(r.varint(), r.varint())
        r.slice() // the smallest key
        r.slice() // the largest key
      } else return false
    }
    return true
  } catch {
    return false
  }
}

/** Reads a write batch (leveldb, db/write_batch.cc). Returns its last sequence number; null if it is malformed. */
function readBatch(record: Buffer, onEntry: ScanOptions['onEntry']): number | null {
  try {
    const [first, count] = [record.readUIntLE(0, 6), record.readUInt32LE(8)]
    const r = new ByteReader(record.subarray(12))
    for (let i = 0; onEntry && i < count; i++) {
      const isPut = r.byte() === 1
      onEntry({ key: r.slice(), sequence: first + i, value: isPut ? r.slice() : null })
    }
    return first + count - 1
  } catch {
    return null
  }
}
