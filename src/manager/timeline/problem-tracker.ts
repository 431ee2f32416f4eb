import { NodeState, type TimelineEntry, TimelineProblem } from '#proto'
import type { Clock } from '../../common/index.js'
import { truncated } from '../../common/printable.js'
import type { TimelineSeverity } from '../../common/timeline.js'
import { clusterMs, stackOf } from '../objects/index.js'
import { type ActiveProblem, RESOLVE_DELAY_MS } from '../problems/index.js'
import type { ReadView, Store } from '../store/index.js'
import { type Change, durationText, namedNode, nodeSubject, type Subject, serviceSubject } from './occurrence.js'
import { MESSAGE_LENGTH_MAX, PROBLEM_DELAY_MS, PROGRESS_DELAY_MS, REPEAT_MS } from './options.js'
import { volumeSubject } from './volume-changes.js'

export interface ProblemTrackerModules {
  readonly store: Pick<Store, 'now' | 'view'>
  readonly clock: Clock
  readonly record: (change: Change, timeMs: number) => void
}

interface Tracked {
  readonly sinceMs: number
  /** In ms of the monotonic clock. */
  readonly observedMs: number
  /** Null until it has lasted long enough. */
  recorded: Change | null
  /** The problem as this manager has last seen it. */
  seen?: ActiveProblem
  absentSince: { readonly wallMs: number; readonly monotonicMs: number; readonly isSuperseded: boolean } | null
}

/** Records when problems begin, become worse, and end. */
export class ProblemTracker {
  readonly #tracked = new Map<string, Tracked>()
  #lastRecordedMs = 0

  constructor(private readonly modules: ProblemTrackerModules) {}

  /** Continues from the last entry of a problem, which another leader may have recorded. */
  adopt({ subjectType, subjectName, stack, serviceId, nodes, message, severity, problem }: TimelineEntry): void {
    const subject = { subjectType, subjectName, stack, serviceId, nodes }
    const recorded: Change = { ...subject, kind: 'problem', message, severity: severity as TimelineSeverity, problem }
    const { key, sinceMs, isResolved, recordedClusterMs } = problem!
    this.#lastRecordedMs = Math.max(this.#lastRecordedMs, recordedClusterMs)
    const tracked = this.#tracked.get(key)
    if (!isResolved && !tracked?.recorded)
      this.#tracked.set(key, { sinceMs, observedMs: 0, recorded, absentSince: null })
    else if (isResolved && tracked?.recorded && recordedClusterMs > tracked.recorded.problem!.recordedClusterMs)
      this.#restart(key, tracked)
  }

  /** An earlier leader had recorded the end, which this one lacked. So what it has seen since is another occurrence. */
  #restart(key: string, { seen, absentSince }: Tracked): void {
    this.#tracked.delete(key)
    if (!seen) return
    const tracked = { ...this.#unrecorded(seen), seen, absentSince }
    this.#tracked.set(key, tracked)
    this.#begin(key, seen, tracked)
  }

  #unrecorded({ sinceMs, observedMs }: ActiveProblem): Tracked {
    return {
      sinceMs: Math.round(Math.min(sinceMs, this.modules.clock.now())),
      observedMs,
      recorded: null,
      absentSince: null,
    }
  }

  /** @param unknown the keys of problems that have not ended, but whose host is down */
  observe(problems: readonly ActiveProblem[], unknown: ReadonlySet<string> = new Set()): void {
    const { clock } = this.modules
    const now = { wallMs: clock.now(), monotonicMs: clock.monotonic() }
    const present = new Map(problems.map((problem) => [truncated(problem.key, MESSAGE_LENGTH_MAX), problem]))
    // It is no recovery if one problem replaces another, as when a service that lacks a task enters a crash loop.
    const withNewProblem = new Set<string>()
    for (const [key, problem] of present) {
      if (!this.#tracked.has(key)) withNewProblem.add(subjectIn(key))
      const tracked = this.#tracked.get(key) ?? this.#unrecorded(problem)
      this.#tracked.set(key, tracked)
      tracked.seen = problem
      tracked.absentSince = null
      const isDue = tracked.recorded ? isWorse(problem, tracked.recorded) : this.#hasLasted(problem, tracked)
      if (isDue) this.#begin(key, problem, tracked)
    }
    for (const [key, tracked] of this.#tracked) {
      if (present.has(key) || unknown.has(key)) continue
      tracked.absentSince ??= { ...now, isSuperseded: withNewProblem.has(subjectIn(key)) }
      if (now.monotonicMs - tracked.absentSince.monotonicMs < RESOLVE_DELAY_MS) continue
      this.#tracked.delete(key)
      if (tracked.recorded) this.#end(tracked.recorded, tracked.absentSince)
    }
  }

  #hasLasted(problem: ActiveProblem, tracked: Tracked): boolean {
    const { store, clock } = this.modules
    const { kind, subject, progressMs, severity, shortage } = problem
    // The heartbeat timeout has been its delay.
    if (kind === 'node_down' && store.view().get('node', subject.id ?? '')?.status?.state === NodeState.NODE_DOWN)
      return true
    // A rolling update lacks a task all the time.
    if (
      shortage &&
      severity !== 'critical' &&
      progressMs !== undefined &&
      clusterMs(store.now()) - progressMs < PROGRESS_DELAY_MS
    )
      return false
    return clock.monotonic() - (shortage === 'starting' ? problem : tracked).observedMs >= PROBLEM_DELAY_MS
  }

  #begin(key: string, active: ActiveProblem, tracked: Tracked): void {
    const { store, clock, record } = this.modules
    const { kind, severity, cause, incidentKey } = active
    const { sinceMs } = tracked
    const view = store.view()
    const timeMs = tracked.recorded || clock.now() - sinceMs > REPEAT_MS ? clock.now() : sinceMs
    const incident = truncated(incidentKey, MESSAGE_LENGTH_MAX)
    const [, type, name = ''] = incident.split('/')
    const causedBy = incident === key ? '' : `${type} ${type === 'node' ? namedNode(view, name).name : name}`.trim()
    const problem = TimelineProblem.create({
      key,
      kind,
      sinceMs,
      incident,
      causedBy,
      isUndecided: kind === 'node_down' && active.isUndecided === true,
      recordedClusterMs: this.#nextRecordedMs(),
    })
    tracked.recorded = {
      ...subjectOf(view, active),
      kind: 'problem',
      severity,
      message: cause,
      problem,
      repeatKey: `${key} ${severity} ${incident} ${problem.isUndecided}`,
    }
    record(tracked.recorded, timeMs)
  }

  #end(beginning: Change, { wallMs: timeMs, isSuperseded }: NonNullable<Tracked['absentSince']>): void {
    const problem = { ...beginning.problem!, isResolved: true, recordedClusterMs: this.#nextRecordedMs() }
    const message = `${isSuperseded ? 'superseded by another problem' : 'resolved'} after ${durationText(timeMs - problem.sinceMs)} (${truncated(beginning.message, 100)})`
    this.modules.record(
      {
        ...beginning,
        ...(isSuperseded && { severity: 'info' }),
        message,
        problem,
        repeatKey: `${problem.key} ${problem.incident}`,
      },
      timeMs,
    )
  }

  /** A restart sets the cluster time back to that of the last commit, and entries are written without one. */
  #nextRecordedMs(): number {
    this.#lastRecordedMs = Math.max(this.#lastRecordedMs + 1, Math.round(clusterMs(this.modules.store.now())))
    return this.#lastRecordedMs
  }
}

const isWorse = ({ severity, isUndecided }: ActiveProblem, recorded: Change): boolean =>
  (severity === 'critical' && recorded.severity !== 'critical') || (recorded.problem!.isUndecided && !isUndecided)

const subjectIn = (key: string): string => key.slice(key.indexOf('/'))

function subjectOf(view: ReadView, { subject: { type, name, id } }: ActiveProblem): Subject {
  const service = type === 'service' && view.byName('service', name)
  if (service) return serviceSubject(service)
  if (type === 'node' && id) return nodeSubject(namedNode(view, id, name))
  if (type === 'volume') return volumeSubject(view, name)
  const routedTo = type === 'domain' ? view.get('domain', name)?.serviceIds[0] : undefined
  return { subjectType: type, subjectName: name, stack: routedTo ? stackOf(view.get('service', routedTo)?.spec) : '' }
}
