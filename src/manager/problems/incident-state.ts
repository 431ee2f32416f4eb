// How incidents follow from their last state and the present problems (docs/internals/manager.md, "Problems and alerts"). Pure.

import { type Alert, Incident, IncidentMember, NodeState, type Timestamp } from '#proto'
import { printable } from '../../common/printable.js'
import { isHostFailure } from '../../common/rules/incidents.js'
import { PROBLEMS, severityOf } from '../../common/rules/problem-kinds.js'
import { clusterMs, millis } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import type { Problem, Work } from './contract.js'
import { hasSummary, isDown, recordActions, recordOutages } from './incident-summary.js'
import { causesOf } from './incidents.js'
import { POWER_FAILURE_KEY, type PowerFailure, powerFailureProblem } from './power-failure.js'
import { problemKey } from './problem-key.js'
import { findWork, RECOVERY_MAX_MS } from './work.js'

/** How long a problem has to be absent to have ended, in ms, so that one that flaps is one alert. */
export const RESOLVE_DELAY_MS = 10_000
/**
 * A problem that has had no cause for this long, in ms, is an incident of its own from then on. Before, its cause may
 * still be detected, or the problem may be about to end after it.
 */
const INDEPENDENT_MS = 2 * 60_000
/** A likely cause explains the problems that begin within this time after it, in ms. */
const LIKELY_CAUSE_MS = 5 * 60_000
/** A power failure explains the problems that begin within this time after the managers' return, in ms. */
const POWER_ON_MS = 2 * 60_000
/** How long an incident with a summary is kept after its end, in ms, so that the next leader can still record it. */
const ENDED_KEPT_MS = 5 * 60_000
const TEXT_LENGTH_MAX = 200

export interface Evaluation {
  readonly problems: readonly Problem[]
  readonly view: ReadView
  readonly now: Timestamp
  /** Set once, when it is detected. */
  readonly powerFailure?: PowerFailure | null
}

/** A member with the key of its incident. */
export interface IncidentAssignment {
  readonly member: IncidentMember
  readonly incidentKey: string
}

/** A problem that exists now, with the one that explains it. */
export interface Present extends IncidentAssignment {
  readonly problem: Problem
  readonly cause: Problem | undefined
}

type Members = ReadonlyMap<string, IncidentAssignment>

/** By the key of the problem. */
export const membersOf = (incidents: readonly Incident[]): Map<string, IncidentAssignment> =>
  new Map(
    incidents.flatMap(({ key, members }) => members.map((m) => [m.key, { member: m, incidentKey: key }] as const)),
  )

/** No field changes with time alone while the problems stay the same, since each change is a write. */
export function nextIncidents(
  before: readonly Incident[],
  evaluation: Evaluation,
): { incidents: Incident[]; present: ReadonlyMap<string, Present>; work: ReadonlyMap<string, Work> } {
  const { view, now } = evaluation
  const nowMs = clusterMs(now)
  const firing = new Map(view.list('alertState').flatMap((state) => state.firing.map((a) => [a.key, a] as const)))
  const open = before.filter(({ ended }) => !ended)
  const last = membersOf(open)
  // An older leader has announced these without an incident.
  for (const alert of firing.values()) if (!last.has(alert.key)) last.set(alert.key, announcedMember(alert, nowMs))

  const problems = [...lastingPowerFailure(open, firing, evaluation), ...evaluation.problems]
  const present = withCauses(problems, last, evaluation)
  measureShortages(present, last, nowMs)
  const work = findWork(present, view, now)
  decideWhoActs(present, work, nowMs)
  const absent = absentMembers(last, present, evaluation).filter(
    ({ member: { key, ended } }) => !ended || nowMs - clusterMs(ended) <= RESOLVE_DELAY_MS || firing.has(key),
  )

  const incidents = grouped(open, present, absent, now)
  recordOutages(incidents, present, evaluation)
  recordActions(incidents, { last, present }, evaluation)
  const all = [...before.filter(({ ended }) => ended), ...incidents.values()]
  return {
    incidents: all.filter((i) => !i.ended || (hasSummary(i) && nowMs - clusterMs(i.ended) < ENDED_KEPT_MS)),
    present,
    work,
  }
}

const announcedMember = ({ key, kind, severity, since, incidentKey }: Alert, nowMs: number): IncidentAssignment => ({
  incidentKey: incidentKey || key,
  member: IncidentMember.create({
    ...{ key, kind, severity, sinceWallMs: Math.floor(millis(since)) },
    ...{ observedMs: nowMs, severitySinceMs: nowMs },
  }),
})

/** No rule finds it. It lasts until it is announced and the services are back. */
function lastingPowerFailure(
  open: readonly Incident[],
  firing: ReadonlyMap<string, Alert>,
  { powerFailure, now }: Evaluation,
): Problem[] {
  if (powerFailure) return [powerFailureProblem(powerFailure.cause, powerFailure.beganMs)]
  const incident = open.find(({ key }) => key === POWER_FAILURE_KEY)
  const member = incident?.members.find(({ key, ended }) => key === POWER_FAILURE_KEY && !ended)
  if (!incident || !member) return []
  const limitMs = isDown(incident) ? Infinity : firing.has(member.key) ? 0 : POWER_ON_MS
  return clusterMs(now) - member.observedMs < limitMs ? [powerFailureProblem(incident.cause, member.sinceWallMs)] : []
}

/** Follows each problem to its root cause. */
function withCauses(problems: readonly Problem[], last: Members, evaluation: Evaluation): Map<string, Present> {
  const { view, now, powerFailure } = evaluation
  const nowMs = clusterMs(now)
  const byKey = new Map(problems.flatMap((p) => [problemKey(p), ...(p.aliases ?? [])].map((key) => [key, p] as const)))
  const lasting = (problem: Problem): IncidentAssignment | undefined => {
    const known = last.get(problemKey(problem))
    return known?.member.ended || known?.member.isUnknown ? undefined : known
  }
  const observedMsOf = (problem: Problem): number =>
    (problem.kind === 'power_failure' && powerFailure?.observedMs) || (lasting(problem)?.member.observedMs ?? nowMs)
  const causeOf = (problem: Problem): Problem | undefined => {
    const existing = (keys: readonly string[] = []): Problem[] =>
      keys.flatMap((key) => byKey.get(key) ?? []).filter((other) => other !== problem)
    const delayMs = (cause: Problem): number => observedMsOf(problem) - observedMsOf(cause)
    const isAfterPowerOn = (cause: Problem): boolean =>
      delayMs(cause) >= 0 && delayMs(cause) <= POWER_ON_MS && !isOfLaterService(problem, view, observedMsOf(cause))
    if (PROBLEMS[problem.kind].isPast) return undefined
    return (
      existing(causesOf(problem))[0] ??
      existing(problem.likelyCausedBy).find((cause) => delayMs(cause) <= LIKELY_CAUSE_MS) ??
      existing([POWER_FAILURE_KEY]).find(isAfterPowerOn)
    )
  }
  const present = new Map<string, Present>()
  const incidentOf = (problem: Problem): string => {
    const key = problemKey(problem)
    if (present.has(key)) return present.get(key)!.incidentKey
    const known = lasting(problem)
    const member = { ...presentMember(problem, known?.member, evaluation), observedMs: observedMsOf(problem) }
    // This also ends a cycle of causes.
    present.set(key, { problem, member, cause: undefined, incidentKey: key })
    if (nowMs - member.withoutCauseSinceMs >= INDEPENDENT_MS) return key
    const cause = causeOf(problem)
    const root = cause ?? byKey.get(known?.incidentKey ?? key)
    const incidentKey = root ? incidentOf(root) : known!.incidentKey
    if (cause) member.withoutCauseSinceMs = 0
    present.set(key, { problem, member, cause, incidentKey })
    return incidentKey
  }
  for (const problem of problems) incidentOf(problem)
  return present
}

/** Whether the problem is of a service that was created after this cluster time. */
const isOfLaterService = ({ subject }: Problem, view: ReadView, ms: number): boolean =>
  subject.type === 'service' && clusterMs(view.byName('service', subject.name)?.meta?.createdAt) > ms

function presentMember(problem: Problem, known: IncidentMember | undefined, { view, now }: Evaluation): IncidentMember {
  const [nowMs, severity] = [clusterMs(now), severityOf(problem)]
  const reporter = view.get('node', reporterOf(problem, view))
  const isReporting = reporter?.status?.state === NodeState.NODE_READY && !reporter.status.unresponsive
  const volume = problem.kind === 'volume_unavailable' ? view.byName('volume', problem.subject.name) : null
  return IncidentMember.create({
    ...known,
    key: problemKey(problem),
    kind: problem.kind,
    sinceWallMs: known?.sinceWallMs ?? Math.floor(problem.sinceMs ?? millis(now)),
    severity,
    severitySinceMs: known?.severity === severity ? known.severitySinceMs : nowMs,
    withoutCauseSinceMs: known?.withoutCauseSinceMs || nowMs,
    reportedBy: isReporting ? reporter.id : (known?.reportedBy ?? ''),
    copyId: known?.copyId || (volume?.copyId ?? ''),
  })
}

function reporterOf(problem: Problem, view: ReadView): string {
  const { kind, subject, reportedBy } = problem
  if (reportedBy !== undefined) return reportedBy
  if (PROBLEMS[kind].isPast || isHostFailure(problemKey(problem))) return ''
  if (subject.type === 'volume') return view.byName('volume', subject.name)?.home ?? ''
  return subject.type === 'node' ? (subject.id ?? '') : ''
}

/** "service/web". */
const subjectIn = (key: string): string => key.slice(key.indexOf('/') + 1)

/**
 * Adds up how long each service has had too few tasks. The age of its problem is less than that if the cause changes
 * from `tasks_missing` to `crash_loop`, or if a task runs for a moment between two restarts.
 */
function measureShortages(present: ReadonlyMap<string, Present>, last: Members, nowMs: number): void {
  const endOf = (member: IncidentMember): number => member.shortageUntilMs || nowMs
  const shortages = new Map(
    [...last.values()]
      .flatMap(({ member }) => (member.shortageSinceMs && nowMs - endOf(member) <= RESOLVE_DELAY_MS ? member : []))
      .sort((a, b) => endOf(a) - endOf(b))
      .map((member) => [subjectIn(member.key), member]),
  )
  for (const { member, problem } of present.values()) {
    if (!problem.shortage) {
      if (member.shortageSinceMs) member.shortageUntilMs ||= nowMs
      continue
    }
    const known = shortages.get(subjectIn(member.key))
    const continues = known && (!known.shortageUntilMs || problem.shortage === 'restarting')
    const sinceMs = continues ? known.shortageSinceMs + nowMs - endOf(known) : member.observedMs
    member.shortageSinceMs = Math.max(sinceMs, Math.floor(problem.progressMs ?? 0))
    member.shortageUntilMs = 0
  }
}

/** Marks the problems that do not end unless an operator acts. */
function decideWhoActs(present: ReadonlyMap<string, Present>, work: ReadonlyMap<string, Work>, nowMs: number): void {
  const needsOperator = ({ problem, member, incidentKey }: Present): boolean => {
    const { isOutage, isPast } = PROBLEMS[problem.kind]
    if (work.has(member.key)) return false
    if (problem.needsOperator !== undefined) return problem.needsOperator
    if (member.severity !== 'critical' || isPast || isHostFailure(incidentKey)) return false
    // A deploy that has not ended the errors of a domain in time may never end them.
    if (problem.kind === 'domain_failing' && work.get(incidentKey)?.kind === 'deploy') return true
    return !isOutage || (['crash_loop', 'domain_failing'].includes(problem.kind) && incidentKey === member.key)
  }
  const waiting = new Set([...present.values()].filter(needsOperator).map(({ incidentKey }) => incidentKey))
  for (const entry of present.values()) {
    const { problem, member, incidentKey } = entry
    const isOverdue =
      !work.has(member.key) &&
      member.severity === 'critical' &&
      PROBLEMS[problem.kind].isOutage &&
      nowMs - Math.max(member.expectedSinceMs, member.severitySinceMs, problem.progressMs ?? 0) >= RECOVERY_MAX_MS
    // Once the operator has acted, the services get the usual time to start.
    if (member.isWaiting && !waiting.has(incidentKey)) member.expectedSinceMs = nowMs
    const isNeeded = needsOperator(entry) || (isOverdue && !member.isWaiting && !waiting.has(incidentKey))
    member.isWaiting = waiting.has(incidentKey)
    member.needsOperatorSinceMs = isNeeded ? member.needsOperatorSinceMs || nowMs : 0
  }
}

/** A problem that is absent because its host has failed has not ended: its state is unknown. */
function absentMembers(
  last: Members,
  present: ReadonlyMap<string, Present>,
  { view, now }: Evaluation,
): IncidentAssignment[] {
  const downWithHost = new Set(
    [...present.values()].flatMap(({ member, problem, incidentKey }) =>
      problem.shortage && member.severity === 'critical' && isHostFailure(incidentKey) ? subjectIn(member.key) : [],
    ),
  )
  const isUnknown = ({ member: { key, kind, reportedBy }, incidentKey }: IncidentAssignment): boolean => {
    const [type, name = ''] = subjectIn(key).split('/')
    if (downWithHost.has(subjectIn(key)) && kind !== 'tasks_missing' && !isHostFailure(incidentKey)) return true
    const node = view.get('node', reportedBy)
    if (!node || node.status?.state === NodeState.NODE_READY) return false
    return type !== 'volume' || view.byName('volume', name)?.home === node.id
  }
  return [...last.values()].flatMap((known) => {
    const { member } = known
    if (present.has(member.key)) return []
    if (member.ended) return known
    const shortageUntilMs = member.shortageUntilMs || (member.shortageSinceMs && clusterMs(now))
    const ended = isUnknown(known) ? null : now
    return { ...known, member: { ...member, shortageUntilMs, ended, isUnknown: !ended } }
  })
}

/** The open incidents by key, as copies that may be changed. Those without members have just ended. */
function grouped(
  open: readonly Incident[],
  present: ReadonlyMap<string, Present>,
  absent: readonly IncidentAssignment[],
  now: Timestamp,
): Map<string, Incident> {
  // An incident whose root cause turns out to have a cause becomes a part of that one's incident. A root cause
  // that had ended is a new problem.
  const lasting = new Set(open.flatMap((i) => (i.members.some((m) => m.key === i.key && !m.ended) ? i.key : [])))
  const successorOf = (key: string): string => (lasting.has(key) && present.get(key)?.incidentKey) || key
  const known = new Map(open.map((incident) => [incident.key, incident]))
  const incidents = new Map<string, Incident>()
  const incidentOf = (key: string): Incident => {
    if (!incidents.has(key)) {
      const base = known.get(key) ?? { id: `${key}@${clusterMs(now)}`, key, started: now, beganMs: millis(now) }
      incidents.set(key, Incident.create({ ...base, members: [], outages: [], actions: [] }))
    }
    return incidents.get(key)!
  }
  for (const { key, outages, actions, beganMs } of open) {
    const incident = incidentOf(successorOf(key))
    incident.outages.push(...outages.map((outage) => ({ ...outage })))
    incident.actions.push(...actions)
    if (isHostFailure(key)) incident.beganMs = Math.min(incident.beganMs, beganMs)
  }
  for (const { member, incidentKey } of absent) incidentOf(successorOf(incidentKey)).members.push(member)
  for (const { member, incidentKey, problem } of present.values()) {
    const incident = incidentOf(incidentKey)
    incident.members.push(member)
    if (member.key !== incidentKey && incident.cause) continue
    incident.beganMs = Math.floor(Math.min(incident.beganMs, problem.lastSeenMs ?? member.sinceWallMs))
    // The first text stays, since it can have a figure that changes all the time. See also lasting-causes.ts.
    if (incident.cause && member.key !== POWER_FAILURE_KEY) continue
    incident.subjectType = problem.subject.type
    incident.subjectName = printable(problem.subject.name, TEXT_LENGTH_MAX)
    incident.cause = problem.kind === 'node_down' ? 'was down' : printable(problem.cause, TEXT_LENGTH_MAX)
  }
  for (const incident of incidents.values()) {
    incident.members.sort((a, b) => a.observedMs - b.observedMs || (a.key < b.key ? -1 : 1))
    if (incident.members.length > 0) continue
    const ends = known.get(incident.key)?.members.map(({ ended }) => ended ?? now) ?? []
    incident.ended = ends.sort((a, b) => clusterMs(a) - clusterMs(b)).at(-1) ?? now
  }
  return incidents
}

/** Replaces what this manager has derived by what the leader has stored. Problems that those lack stay. */
export function withStored(own: readonly Incident[], stored: readonly Incident[]): Incident[] {
  const taken = membersOf(stored)
  const result = stored.map((incident) => ({ ...incident, meta: null }))
  const endMs = ({ ended }: Incident): number => (ended ? clusterMs(ended) : Infinity)
  const others = own.flatMap((incident) => {
    const members = incident.members.filter(({ key }) => !taken.has(key))
    const same = result.find(
      (i) =>
        i.key === incident.key && clusterMs(i.started) <= endMs(incident) && clusterMs(incident.started) <= endMs(i),
    )
    if (same && !same.ended) same.members = [...same.members, ...members]
    return same || (members.length === 0 && !incident.ended) ? [] : { ...incident, members }
  })
  return [...others, ...result]
}
