import { BackupDamage, type BackupRepository, type RepositoryFinding } from '#proto'
import { notFound } from '../../../../src/common/index.js'
import { shortSnapshotId, withReadError } from '../../../../src/common/rules/backup-damage.js'
import type { Repository } from '../../../../src/worker/backups/repository.js'
import { repositoryDamaged } from '../../../../src/worker/backups/restic-errors.js'
import type { StoredBackup } from './backup-node.js'
import { writesIn } from './writes.js'

const CAUSE = 'ciphertext verification failed'

/** A repository during one operation. */
export class SimulatedRepository {
  readonly discardedIds = new Set<string>()
  damage: BackupDamage | null
  foundCause = ''
  #hasReadData = false

  constructor(
    private readonly repositories: Map<string, StoredBackup[]>,
    private readonly location: BackupRepository,
    private readonly findings: Map<string, RepositoryFinding>,
  ) {
    this.damage = location.damage
  }

  get backups(): StoredBackup[] {
    return this.repositories.get(this.location.url) ?? []
  }

  /** Returns this model as a repository for the real code that decides about backups and repairs. */
  asRepository(commit?: Repository['commit']): Repository {
    const methods: Partial<Repository> = {
      list: async () => this.repositories.get(this.location.url)?.map((b) => b.snapshot) ?? null,
      ownBackups: () => this.backups.map((b) => b.snapshot),
      prepare: async () => this.backups.at(-1)?.snapshot ?? null,
      checkAfterSave: () => this.checkAndRepair(),
      change: async (backup, fields) => {
        const stored = this.find(backup.id)
        stored.snapshot = { ...stored.snapshot, ...fields }
        return stored.snapshot
      },
      commitDump: async ({ backupId, dump }) => {
        const stored = this.find(backupId)
        stored.snapshot = { ...stored.snapshot, dumps: [...stored.snapshot.dumps, dump] }
      },
      runDeferredPrune: async () => '',
      dump: async (id) => Buffer.from(writesIn(this.read(id).files)),
      erase: (ids) => methods.forget!(ids),
      forget: async (ids) => {
        this.#keep((b) => !ids.includes(b.snapshot.id))
        return ''
      },
    }
    return { ...methods, commit, integrity: this } as unknown as Repository
  }

  /** A new backup reuses the data of the last one, also if that is corrupted. */
  add(backup: StoredBackup): void {
    if (this.backups.at(-1)?.damage === 'corrupted') backup.damage = 'corrupted'
    this.repositories.set(this.location.url, [...this.backups, backup])
  }

  find(id: string): StoredBackup {
    const found = this.backups.find((b) => b.snapshot.id === id)
    if (!found) throw notFound('noBackup', `backup ${id} is missing from the target`)
    return found
  }

  read(id: string): StoredBackup {
    if (!this.find(id).damage) return this.find(id)
    this.#set(withReadError(this.damage, CAUSE, [id]))
    throw repositoryDamaged(this.location.url, CAUSE)
  }

  async checkAndRepair({ readsData = false } = {}): Promise<void> {
    if (readsData || this.damage?.needsCheck) {
      this.#hasReadData = true
      for (const backup of this.backups) if (backup.damage) backup.damage = 'missing'
    }
    const backupIds = this.backups.filter((b) => b.damage === 'missing').map((b) => shortSnapshotId(b.snapshot.id))
    this.#set(backupIds.length > 0 ? BackupDamage.create({ cause: CAUSE, backupIds }) : null)
  }

  async removeDamagedBackups(): Promise<void> {
    this.#keep((b) => b.damage !== 'missing' || b.snapshot.isPinned)
  }

  #keep(isKept: (backup: StoredBackup) => boolean): void {
    this.repositories.set(this.location.url, this.backups.filter(isKept))
  }

  #set(damage: BackupDamage | null): void {
    const { url } = this.location
    this.damage = damage
    this.foundCause ||= damage?.cause ?? ''
    this.findings.set(url, { url, damage, hasReadData: this.#hasReadData })
  }
}
