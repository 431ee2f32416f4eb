import type { Alert } from '#proto'
import type { Clock } from '../../common/index.js'
import type { ProblemKind } from '../../common/problem-kinds.js'
import { type ActiveProblem, incidentsOf, problemKey } from '../problems/index.js'
import { isCritical } from './events.js'
import { EFFECT_DELAY_MS, FIRING_DELAY_MS, GROUP_WAIT_MS, INCIDENT_WAIT_MAX_MS, RESOLVE_DELAY_MS } from './options.js'
import { ShortageTracker } from './shortage-tracker.js'
import type { Transitions } from './state.js'

/** One outage of a service can change between these kinds. Neither is resolved while the other lasts. */
const TASK_KINDS: readonly ProblemKind[] = ['tasks_missing', 'crash_loop']

/** The keys of the alerts that stay firing while the problem lasts. */
const heldKeys = ({ key, kind, subject }: ActiveProblem): string[] =>
  TASK_KINDS.includes(kind) ? TASK_KINDS.map((other) => problemKey({ kind: other, subject })) : [key]

interface Beginning {
  readonly problem: ActiveProblem
  readonly remainingMs: number
}

/** Decides when the beginning or end of a problem is announced. */
export class TransitionTracker {
  /** Since when each firing alert's problem has been absent, in ms of the monotonic clock. */
  #absentSince = new Map<string, number>()
  /** The same since when its problem has had another severity. */
  #changedSince = new Map<string, number>()
  readonly #shortages = new ShortageTracker()

  constructor(private readonly clock: Pick<Clock, 'now' | 'monotonic'>) {}

  /** Forgets the absences, for a time in which the problems are not known. */
  reset(): void {
    this.#absentSince.clear()
    this.#changedSince.clear()
    this.#shortages.clear()
  }

  /** The transitions that are due. To be called with each evaluation. `nowMs`: the cluster time. */
  due(problems: readonly ActiveProblem[], firing: readonly Alert[], nowMs: number): Transitions {
    const monotonicMs = this.clock.monotonic()
    const active = new Set(problems.flatMap(heldKeys))
    const announced = new Set(firing.map((alert) => alert.key))
    this.#absentSince = new Map(
      [...announced].filter((key) => !active.has(key)).map((key) => [key, this.#absentSince.get(key) ?? monotonicMs]),
    )
    // A manager that is down is unreachable too, which needs no second alert.
    const isInhibited = ({ kind, subject }: ActiveProblem): boolean => {
      const down = problemKey({ kind: 'node_down', subject })
      return kind === 'manager_unreachable' && (active.has(down) || announced.has(down))
    }
    this.#shortages.observe(problems, { nowMs, monotonicMs })
    const ageMsOf = (problem: ActiveProblem): number => {
      // The task that ends an announced crash loop gets the usual time to start.
      const followsCrashLoop = announced.has(problemKey({ kind: 'crash_loop', subject: problem.subject }))
      const shortageMs = followsCrashLoop ? 0 : this.#shortages.durationMs(problem)
      const observedAgeMs = Math.max(monotonicMs - problem.observedMs, shortageMs)
      return Math.min(observedAgeMs, nowMs - (problem.progressMs ?? 0))
    }
    const open = new Set(firing.map((alert) => alert.incidentKey))
    const candidates = problems.filter((p) => !announced.has(p.key) && !isInhibited(p) && !p.silencedUntilMs)
    const beginnings = incidentsOf(candidates).flatMap(({ key, root, problems: all }) => {
      const members = [root, ...all.filter((p) => p !== root)]
      return open.has(key)
        ? members.map((problem) => ({ problem, remainingMs: FIRING_DELAY_MS - ageMsOf(problem) }))
        : beginTogether(members, ageMsOf)
    })
    const differing = this.#withDueSeverities(problems, firing)
    const ends = [...this.#absentSince].map(([key, sinceMs]) => {
      const ageMs = monotonicMs - sinceMs
      return { key, atMs: this.clock.now() - ageMs, remainingMs: RESOLVE_DELAY_MS - ageMs }
    })
    const remaining = [...beginnings, ...ends].map((t) => t.remainingMs)
    const firstMs = remaining.reduce((a, b) => Math.min(a, b), 0)
    if (remaining.some((ms) => ms > 0 && ms - firstMs <= GROUP_WAIT_MS)) return { begun: [], ended: [] }
    const begun = beginnings.filter((t) => t.remainingMs <= 0).map((t) => t.problem)
    for (const { incidentKey } of begun) open.add(incidentKey)
    const changed = differing.flatMap(({ problem, alert }) => {
      // An alert does not announce another incident by joining it.
      const mayMove = open.has(problem.incidentKey) || announced.has(problem.incidentKey)
      const incidentKey = mayMove ? problem.incidentKey : alert.incidentKey || alert.key
      const isSame = incidentKey === alert.incidentKey && problem.severity === alert.severity
      return isSame ? [] : { problem: { ...problem, incidentKey }, atMs: this.clock.now() }
    })
    return { begun, ended: ends.filter((t) => t.remainingMs <= 0), changed }
  }

  /** The problems that are firing. A change of the severity takes as long as a beginning or an end. */
  #withDueSeverities(
    problems: readonly ActiveProblem[],
    firing: readonly Alert[],
  ): { problem: ActiveProblem; alert: Alert }[] {
    const monotonicMs = this.clock.monotonic()
    const alerts = new Map(firing.map((alert) => [alert.key, alert]))
    const last = this.#changedSince
    this.#changedSince = new Map()
    return problems.flatMap((problem) => {
      const alert = alerts.get(problem.key)
      if (!alert || problem.silencedUntilMs) return []
      if (alert.severity === '' || alert.severity === problem.severity) return { problem, alert }
      const sinceMs = last.get(problem.key) ?? monotonicMs
      this.#changedSince.set(problem.key, sinceMs)
      if (monotonicMs - sinceMs >= (isCritical(problem) ? FIRING_DELAY_MS : RESOLVE_DELAY_MS)) return { problem, alert }
      return { problem: { ...problem, severity: isCritical(alert) ? 'critical' : 'warning' }, alert }
    })
  }
}

/** A new incident is due with its first problem, but waits until it can say what is down. */
function beginTogether(problems: readonly ActiveProblem[], ageMsOf: (problem: ActiveProblem) => number): Beginning[] {
  const firstMs = problems.reduce((ms, p) => Math.min(ms, FIRING_DELAY_MS - ageMsOf(p)), Infinity)
  const knownInMs = (p: ActiveProblem): number => {
    // It is expected for some more time, as during a reboot.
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
