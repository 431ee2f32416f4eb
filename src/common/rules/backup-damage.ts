// What is known of damage to a repository. Managers and nodes both use this. Pure.
import { BackupDamage, type BackupSnapshot } from '#proto'
import { someOf } from '../list-of.js'

/** The form of the IDs in `BackupDamage`, and in restic's messages. */
export const shortSnapshotId = (id: string): string => id.slice(0, 8)

/** Whether the backup is known not to restore. */
export const isDamaged = (
  damage: BackupDamage | null,
  { id, firstId = '' }: Pick<BackupSnapshot, 'id'> & Partial<BackupSnapshot>,
): boolean => [id, firstId].some((own) => damage?.backupIds.includes(shortSnapshotId(own)))

/** `unchecked`: the repository is damaged, and it is not known whether this backup is affected. */
export const backupStatus = (damage: BackupDamage | null, backup: BackupSnapshot): 'ok' | 'damaged' | 'unchecked' =>
  isDamaged(damage, backup) ? 'damaged' : damage?.needsCheck ? 'unchecked' : 'ok'

/** Adds a failed read. Unless its backups are known to be damaged, others may be affected too. */
export function withReadError(known: BackupDamage | null, cause: string, ids: readonly string[]): BackupDamage {
  if (known && ids.length > 0 && ids.every((id) => isDamaged(known, { id }))) return known
  const backupIds = [...new Set([...(known?.backupIds ?? []), ...ids.map(shortSnapshotId)])]
  return BackupDamage.create({ cause, ...known, backupIds, needsCheck: true })
}

const IDS_SHOWN = 5

/** For messages: "backups 1a2b3c4d, 5e6f7a8b cannot be restored". */
export function damageText({ backupIds: ids, needsCheck }: BackupDamage): string {
  if (ids.length === 0) return 'it is not known yet which backups are affected'
  const others = needsCheck ? ', and others may be affected' : ''
  return `backup${ids.length > 1 ? 's' : ''} ${someOf(ids, IDS_SHOWN)} cannot be restored${others}`
}
