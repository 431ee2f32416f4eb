// The message about the deletion of a protected volume. Pure.
import type { RestorableBackup, Volume } from '#proto'
import { timeText } from '../../common/index.js'
import { discarding, remedy, step } from '../../common/rules/remedy.js'
import { pointRetentionMs } from '../../common/rules/restore-points.js'
import { announcePastProblem } from '../alerts/index.js'
import { lastBackupOf, millis, restorableBackupOf, stackOf } from '../objects/index.js'
import type { Transaction } from '../objects/store-contract.js'
import type { Problem } from '../problems/contract.js'
import { wantsStandby } from '../volume-model/index.js'

/**
 * Tells the receivers that a volume is being deleted, if it has backups, restore points or a standby.
 *
 * @param homed the volume, or its group
 */
export function announceDeletion(tx: Transaction, name: string, homed: Volume): void {
  const hasCopies = wantsStandby(homed) || Boolean(pointRetentionMs(homed.spec?.annotations?.labels))
  if (!hasCopies && lastBackupOf(tx, name) === null) return
  announcePastProblem(tx, { ...deletionProblem(name, homed, restorableBackupOf(tx, name)), sinceMs: millis(tx.now) })
}

export function deletionProblem(name: string, homed: Volume, backup: RestorableBackup | null): Problem {
  const stack = stackOf(homed.spec)
  const lead = `if that was not intended,${stack && ` deploy stack ${stack} again, and`} restore it`
  const audit = step`\`shoal audit\` shows who has deleted it`
  return {
    kind: 'volume_deleted',
    subject: { type: 'volume', name },
    cause: `was deleted from ${homed.homeHostname || 'the cluster'}, ${backup ? `and its last backup is of ${timeText(backup.snapshot!.timeMs)}` : 'and has no backup'}`,
    ...(backup
      ? remedy(audit, discarding('the data of a new volume of that name', step`${lead}: shoal volume restore ${name}`))
      : remedy(audit)),
  }
}
