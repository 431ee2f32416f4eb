import type { BackupResult, BackupRetention, BackupSnapshot } from '#proto'
import { conflict, ShoalError } from '../../common/index.js'
import { isDamaged, shortSnapshotId } from '../../common/rules/backup-damage.js'
import { type CommitContext, commitBackup, type NewBackup } from './commit-backup.js'
import { hasCode } from './restic-errors.js'

/** Saves a snapshot. Files that have not changed since `parent` need not be read. */
type Save = (parent: BackupSnapshot | null) => Promise<NewBackup>

/**
 * Makes a backup that lacks no data. restic stores only the blobs that its index does not list, so on a damaged
 * repository the first attempt may lack some. The repository is repaired then, and the data is saved a second time.
 */
export async function checkedBackup(ctx: CommitContext, save: Save): Promise<BackupResult> {
  const { repository } = ctx
  const { integrity } = repository
  const wasDamaged = integrity.damage !== null
  let shrinkage: BackupResult['shrinkage'] = null
  let firstAttempt: BackupSnapshot | null = null
  for (const isFirst of [true, false]) {
    const latest = await repository.prepare()
    await repairIfReported(ctx)
    const parent = isFirst && latest && !isDamaged(integrity.damage, latest) ? latest : null
    const backup = await save(parent).catch(async (e: unknown) => {
      if (!isFirst || !(await mayBeFromDamage(ctx, e))) throw e
    })
    if (!backup) continue
    const checkError = await checkRepository(ctx, backup.retention)
    if (integrity.discardedIds.has(shortSnapshotId(backup.saved.id))) continue
    // A backup that has just become complete again may be the one that the operator wants to restore.
    const isRepair = wasDamaged || integrity.foundCause !== ''
    const retention = isRepair ? { ...backup.retention, keep: {} } : backup.retention
    const result = await commitBackup(ctx, { ...backup, retention }, checkError)
    shrinkage ??= result.shrinkage
    // The retention reads data, and may have found damage that the check could not.
    await repairIfReported(ctx)
    if (isDamaged(integrity.damage, result.snapshots[0]!)) {
      firstAttempt = result.snapshots[0]!
      continue
    }
    // The retention would count this run twice.
    const isDuplicate = firstAttempt && !result.warning && !result.shrinkage
    const warning = isDuplicate ? await repository.forget([firstAttempt!.id]) : result.warning
    return {
      ...result,
      warning,
      shrinkage,
      dataWarnings: [...result.dataWarnings, ...(wasDamaged ? [] : repairWarnings(ctx))],
    }
  }
  throw conflict(
    'notRepaired',
    `the target has lost data again after a repair (${integrity.foundCause}): check its storage, or back up to a new target`,
  )
}

/** restic reports a directory of the parent snapshot that it cannot load like an unreadable file of the volume. */
async function mayBeFromDamage(ctx: CommitContext, error: unknown): Promise<boolean> {
  if (!hasCode(error, 'filesUnreadable')) return hasCode(error, 'repositoryDamaged')
  await checkRepository(ctx)
  return ctx.repository.integrity.foundCause !== ''
}

/**
 * Returns why the check could not run, or "". That fails a backup only if the repository is known to be damaged.
 *
 * @param retention that of the snapshot which has just been saved, if any
 */
export async function checkRepository(
  { repository, onProgress }: CommitContext,
  retention?: BackupRetention,
): Promise<string> {
  onProgress('Checking the repository')
  try {
    await (retention ? repository.checkAfterSave(retention) : repository.integrity.checkAndRepair())
    return ''
  } catch (e) {
    if (repository.integrity.damage) throw e
    return `the repository could not be checked: ${ShoalError.from(e).message}`
  }
}

/** Damage that has been repaired completely is not stored, but the operator has to know of it. */
export const repairWarnings = ({ repository: { integrity } }: CommitContext): string[] =>
  integrity.foundCause !== '' && !integrity.damage
    ? [`the target was damaged (${integrity.foundCause}), and has been repaired: check its storage`]
    : []

async function repairIfReported({ repository, onProgress }: CommitContext): Promise<void> {
  if (!repository.integrity.damage?.needsCheck) return
  onProgress('Repairing the repository')
  await repository.integrity.checkAndRepair()
}
