// The end of a scheduled update (docs/internals/updates.md). Pure.
import { type Deployment, type ImageUpdates, RehearsalResult } from '#proto'
import type { RemedyStep } from '../../../common/rules/remedy.js'
import { announcePastProblem } from '../../alerts/index.js'
import { millis } from '../../objects/index.js'
import type { Transaction } from '../../store/index.js'
import { updateRecord } from '../projects/record.js'
import { rehearsalText } from '../rehearsals/rehearsal-result.js'
import { notUpdatedProblem, updatedProblem } from './messages.js'
import { hasRevisionFailed } from './rejections.js'

/** Returns the state after a turn of the schedule. */
export const withoutTurn = (state: ImageUpdates, nowMs: number): ImageUpdates => ({
  ...state,
  turnMs: nowMs,
  deploymentId: '',
  planned: [],
})

/**
 * Stores and announces the result of a deployment that has ended. Returns false if it is no scheduled update. `dataAdvice` returns
 * the remedy that restores the data from before it, if there is one.
 */
export function endImageUpdate(tx: Transaction, deployment: Deployment, dataAdvice: () => RemedyStep | null): boolean {
  const { id, stack, error, rollbackError, project, meta } = deployment
  const state = tx.get('projectRecord', stack)?.updates
  if (state?.deploymentId !== id || !project?.rehearsal) return false
  updateRecord(tx, stack, { updates: withoutTurn(state, millis(tx.now)) })
  const subject = { stack, images: state.planned, sinceMs: millis(meta?.createdAt ?? tx.now) }
  const causes = [rehearsalText(deployment), error, rollbackError && `the rollback has failed: ${rollbackError}`]
  announcePastProblem(
    tx,
    project.rehearsal.result === RehearsalResult.REHEARSAL_PASSED
      ? updatedProblem(subject, project.rehearsal.probes?.unverified, project.rehearsal.copyObstacle)
      : notUpdatedProblem(subject, causes.filter(Boolean).join('\n'), {
          isSkipped: hasRevisionFailed(deployment),
          dataAdvice: dataAdvice(),
        }),
  )
  return true
}
