// The problem of an operation whose step has passed its deadline. Pure.
import { secondsText } from '../../common/index.js'
import { backupOperations, clusterMs, deploymentParts } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'

/** The leader ends some steps at their deadline. This is the time that it has for that, in ms. */
const GRACE_MS = 15_000

export const overdueProblems: ProblemRule = (view, nowMs, clusterNowMs = nowMs) =>
  [...deploymentParts(view), ...backupOperations(view, nowMs)].flatMap(({ kind, subject: name, step }): Problem[] => {
    if (!step?.remedy || clusterNowMs < clusterMs(step.since) + step.limitMs + GRACE_MS) return []
    const isClosed = kind === 'cutover'
    const limit = secondsText(step.limitMs)
    return [
      {
        kind: 'operation_overdue',
        subject: { type: kind === 'backup' ? 'volume' : 'stack', name },
        cause: `${isClosed ? 'is closed to clients, and ' : ''}has been ${step.name} for more than ${limit}`,
        isCritical: isClosed,
        needsOperator: true,
        ...step.remedy,
      },
    ]
  })
