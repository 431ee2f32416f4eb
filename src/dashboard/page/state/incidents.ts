import type { TimelineEntryJson } from '../../../common/api/timeline.js'
import {
  groupIntoIncidents,
  type IncidentItem,
  type IncidentOf,
  isPast,
  NO_ACTION_NEEDED,
  outageText,
  problemsByAdvice,
} from '../../../common/rules/incidents.js'
import type { ProblemView } from '../../protocol.js'

const SHOWN_ACTIONS_MAX = 4

export type IncidentView = IncidentOf<ProblemView & IncidentItem>

/** With an older engine, each problem is an incident. */
export const incidentsOf = (problems: readonly ProblemView[]): IncidentView[] =>
  groupIntoIncidents(
    problems.map((p) => ({ ...p, key: p.id, incidentKey: p.incidentKey ?? p.id, severity: p.severity ?? 'warning' })),
  )

/** What the page says about an incident, from top to bottom. Texts may be empty. */
export interface IncidentContent {
  readonly headline: string
  readonly advice: string
  readonly shown: readonly ProblemView[]
  readonly collapsed: readonly ProblemView[]
}

export function incidentContent(incident: IncidentView): IncidentContent {
  const { root, problems, actions, summary } = incident
  const isRecovering = problems.some((p) => p.isRecovering)
  const listed = problemsByAdvice(incident, isRecovering)
  const leading = isRecovering ? listed.slice(0, 1) : [...actions.slice(0, SHOWN_ACTIONS_MAX), root]
  // What a failover has lost must not be hidden below the host's failure.
  const isShown = (p: IncidentView['root']): boolean => leading.includes(p) || isPast(p)
  const outage = [actions.length > 0 && 'action needed', outageText(incident)].filter(Boolean).join(': ')
  return {
    headline: leading.includes(root) ? outage : summary,
    advice: isRecovering ? NO_ACTION_NEEDED : '',
    shown: listed.filter(isShown),
    collapsed: listed.filter((p) => !isShown(p)),
  }
}

export interface EntryGroup {
  readonly entry: TimelineEntryJson
  /** Of a summary: the entries of its incident, oldest first. */
  readonly details: TimelineEntryJson[]
}

/** Puts the entries of each incident below its summary. They are oldest first, so that comes before them. */
export function groupEntries(entries: readonly TimelineEntryJson[]): EntryGroup[] {
  const [groups, summaries]: [EntryGroup[], EntryGroup[]] = [[], []]
  for (const entry of entries) {
    const summary = summaries.findLast((group) => belongsTo(entry, group.entry))
    if (summary) summary.details.push(entry)
    else groups.push({ entry, details: [] })
    if (entry.Incident) summaries.push(groups.at(-1)!)
  }
  return groups
}

function belongsTo({ Time, Kind, Problem, Subject, Nodes }: TimelineEntryJson, summary: TimelineEntryJson): boolean {
  const { Key, Services } = summary.Incident!
  if (Date.parse(Problem?.Since ?? Time) > Date.parse(summary.LastTime)) return false
  if (Problem?.Incident === Key) return true
  if (!['problem', 'task', 'node', 'move', 'election'].includes(Kind)) return false
  return (
    summary.Subject.Type === 'swarm' ||
    (Subject.Type === 'service' && Services.includes(Subject.Name)) ||
    Nodes.some(({ ID }) => ID === summary.Nodes[0]?.ID)
  )
}
