import { BackupDamage, type BackupRepository, type RepositoryFinding } from '#proto'
import { conflict, ShoalError } from '../../common/index.js'
import { isDamaged, shortSnapshotId, withReadError } from '../../common/rules/backup-damage.js'
import { CheckReport } from './check-report.js'
import type { DamagedFiles } from './damaged-files.js'
import { FORGET_BATCH, REPAIR_ROUNDS_MAX } from './options.js'
import type { ResticCommands } from './restic.js'
import { hasCode, isRetry, repositoryDamaged } from './restic-errors.js'
import { listSnapshots } from './snapshot-listing.js'
import { INCOMPLETE, type SnapshotJson, snapshotOf } from './snapshot-tags.js'

/** What one operation knows of damage to a repository, and its repair (docs/internals/volume-backups.md, "Damage"). */
export class RepositoryIntegrity {
  #damage: BackupDamage | null
  #hasReadData = false
  /** The cause of the first damage that this operation has found, even if it is repaired; else "". */
  foundCause = ''
  /** The short IDs of uncommitted snapshots that were removed because they lacked data. */
  readonly discardedIds = new Set<string>()

  constructor(
    private readonly location: BackupRepository,
    private readonly restic: ResticCommands,
    private readonly files: DamagedFiles,
    private readonly onFinding: (finding: RepositoryFinding) => void,
  ) {
    this.#damage = location.damage
  }

  /** At first, what the leader has stored. */
  get damage(): BackupDamage | null {
    return this.#damage
  }

  /** Records damage whose extent is not known. `ids`: the snapshots that could not be read. */
  report(cause: string, ids: readonly string[] = []): void {
    const damage = withReadError(this.#damage, cause, ids)
    this.foundCause ||= cause
    if (damage !== this.#damage) this.#set(damage)
  }

  /**
   * Records the failure to read a snapshot if damage has caused it, and returns the error to throw. Only a wrong checksum
   * proves that: a file also ends early when a connection breaks, and is missing after a concurrent prune.
   */
  async explainReadError(error: unknown, snapshotId: string): Promise<unknown> {
    const seemsDamaged = hasCode(error, 'repositoryDamaged')
    if (!seemsDamaged && !hasCode(error, 'resticFailed')) return error
    const { fields } = ShoalError.from(error)
    if (fields.isCorrupted) {
      this.report(String(fields.cause), [snapshotId])
      return error
    }
    // If the check fails too, the first error is the best that is known.
    const report = await this.#check(false).catch(() => null)
    if (!report || !(seemsDamaged || report.hasDamagedFiles)) return error
    this.report(report.cause, [snapshotId])
    return repositoryDamaged(this.location.url, report.cause)
  }

  /**
   * Checks the repository, and repairs it without discarding anything that can be read. Afterwards the next backup stores
   * missing data again, and `damage` lists exactly the backups that lack some.
   *
   * @param options `readsData`: compare all data with its checksums. That also happens after a failed read.
   */
  async checkAndRepair(options: { readonly readsData?: boolean } = {}): Promise<void> {
    let readsData = Boolean(options.readsData || this.#damage?.needsCheck)
    let report = await this.#check(readsData)
    if (report) this.report(report.cause)
    // Blobs that the index lacks may be in files that it does not list, so it is rebuilt at least once.
    for (let round = 0; report && (round === 0 || report.hasDamagedFiles); round++) {
      if (round === REPAIR_ROUNDS_MAX) throw this.#notRepaired(report.cause)
      await this.files.repairPacks(report.packIds)
      readsData ||= report.needsDataRead
      report = await this.#check(readsData)
    }
    const backupIds = report ? await this.#findDamagedBackups(report.cause) : []
    this.#hasReadData ||= readsData
    this.#set(backupIds.length > 0 ? BackupDamage.create({ cause: this.#damage!.cause, backupIds }) : null)
  }

  /** After `checkAndRepair`: removes the backups that it has listed, unless they are pinned. */
  async removeDamagedBackups(): Promise<void> {
    const { snapshots, corruptedIds } = await listSnapshots(this.restic, ['--no-cache'])
    const backups = snapshots.map(snapshotOf).filter((backup) => isDamaged(this.#damage, backup) && !backup.isPinned)
    await this.files.removeSnapshots(corruptedIds)
    await this.restic.forget(backups.map(({ id }) => id))
  }

  #set(damage: BackupDamage | null): void {
    this.#damage = damage
    this.onFinding({ url: this.location.url, damage, hasReadData: this.#hasReadData })
  }

  /** Null if the repository is intact. restic uses an empty cache for this, so the node's own hides nothing. */
  async #check(readsData: boolean): Promise<CheckReport | null> {
    const report = new CheckReport()
    try {
      await this.restic.run({
        args: ['check', '--no-lock', ...(readsData ? ['--read-data'] : [])],
        onErrorLine: (line) => report.add(line),
        // restic would repeat each request for a file that it has just reported.
        stopsAt: (line) => report.hasDamagedFiles && isRetry(line),
      })
      return null
    } catch (e) {
      if (report.cause === '' || !(hasCode(e, 'repositoryDamaged') || hasCode(e, 'resticFailed'))) throw e
      return report
    }
  }

  async #findDamagedBackups(cause: string): Promise<string[]> {
    const { snapshots, corruptedIds } = await listSnapshots(this.restic, ['--no-cache'])
    const damaged: SnapshotJson[] = []
    for (let at = 0; at < snapshots.length; at += FORGET_BATCH)
      damaged.push(...(await this.#withMissingBlobs(snapshots.slice(at, at + FORGET_BATCH))))
    if (damaged.length + corruptedIds.length === 0) throw this.#notRepaired(cause)
    const incomplete = damaged.filter(({ tags }) => tags?.includes(INCOMPLETE))
    for (const { id } of incomplete) this.discardedIds.add(shortSnapshotId(id))
    await this.restic.forget(incomplete.map(({ id }) => id))
    const backups = damaged.filter((s) => !incomplete.includes(s)).map(snapshotOf)
    return [...new Set([...corruptedIds, ...backups.map(({ id, firstId }) => shortSnapshotId(firstId || id))])]
  }

  /** `stats` looks up each blob of its snapshots in the index, and fails at the first that is missing. So this bisects. */
  async #withMissingBlobs(snapshots: readonly SnapshotJson[]): Promise<readonly SnapshotJson[]> {
    try {
      await this.restic.run({ args: ['stats', '--no-lock', '--mode', 'raw-data', ...snapshots.map(({ id }) => id)] })
      return []
    } catch (e) {
      if (!ShoalError.from(e).fields.isNotIndexed) throw e
    }
    if (snapshots.length === 1) return snapshots
    const half = snapshots.length >> 1
    const first = await this.#withMissingBlobs(snapshots.slice(0, half))
    return [...first, ...(await this.#withMissingBlobs(snapshots.slice(half)))]
  }

  #notRepaired(cause: string): ShoalError {
    return conflict(
      'notRepaired',
      `${this.location.url} is still damaged after a repair (${cause}): check its storage, or back up to a new target`,
    )
  }
}
