import { groupIntoIncidents, type IncidentMember, type IncidentOf } from '../../../common/incidents.js'
import type { ProblemView } from '../../protocol.js'

export type IncidentView = IncidentOf<ProblemView & IncidentMember>

/** With an older engine, each problem is an incident. */
export const incidentsOf = (problems: readonly ProblemView[]): IncidentView[] =>
  groupIntoIncidents(
    problems.map((p) => ({ ...p, key: p.id, incidentKey: p.incidentKey ?? p.id, severity: p.severity ?? 'warning' })),
  )
