// The check after a backup that reads only what is new (docs/internals/volume-backups.md, "Incremental checks").

import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { removeTree } from '../../common/remove-tree.js'
import { writeDurable } from '../../common/state-files.js'
import { FULL_CHECK_GROWTH, FULL_CHECK_INTERVAL_MS, NEW_INDEX_FILES_MAX } from './options.js'
import type { RepositoryFiles, StoredFile } from './repository-files.js'
import type { RepositoryIntegrity } from './repository-integrity.js'
import type { ResticCommands, ResticHost } from './restic.js'
import { type IndexedPack, packBytes, storageId } from './salvage-pack.js'
import { INCOMPLETE } from './snapshot-tags.js'

/** The data and index files of a repository. */
interface Listing {
  readonly packs: readonly StoredFile[]
  readonly indexes: readonly StoredFile[]
}

/** The files that have passed the last check on this node. */
interface CheckRecord extends Listing {
  readonly version: 1
  /** The time of the last periodic full check. */
  readonly fullCheckMs: number
  /** The smallest size that the data files have had since then. */
  readonly baseBytes: number
}

interface Modules {
  readonly host: ResticHost
  readonly restic: ResticCommands
  readonly files: RepositoryFiles
  readonly integrity: RepositoryIntegrity
}

/** Checks a repository against the record of its last check. Whatever it cannot confirm leads to a full check. */
export class IncrementalCheck {
  readonly #recordPath: string
  readonly #emptyCacheDir: string

  constructor(
    url: string,
    private readonly modules: Modules,
  ) {
    this.#emptyCacheDir = join(modules.host.cacheDir, 'checks', storageId(Buffer.from(url)))
    this.#recordPath = `${this.#emptyCacheDir}.json`
  }

  /** Checks the repository and its uncommitted snapshots, and repairs it. Rejects as `checkAndRepair` does. */
  async run(): Promise<{ readonly isPruneDue: boolean }> {
    const { host, integrity } = this.modules
    const nowMs = host.clock.now()
    const hasSeenDamage = (): boolean => integrity.damage !== null || integrity.foundCause !== ''
    // The listing comes before the check, so that the next check notices a file that is lost after this one.
    // Without a listing or a readable record, the check is a full one.
    const listing = await this.#list().catch(() => null)
    const record = listing && !hasSeenDamage() ? await this.#currentRecord(listing, nowMs).catch(() => null) : null
    const isConfirmed = listing && record && (await this.#confirm(record, listing).catch(() => false))
    if (!isConfirmed) {
      await rm(this.#recordPath, { force: true })
      await integrity.checkAndRepair()
    }
    if (!listing || hasSeenDamage()) return { isPruneDue: true }
    const next: CheckRecord = {
      version: 1,
      ...listing,
      fullCheckMs: record?.fullCheckMs ?? nowMs,
      baseBytes: Math.min(dataBytes(listing), record?.baseBytes ?? Number.POSITIVE_INFINITY),
    }
    // An earlier record, or none, only makes the next check read more.
    await writeDurable(this.#recordPath, JSON.stringify(next)).catch(() => {})
    return { isPruneDue: record === null }
  }

  async #list(): Promise<Listing> {
    const { files } = this.modules
    return { packs: await files.list('data'), indexes: await files.list('index') }
  }

  /** Returns the stored record, or null if the periodic full check is due. */
  async #currentRecord(listing: Listing, nowMs: number): Promise<CheckRecord | null> {
    const record = JSON.parse(await readFile(this.#recordPath, 'utf8')) as CheckRecord
    const isRecent = nowMs >= record.fullCheckMs && nowMs < record.fullCheckMs + FULL_CHECK_INTERVAL_MS
    const hasSimilarSize = dataBytes(listing) < record.baseBytes * (1 + FULL_CHECK_GROWTH)
    return record.version === 1 && isRecent && hasSimilarSize ? record : null
  }

  /** Whether the checked files are unchanged, the new ones agree with each other, and the new snapshots lack nothing. */
  async #confirm(checked: Listing, present: Listing): Promise<boolean> {
    const packs = addedFiles(checked.packs, present.packs)
    const indexes = addedFiles(checked.indexes, present.indexes)
    if (!packs || !indexes || indexes.length > NEW_INDEX_FILES_MAX) return false
    const indexedBytes = new Map<string, number>()
    for (const { id } of indexes) {
      const output = await this.#read(['cat', 'index', id, '--no-cache'])
      for (const pack of (JSON.parse(output) as { packs: IndexedPack[] }).packs)
        indexedBytes.set(pack.id, packBytes(pack))
    }
    if (indexedBytes.size !== packs.length || packs.some(({ id, sizeBytes }) => indexedBytes.get(id) !== sizeBytes))
      return false
    return this.#areNewSnapshotsComplete()
  }

  /** Reads all index and snapshot files from the target, and looks up each blob of the uncommitted snapshots. */
  async #areNewSnapshotsComplete(): Promise<boolean> {
    // The node's cache would hide damage, and without any cache restic makes a request for each directory.
    const removeCache = (): Promise<void> => removeTree(this.#emptyCacheDir)
    await removeCache()
    const args = ['stats', '--json', '--mode', 'raw-data', '--tag', INCOMPLETE, '--cache-dir', this.#emptyCacheDir]
    const output = await this.#read(args).finally(removeCache)
    return /"total_blob_count":[1-9]/.test(output)
  }

  /** Runs restic, and rejects at any warning. It only warns of a snapshot that it cannot read. */
  async #read(args: readonly string[]): Promise<string> {
    return (await this.modules.restic.run({ args: [...args, '--no-lock'], stopsAt: () => true })).toString()
  }
}

const dataBytes = ({ packs }: Listing): number => packs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)

/** Returns the files that are new, or null if an earlier one is missing or has changed. */
function addedFiles(earlier: readonly StoredFile[], present: readonly StoredFile[]): StoredFile[] | null {
  const added = new Map(present.map((file) => [file.id, file]))
  for (const { id, sizeBytes, modified } of earlier) {
    const file = added.get(id)
    if (file?.sizeBytes !== sizeBytes || file.modified !== modified) return null
    added.delete(id)
  }
  return [...added.values()]
}
