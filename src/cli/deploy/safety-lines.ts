// The lines that say what protects a project's updates, for `shoal protect` and the plan. Pure.
import { type UpdateGap, type UpdateSafetyJson, unrehearsedEffect } from '../../common/api/update-safety.js'
import { nameList } from '../polling.js'

/** Formats the assessment of a project's later updates. */
export function safetyLines(safety: UpdateSafetyJson): string[] {
  if (!safety.CanRehearse && safety.RestoresData)
    return [
      'Updates cannot be rehearsed on a copy, but one that fails is undone with its data:',
      ...safety.Gaps.flatMap(gapLines),
    ]
  if (!safety.CanRehearse)
    return [`Updates cannot be rehearsed, so ${unrehearsedEffect(safety)}:`, ...safety.Gaps.flatMap(gapLines)]
  const undo = safety.RestoresData ? 'and one that fails is undone with its data' : 'but their data is not restored'
  return [
    `Updates can be rehearsed, ${undo}`,
    ...verificationLines(safety),
    ...safety.Suggestions.map((line) => `  ${line}`),
  ]
}

/** Formats the services that a rehearsal verifies, and the gaps. */
export const verificationLines = ({ VerifiedServices, Gaps }: UpdateSafetyJson): string[] => [
  ...(VerifiedServices.length > 0 ? [`  a rehearsal verifies ${nameList(VerifiedServices)}`] : []),
  ...Gaps.flatMap(gapLines),
]

/** Formats a gap with its remedy. */
export const gapLines = ({ Cause, Remedy }: UpdateGap): string[] => [
  `  ${Cause}`,
  ...(Remedy ? [`    remedy: ${Remedy}`] : []),
]
