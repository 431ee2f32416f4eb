// Gives the incident of a service's outage the cause that has lasted longest. The first and the last one are often only stages
// of a task's start. Pure.
import type { Incident, IncidentOutage } from '#proto'
import { printable } from '../../common/printable.js'
import type { Present } from './incident-state.js'

/** Of an outage with more causes, the shortest are forgotten. */
const CAUSES_MAX = 16
/** The error of a container that cannot start has its reason at the end, after about 200 characters. */
const TEXT_LENGTH_MAX = 400

interface TimedCause {
  /** The problem's `causeId`. Null if this manager has not seen the cause itself. */
  readonly id: string | null
  /** Its first text, so that a figure which changes causes no write. */
  readonly text: string
  readonly durationMs: number
}

interface CauseHistory {
  /** The longest first. */
  readonly causes: readonly TimedCause[]
  /** The cause at the last evaluation, if the service was down, and the time of that evaluation. */
  readonly currentId: string | undefined
  readonly atMs: number
}

/**
 * By outage, since that follows its service from one incident to the next, as from a crash loop to the start of a new task.
 * It is not stored: a manager counts the time before its first evaluation for the stored cause.
 */
export type CauseDurations = ReadonlyMap<string, CauseHistory>

/** `nowMs` is the wall time, as in outages. */
export function withLastingCauses(
  incidents: readonly Incident[],
  present: ReadonlyMap<string, Present>,
  before: CauseDurations,
  nowMs: number,
): { incidents: Incident[]; durations: CauseDurations } {
  const durations = new Map<string, CauseHistory>()
  const named = incidents.map((incident) => {
    const outage = incident.ended ? undefined : ownOutages(incident).at(-1)
    if (!outage) return incident
    const key = `${outage.subjectName}@${outage.fromMs}`
    const root = outage.untilMs ? undefined : present.get(incident.key)
    const last = before.get(key) ?? firstHistory(incident, root, nowMs)
    if (!last) return incident
    const history = nextHistory(last, root, nowMs)
    durations.set(key, history)
    return { ...incident, cause: history.causes[0]!.text }
  })
  return { incidents: named, durations }
}

const ownOutages = ({ outages, subjectType, subjectName }: Incident): IncidentOutage[] =>
  outages.filter((outage) => outage.subjectType === subjectType && outage.subjectName === subjectName)

const textOf = ({ problem }: Present): string => printable(problem.cause, TEXT_LENGTH_MAX)

function firstHistory(incident: Incident, root: Present | undefined, nowMs: number): CauseHistory | undefined {
  if (root?.problem.causeId === undefined) return undefined
  const id = textOf(root) === incident.cause ? root.problem.causeId : null
  const durationMs = ownOutages(incident).reduce((ms, { fromMs, untilMs }) => ms + (untilMs || nowMs) - fromMs, 0)
  return { causes: [{ id, text: incident.cause, durationMs }], currentId: undefined, atMs: nowMs }
}

function nextHistory(last: CauseHistory, root: Present | undefined, nowMs: number): CauseHistory {
  const elapsedMs = Math.max(0, nowMs - last.atMs)
  const causes = last.causes
    .map((cause) => (cause.id === last.currentId ? { ...cause, durationMs: cause.durationMs + elapsedMs } : cause))
    .sort((a, b) => b.durationMs - a.durationMs)
  const id = root?.problem.causeId
  const isNew = root && id !== undefined && !causes.some((cause) => cause.id === id)
  return {
    causes: isNew ? [...causes.slice(0, CAUSES_MAX - 1), { id, text: textOf(root), durationMs: 0 }] : causes,
    currentId: id,
    atMs: nowMs,
  }
}
