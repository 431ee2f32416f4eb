import { groupIntoIncidents } from '../../common/incidents.js'
import type { ActiveProblem, Incident, Problem } from './contract.js'
import { problemKey } from './problem-key.js'

/** The incidents of these problems, critical ones first. */
export const incidentsOf = (problems: readonly ActiveProblem[]): Incident[] =>
  groupIntoIncidents(problems).map((incident) => ({
    ...incident,
    sinceMs: incident.problems.reduce((earliest, p) => Math.min(earliest, p.sinceMs), Infinity),
  }))

/**
 * Follows `causedBy` to each problem's root cause, and returns its key by the problem's. A problem whose cause has ended
 * stays in the incident that it had in `previous`, so that a recovery does not split one incident into many.
 */
export function incidentKeys(
  problems: readonly Problem[],
  previous: ReadonlyMap<string, Pick<ActiveProblem, 'incidentKey'>>,
): Map<string, string> {
  const byKey = new Map(problems.map((problem) => [problemKey(problem), problem]))
  const roots = new Map<string, string>()
  const rootOf = (key: string): string => {
    if (roots.has(key)) return roots.get(key)!
    // This ends a cycle of causes.
    roots.set(key, key)
    const cause = byKey.get(key)?.causedBy?.find((other) => other !== key && byKey.has(other))
    roots.set(key, rootOf(cause ?? previous.get(key)?.incidentKey ?? key))
    return roots.get(key)!
  }
  return new Map([...byKey.keys()].map((key) => [key, rootOf(key)]))
}
