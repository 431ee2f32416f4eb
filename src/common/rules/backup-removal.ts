// Describes what messages call the backups that `backup rm` removes. Pure.
import type { BackupRepair } from '#proto'
import { shortSnapshotId } from './backup-damage.js'

/** Names the removed backups, as in "backup 1a2b3c4d" or "3 backups". */
export const removedText = ({ removedIds }: BackupRepair): string =>
  removedIds.length === 1 ? `backup ${shortSnapshotId(removedIds[0]!)}` : `${removedIds.length} backups`
