import { someLines } from '../../common/list-of.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { millis } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'

const ERRORS_SHOWN = 3

/** Images that were not backed up with the swarm's last state. */
export const imageBackupProblems: ProblemRule = (view) =>
  view.list('backupJob').flatMap(({ lastBackup }): Problem[] => {
    if (!lastBackup?.imageErrors.length) return []
    const { imageErrors, target, ended } = lastBackup
    return [
      {
        kind: 'image_backup_failed',
        subject: { type: 'swarm', name: '', id: target },
        sinceMs: millis(ended),
        cause: `has images that are not backed up to ${target}: ${someLines(imageErrors, ERRORS_SHOWN).join('; ')}`,
        ...remedy('fix the cause', step`then: shoal backup run --target ${target}`),
      },
    ]
  })
