import { type BackupRepair, BackupResult } from '#proto'
import { ShoalError } from '../../common/index.js'
import { isDamaged } from '../../common/rules/backup-damage.js'
import type { CommitContext } from './commit-backup.js'
import { removeBackups } from './remove-backups.js'

/** Runs `backup repair` on one repository. The result's warnings say what was found and removed. */
export async function repairRepository(
  ctx: CommitContext,
  { readsData, removesDamaged, removedIds }: BackupRepair,
): Promise<BackupResult> {
  if (removedIds.length > 0) return removeBackups(ctx, removedIds)
  const { repository, onProgress } = ctx
  const { integrity } = repository
  onProgress(readsData ? 'Reading all data' : 'Checking the repository')
  const backups = await repository.list()
  if (backups === null) return BackupResult.create({ isMissing: true })
  await integrity.checkAndRepair({ readsData })
  // Deleted snapshot files leave a repository that restic finds in order.
  if (readsData && backups.length === 0 && !integrity.damage) return BackupResult.create({ isMissing: true })
  const dataWarnings = readsData && integrity.foundCause ? [`found damage: ${integrity.foundCause}`] : []
  if (!removesDamaged || !integrity.damage) return BackupResult.create({ dataWarnings })

  onProgress('Removing the damaged backups')
  const before = integrity.damage.backupIds
  const warning = await integrity.removeDamagedBackups().then(
    () => '',
    (e: unknown) => `not all damaged backups were removed: ${ShoalError.from(e).message}`,
  )
  await integrity.checkAndRepair().catch((e: unknown) => {
    const { kind, code, message } = ShoalError.from(e)
    throw new ShoalError(
      kind,
      code,
      `damaged backups may have been removed, but the check after that failed: ${message}`,
    )
  })
  const removed = before.filter((id) => !isDamaged(integrity.damage, { id }))
  if (removed.length > 0) dataWarnings.push(`removed damaged backups: ${removed.join(', ')}`)
  return BackupResult.create({ dataWarnings, warning })
}
