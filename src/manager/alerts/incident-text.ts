// What a chat message says about an incident. Pure.
import type { Alert } from '#proto'
import { truncated } from '../../common/printable.js'
import {
  type IncidentItem,
  type IncidentOf,
  isExpectedToRecover,
  isOutage,
  NO_ACTION_NEEDED,
  needsAdvice,
  problemsByAdvice,
  problemText,
} from '../../common/rules/incidents.js'
import { RECOVERY_MAX_MS } from '../problems/index.js'
import { INCIDENT_BYTES_MAX } from './options.js'

/** How many characters of their causes the further problems of an incident keep. */
const DETAIL_LENGTH_MAX = 160

export type Announced = IncidentItem & { readonly alert: Alert }
export type AnnouncedIncident = IncidentOf<Announced>

export const indented = (lines: readonly string[]): string[] => lines.map((line) => `  ${line}`)

export const actionText = (p: Announced): string => `${p.alert.remedy} (${problemText(p)})`

/**
 * @param past the summary of what is over already
 * @param isOutageKnown whether an earlier message has said what is down
 */
export function beginningText(incident: AnnouncedIncident, past: readonly string[], isOutageKnown: boolean): string {
  const { root, problems, summary, actions } = incident
  const listed = problemsByAdvice(incident, isExpectedToRecover(incident))
  const [action] = actions
  if (!problems.some(isOutage)) {
    const advice = action && action !== root ? `Action needed: ${problemText(action)}; ${action.alert.remedy}` : null
    const earlier = past.length > 0 ? ['The outage is over:', ...indented(past)] : []
    const lines = [advice ?? [], root.alert.remedy, earlier].flat()
    return withProblems(
      [summary, ...indented(lines)],
      listed.filter((p) => p !== action && p !== root),
      incident,
    )
  }
  if (action) {
    const lead = `Action needed: ${action === root ? root.alert.remedy : actionText(action)}`
    const [first, second] = isOutageKnown ? [lead, summary] : [summary, lead]
    const others = listed.filter((p) => p !== action || (isOutage(p) && p !== root))
    return withProblems([first, `  ${second}`], others, incident)
  }
  const outlook = `${NO_ACTION_NEEDED} A message follows when it has, or if it has not after ${RECOVERY_MAX_MS / 60_000} minutes.`
  return withProblems([summary, `  ${outlook}`], listed, incident)
}

export const recoveryText = (
  summary: readonly string[],
  open: readonly Announced[],
  incident: AnnouncedIncident,
): string => withProblems([`Outage over: ${summary[0]}`, ...indented(summary.slice(1)), 'Still open:'], open, incident)

function withProblems(head: readonly string[], problems: readonly Announced[], incident: AnnouncedIncident): string {
  const lines = [...head]
  for (const [i, p] of problems.entries()) {
    const advice = needsAdvice(p, incident) ? `\n    ${p.alert.remedy}` : ''
    const line = `- ${problemText({ ...p, cause: shortCause(p.cause) })}${advice}`
    const fits = Buffer.byteLength([...lines, line].join('\n')) <= INCIDENT_BYTES_MAX
    lines.push(fits ? line : `- and ${problems.length - i} more: see shoal status`)
    if (!fits) break
  }
  return lines.join('\n')
}

/** Never ends within a command, since a part of one can be another valid command. */
const shortCause = (cause: string): string =>
  cause.length > DETAIL_LENGTH_MAX ? truncated(cause, DETAIL_LENGTH_MAX).replace(/`shoal[^`]*$/, '…') : cause
