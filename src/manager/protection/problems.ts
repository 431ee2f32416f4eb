import { ProtectionState } from '#proto'
import { remedy, step } from '../../common/rules/remedy.js'
import { unreachableManagers } from '../failover/quorum.js'
import { millis, timestamp } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { nodeFailure, problemKey } from '../problems/problem-key.js'
import { listHomed, volumeName, wantsStandby } from '../volume-model/index.js'
import { protectionContext, protectionOf } from './condition.js'

const CONSEQUENCES: Partial<Record<ProtectionState, string>> = {
  [ProtectionState.PROTECTION_MANUAL]: ', and would not fail over automatically',
  [ProtectionState.PROTECTION_BACKUP_ONLY]: ', and would have to be restored from a backup if its home failed',
  [ProtectionState.PROTECTION_UNPROTECTED]: ', and would be lost with its home',
}

/** Volumes with less protection than their labels ask for. Each belongs to the incident of the problem that has the details. */
export const protectionProblems: ProblemRule = (view, nowMs, clusterNowMs = nowMs) => {
  const context = protectionContext({ view, now: timestamp(nowMs, clusterNowMs) })
  return listHomed(view)
    .filter(wantsStandby)
    .flatMap((volume): Problem[] => {
      const { state, reason, lostSince } = protectionOf(context, volume)
      if (lostSince === null) return []
      const subject = { type: 'volume', name: volumeName(volume) } as const
      const details = ['standby_behind', 'standby_missing', 'failover_unarmed'] as const
      const nodes = [volume.standby?.nodeId ?? '', ...unreachableManagers(view).map((node) => node.id), volume.home]
      return [
        {
          kind: 'protection_lost',
          subject,
          cause: `is not protected${CONSEQUENCES[state] ?? ''}: ${reason}`,
          ...remedy('correct that', step`\`shoal volume ls --cluster\` shows when it is protected again`),
          inheritsRemedy: true,
          causedBy: [...details.map((kind) => problemKey({ kind, subject })), ...nodes.flatMap(nodeFailure)],
          sinceMs: millis(lostSince),
        },
      ]
    })
}
