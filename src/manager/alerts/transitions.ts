// When the beginning, a change or the end of a problem is announced. All times come from the incidents. Pure.
import type { Alert, Incident, IncidentMember, Timestamp } from '#proto'
import type { ProblemKind } from '../../common/rules/problem-kinds.js'
import { clusterMs, millis } from '../objects/index.js'
import { type ActiveProblem, incidentsOf, membersOf, problemKey, RESOLVE_DELAY_MS } from '../problems/index.js'
import { isCritical } from './events.js'
import { EFFECT_DELAY_MS, FIRING_DELAY_MS, GROUP_WAIT_MS, INCIDENT_WAIT_MAX_MS } from './options.js'
import type { Transitions } from './state.js'

/** One outage of a service can change between these kinds. Neither is resolved while the other lasts. */
const TASK_KINDS: readonly ProblemKind[] = ['tasks_missing', 'crash_loop']

/** The keys of the problems that keep the alert firing. */
function holdingKeys({ key, kind }: Alert): string[] {
  // A task that is not ready is replaced by one that has yet to start.
  const isOfTasks = kind === 'task_not_ready' || TASK_KINDS.some((other) => other === kind)
  return [...new Set([key, ...(isOfTasks ? TASK_KINDS : []).map((other) => key.replace(kind, other))])]
}

interface Beginning {
  readonly problem: ActiveProblem
  readonly remainingMs: number
}

export function dueTransitions(
  { problems, incidents }: { readonly problems: readonly ActiveProblem[]; readonly incidents: readonly Incident[] },
  firing: readonly Alert[],
  now: Timestamp,
): Transitions {
  const nowMs = clusterMs(now)
  const members = membersOf(incidents)
  const memberOf = ({ key }: ActiveProblem): IncidentMember => members.get(key)!.member
  const active = new Set(problems.map(({ key }) => key))
  const announced = new Map(firing.map((alert) => [alert.key, alert]))
  // A manager that is down is unreachable too, which needs no second alert.
  const isInhibited = ({ kind, subject }: ActiveProblem): boolean => {
    const down = problemKey({ kind: 'node_down', subject })
    return kind === 'manager_unreachable' && (active.has(down) || announced.has(down))
  }
  const ageMsOf = (problem: ActiveProblem): number => {
    const { observedMs, shortageSinceMs } = memberOf(problem)
    // It cannot turn out to be short, and has to come before the message that the outage is over.
    if (problem.kind === 'volume_failed_over') return nowMs - observedMs + FIRING_DELAY_MS - GROUP_WAIT_MS
    // The task that ends an announced crash loop gets the usual time to start.
    const followsCrashLoop = announced.has(problemKey({ kind: 'crash_loop', subject: problem.subject }))
    const sinceMs = problem.shortage && !followsCrashLoop ? Math.min(observedMs, shortageSinceMs) : observedMs
    return nowMs - Math.max(sinceMs, problem.progressMs ?? 0)
  }
  const open = new Set(firing.map((alert) => alert.incidentKey))
  const candidates = problems.filter((p) => !announced.has(p.key) && !isInhibited(p) && !p.silencedUntilMs && !p.work)
  const beginnings = incidentsOf(candidates).flatMap(({ key, root, problems: all }) => {
    const ordered = [root, ...all.filter((p) => p !== root)]
    if (!open.has(key)) return beginTogether(ordered, ageMsOf)
    return ordered.map((problem) => {
      const delayMs = problem.needsOperator ? EFFECT_DELAY_MS : FIRING_DELAY_MS
      return { problem, remainingMs: delayMs - ageMsOf(problem) }
    })
  })
  const ends = firing.flatMap((alert) => {
    const holding = holdingKeys(alert).flatMap((key) => members.get(key)?.member ?? [])
    if (holding.length === 0 || holding.some(({ ended }) => !ended)) return []
    const ageMs = nowMs - Math.max(...holding.map(({ ended }) => clusterMs(ended)))
    const atMs = Math.max(...holding.map(({ ended }) => millis(ended)))
    return { key: alert.key, atMs, remainingMs: RESOLVE_DELAY_MS - ageMs }
  })
  const remaining = [...beginnings, ...ends].map((t) => t.remainingMs)
  const firstMs = remaining.reduce((a, b) => Math.min(a, b), 0)
  if (remaining.some((ms) => ms > 0 && ms - firstMs <= GROUP_WAIT_MS)) return { begun: [], ended: [] }
  const begun = beginnings.filter((t) => t.remainingMs <= 0).map((t) => t.problem)
  for (const { incidentKey } of begun) open.add(incidentKey)
  const changed = problems.flatMap((problem) => {
    const alert = announced.get(problem.key)
    if (!alert || problem.silencedUntilMs) return []
    // An alert does not announce another incident by joining it.
    const mayMove = open.has(problem.incidentKey) || announced.has(problem.incidentKey)
    const incidentKey = mayMove ? problem.incidentKey : alert.incidentKey || alert.key
    return { problem: { ...withDueChanges(problem, alert, memberOf(problem), nowMs), incidentKey }, atMs: millis(now) }
  })
  return { begun, ended: ends.filter((t) => t.remainingMs <= 0), changed, incidents }
}

/** A change of the severity takes as long as a beginning or an end. What an older leader has not stored is taken over at once. */
function withDueChanges(problem: ActiveProblem, alert: Alert, member: IncidentMember, nowMs: number): ActiveProblem {
  const delayMs = isCritical(problem) ? FIRING_DELAY_MS : RESOLVE_DELAY_MS
  const isEarly = nowMs - member.severitySinceMs < delayMs || (problem.work !== undefined && isCritical(problem))
  if (alert.severity !== '' && alert.severity !== problem.severity && isEarly)
    return { ...problem, severity: isCritical(alert) ? 'critical' : 'warning', needsOperator: !!alert.needsOperator }
  const isDue = alert.needsOperator !== false || nowMs - member.needsOperatorSinceMs >= EFFECT_DELAY_MS
  return { ...problem, needsOperator: problem.needsOperator === true && isDue }
}

/** A new incident is due with its first problem, but waits until it can say what is down. */
function beginTogether(problems: readonly ActiveProblem[], ageMsOf: (problem: ActiveProblem) => number): Beginning[] {
  const firstMs = problems.reduce((ms, p) => Math.min(ms, FIRING_DELAY_MS - ageMsOf(p)), Infinity)
  const knownInMs = (p: ActiveProblem): number => {
    // It is expected for some more time.
    if (ageMsOf(p) < 0) return -Infinity
    return p.isUndecided ? Infinity : isCritical(p) ? EFFECT_DELAY_MS - ageMsOf(p) : -Infinity
  }
  const dueMs = Math.min(
    problems.reduce((ms, p) => Math.max(ms, knownInMs(p)), firstMs),
    firstMs + INCIDENT_WAIT_MAX_MS,
  )
  return problems.map((problem) => {
    const delayMs = problem.key === problem.incidentKey ? 0 : EFFECT_DELAY_MS
    return { problem, remainingMs: Math.max(dueMs, delayMs - ageMsOf(problem)) }
  })
}
