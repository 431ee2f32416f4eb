import { groupIntoIncidents } from '../../common/rules/incidents.js'
import type { ActiveIncident, ActiveProblem, Problem } from './contract.js'
import { nodeFailure } from './problem-key.js'

/** The incidents of these problems, critical ones first. */
export const incidentsOf = (problems: readonly ActiveProblem[]): ActiveIncident[] =>
  groupIntoIncidents(problems).map((incident) => ({
    ...incident,
    sinceMs: incident.problems.reduce((earliest, p) => Math.min(earliest, p.sinceMs), Infinity),
  }))

/** The keys of what would explain the problem. The failure of a node explains its other problems. */
export const causesOf = ({ kind, subject: { type, id }, causedBy = [] }: Problem): readonly string[] =>
  type === 'node' && id && kind !== 'node_down' ? [...nodeFailure(id), ...causedBy] : causedBy
