import type { Alert } from '#proto'
import type { Clock } from '../../common/index.js'
import type { ProblemKind } from '../../common/problem-kinds.js'
import { type ActiveProblem, problemKey } from '../problems/index.js'
import { FIRING_DELAY_MS, GROUP_WAIT_MS, RESOLVE_DELAY_MS } from './options.js'
import { ShortageTracker } from './shortage-tracker.js'
import type { Transitions } from './state.js'

/** One outage of a service can change between these kinds. Neither is resolved while the other lasts. */
const TASK_KINDS: readonly ProblemKind[] = ['tasks_missing', 'crash_loop']

/** The keys of the alerts that stay firing while the problem lasts. */
const heldKeys = ({ key, kind, subject }: ActiveProblem): string[] =>
  TASK_KINDS.includes(kind) ? TASK_KINDS.map((other) => problemKey({ kind: other, subject })) : [key]

/** Decides when the beginning or end of a problem is announced. */
export class TransitionTracker {
  /** Since when each firing alert's problem has been absent, in ms of the monotonic clock. */
  #absentSince = new Map<string, number>()
  readonly #shortages = new ShortageTracker()

  constructor(private readonly clock: Pick<Clock, 'now' | 'monotonic'>) {}

  /** Forgets the absences, for a time in which the problems are not known. */
  reset(): void {
    this.#absentSince.clear()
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
    const beginnings = problems
      .filter((p) => !announced.has(p.key) && !isInhibited(p))
      .map((problem) => {
        const observedAgeMs = Math.max(monotonicMs - problem.observedMs, this.#shortages.durationMs(problem))
        const ageMs = Math.min(observedAgeMs, nowMs - (problem.progressMs ?? 0))
        return { problem, remainingMs: FIRING_DELAY_MS - ageMs }
      })
    const ends = [...this.#absentSince].map(([key, sinceMs]) => {
      const ageMs = monotonicMs - sinceMs
      return { key, atMs: this.clock.now() - ageMs, remainingMs: RESOLVE_DELAY_MS - ageMs }
    })
    const remaining = [...beginnings, ...ends].map((t) => t.remainingMs)
    const firstMs = remaining.reduce((a, b) => Math.min(a, b), 0)
    if (remaining.some((ms) => ms > 0 && ms - firstMs <= GROUP_WAIT_MS)) return { begun: [], ended: [] }
    return {
      begun: beginnings.filter((t) => t.remainingMs <= 0).map((t) => t.problem),
      ended: ends.filter((t) => t.remainingMs <= 0),
    }
  }
}
