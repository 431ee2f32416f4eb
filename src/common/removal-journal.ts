import { rm } from 'node:fs/promises'
import { parseJson, stringifyJson } from './exact-json.js'
import { scanLevelDb } from './leveldb/scan.js'
import { PreallocatedJournal } from './preallocated-journal.js'

/** It holds up to a thousand removals. */
const JOURNAL_BYTES = 512 * 1024

interface Removal<Change> {
  /** LevelDB's last sequence number at the time. */
  readonly sequence: number
  readonly changes: readonly Change[]
}

/** Keeps the removals for which a `RecordDatabase` has no space, until its next write includes them. Changes are JSON. */
export class RemovalJournal<Change> {
  readonly #journal: PreallocatedJournal

  constructor(private readonly databasePath: string) {
    this.#journal = new PreallocatedJournal(`${databasePath}.removals`)
  }

  get isEmpty(): boolean {
    return this.#journal.usedPercent === 0
  }

  get isAllocated(): boolean {
    return this.#journal.isAllocated
  }

  /** The changes after which the database has not been written, not even by a version that does not know this journal. */
  async read(lastSequence: number): Promise<Change[]> {
    const { records } = await this.#journal.read()
    return records
      .map((record) => parseJson(record.toString()) as Removal<Change>)
      .flatMap(({ sequence, changes }) => (sequence >= lastSequence ? changes : []))
  }

  /** Never rejects: without space, a later call does it. */
  allocate(): Promise<void> {
    return this.#journal.allocate(JOURNAL_BYTES).catch(() => {})
  }

  /** The database must be closed. */
  async append(changes: readonly Change[]): Promise<void> {
    const { lastSequence } = await scanLevelDb(this.databasePath, { syncedSequence: 0 })
    const removal: Removal<Change> = { sequence: lastSequence, changes }
    await this.#journal.append(Buffer.from(stringifyJson(removal)))
  }

  /** Call it when the database has the changes. Never rejects, since `read` ignores them from then on. */
  clear(): Promise<void> {
    return this.#journal.clear().catch(() => {})
  }

  remove(): Promise<void> {
    return rm(this.#journal.path, { force: true })
  }
}
