// The problem of an operation whose stage has passed its deadline. Pure.
import { secondsText } from '../../common/index.js'
import { backupOperations, overdueMs } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { deploymentParts } from '../project-policy/index.js'

export const overdueProblems: ProblemRule = (view, nowMs, clusterNowMs = nowMs) =>
  [...deploymentParts(view), ...backupOperations(view, nowMs)].flatMap(({ kind, subject: name, step }): Problem[] => {
    if (!step?.remedy || clusterNowMs < overdueMs(step)) return []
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
