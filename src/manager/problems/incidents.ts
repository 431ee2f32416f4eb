import { groupIntoIncidents } from '../../common/incidents.js'
import type { ActiveProblem, Incident, Problem } from './contract.js'
import { nodeFailure, problemKey } from './problem-key.js'

/**
 * A problem that has had no cause for this long, in ms, is an incident of its own from then on. Before, its cause may
 * still be detected, or the problem may be about to end after it.
 */
const INDEPENDENT_MS = 2 * 60_000
/** A likely cause explains the problems that begin within this time after it, in ms. */
const LIKELY_CAUSE_MS = 5 * 60_000

/** Times are in ms of the monotonic clock. */
interface Membership {
  readonly incidentKey: string
  readonly observedMs: number
  /** Null while it has a cause. */
  readonly withoutCauseSinceMs: number | null
}

/** The incidents of these problems, critical ones first. */
export const incidentsOf = (problems: readonly ActiveProblem[]): Incident[] =>
  groupIntoIncidents(problems).map((incident) => ({
    ...incident,
    sinceMs: incident.problems.reduce((earliest, p) => Math.min(earliest, p.sinceMs), Infinity),
  }))

/** The keys of what would explain the problem. The failure of a node explains its other problems. */
export const causesOf = ({ kind, subject: { type, id }, causedBy = [] }: Problem): readonly string[] =>
  type === 'node' && id && kind !== 'node_down' ? [...nodeFailure(id), ...causedBy] : causedBy

/** Follows each problem to its root cause. */
export class IncidentTracker {
  #members = new Map<string, Membership>()

  /** To be called with each evaluation. Returns the incidents' keys by those of the problems. */
  assign(problems: readonly Problem[], monotonicMs: number): Map<string, string> {
    const byKey = new Map(
      problems.flatMap((p) => [problemKey(p), ...(p.aliases ?? [])].map((key) => [key, p] as const)),
    )
    const members = new Map<string, Membership>()
    const observedMsOf = (p: Problem): number => this.#members.get(problemKey(p))?.observedMs ?? monotonicMs
    const causeOf = (problem: Problem): Problem | undefined => {
      const existing = (keys: readonly string[] = []): Problem[] =>
        keys.flatMap((key) => byKey.get(key) ?? []).filter((other) => other !== problem)
      const isRecent = (cause: Problem): boolean => observedMsOf(problem) - observedMsOf(cause) <= LIKELY_CAUSE_MS
      return existing(causesOf(problem))[0] ?? existing(problem.likelyCausedBy).find(isRecent)
    }
    const incidentOf = (problem: Problem): string => {
      const key = problemKey(problem)
      if (members.has(key)) return members.get(key)!.incidentKey
      const last = this.#members.get(key)
      const withoutCauseSinceMs = last?.withoutCauseSinceMs ?? monotonicMs
      const own = { incidentKey: key, observedMs: observedMsOf(problem), withoutCauseSinceMs }
      // This also ends a cycle of causes.
      members.set(key, own)
      if (monotonicMs - withoutCauseSinceMs >= INDEPENDENT_MS) return key
      const cause = causeOf(problem)
      const root = cause ?? byKey.get(last?.incidentKey ?? key)
      const incidentKey = root ? incidentOf(root) : last!.incidentKey
      members.set(key, { ...own, incidentKey, ...(cause && { withoutCauseSinceMs: null }) })
      return incidentKey
    }
    const keys = new Map(problems.map((problem) => [problemKey(problem), incidentOf(problem)]))
    this.#members = members
    return keys
  }
}
