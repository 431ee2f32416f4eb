import { CopyState, FormerCopyReason, ProtectionState, type Timestamp, type VolumeProtection } from '#proto'
import { type FormerCopyJson, type ProtectionCondition, type ProtectionJson, rfc3339 } from '../../common/index.js'
import type { ReportedFormerCopy } from '../../manager/index.js'

export const PROTECTION_CONDITIONS: Readonly<Record<ProtectionState, ProtectionCondition>> = {
  [ProtectionState.PROTECTION_PROTECTED]: 'protected',
  [ProtectionState.PROTECTION_MANUAL]: 'manual',
  [ProtectionState.PROTECTION_BACKUP_ONLY]: 'backup only',
  [ProtectionState.PROTECTION_UNPROTECTED]: 'unprotected',
  [ProtectionState.PROTECTION_FAILING_OVER]: 'failing over',
  [ProtectionState.PROTECTION_NEEDS_OPERATOR]: 'needs an operator',
}

const REASONS: Readonly<Record<FormerCopyReason, FormerCopyJson['Reason']>> = {
  [FormerCopyReason.FORMER_UNKNOWN]: 'unknown',
  [FormerCopyReason.FORMER_MOVE]: 'move',
  [FormerCopyReason.FORMER_FAILOVER]: 'failover',
  [FormerCopyReason.FORMER_RESTORE]: 'restore',
  [FormerCopyReason.FORMER_ADOPT]: 'adopt',
  [FormerCopyReason.FORMER_ABANDON]: 'abandon',
}

const timeJson = (time: Timestamp | null): string | null => time && rfc3339(time.seconds * 1000)

export const protectionJson = ({ state, reason, since, lostSince }: VolumeProtection): ProtectionJson => ({
  Condition: PROTECTION_CONDITIONS[state],
  Reason: reason,
  Since: timeJson(since),
  Lost: lostSince !== null,
})

export const formerCopyJson = ({ copy, former }: ReportedFormerCopy): FormerCopyJson => ({
  Volume: copy.name,
  NodeID: former.nodeId,
  Hostname: former.hostname,
  ID: copy.id,
  Generation: former.generation,
  Retired: copy.state === CopyState.COPY_RETIRED,
  Reason: REASONS[former.reason],
  WritesUntil: timeJson(former.writesUntil),
  Complete: former.isComplete,
})
