import { type Incident, type IncidentMember, NodeState, type TimelineEntry, TimelineProblem } from '#proto'
import type { TimelineSeverity } from '../../common/api/timeline.js'
import type { Clock } from '../../common/index.js'
import { truncated } from '../../common/printable.js'
import { clusterMs, millis, stackOf } from '../objects/index.js'
import { type ActiveProblem, problemKey, RESOLVE_DELAY_MS } from '../problems/index.js'
import type { ReadView, Store } from '../store/index.js'
import { type Change, durationText, namedNode, nodeSubject, type Subject, serviceSubject } from './occurrence.js'
import { MESSAGE_LENGTH_MAX, PROBLEM_DELAY_MS, PROGRESS_DELAY_MS, REPEAT_MS } from './options.js'
import { volumeSubject } from './volume-changes.js'

export interface ProblemEntriesModules {
  readonly store: Pick<Store, 'now' | 'view'>
  readonly clock: Clock
  readonly record: (change: Change, timeMs: number) => void
}

/** The members of incidents, by the keys that entries have. */
type Members = ReadonlyMap<string, IncidentMember>

/** Writes the entries for the beginning, worsening and end of problems. The incidents say when those have happened. */
export class ProblemEntries {
  /** The last entry of each problem that has not ended, by problem key. */
  readonly #open = new Map<string, Change>()
  /** The members at the last call. An incident drops a member as soon as its end is certain. */
  #lastMembers: Members = new Map()
  #lastRecordedMs = 0

  constructor(private readonly modules: ProblemEntriesModules) {}

  /** Continues from the last entry of a problem, which another leader may have recorded. */
  adopt({ subjectType, subjectName, stack, serviceId, nodes, message, severity, problem }: TimelineEntry): void {
    const subject = { subjectType, subjectName, stack, serviceId, nodes }
    const recorded: Change = { ...subject, kind: 'problem', message, severity: severity as TimelineSeverity, problem }
    const { key, isResolved, recordedClusterMs } = problem!
    this.#lastRecordedMs = Math.max(this.#lastRecordedMs, recordedClusterMs)
    const open = this.#open.get(key)
    if (!isResolved && !open) this.#open.set(key, recorded)
    else if (isResolved && open && recordedClusterMs > open.problem!.recordedClusterMs) this.#open.delete(key)
  }

  /** Records what the timeline lacks of an evaluation. A problem that is in no incident ends as soon as it is absent. */
  observe(problems: readonly ActiveProblem[], incidents: readonly Incident[] = []): void {
    const nowMs = clusterMs(this.modules.store.now())
    const present = byEntryKey(problems)
    const members = byEntryKey(incidents.flatMap((incident) => incident.members))
    for (const [key, problem] of present) {
      const open = this.#open.get(key)
      if (!open && this.#isImplied(problem, present)) continue
      if (open ? isWorse(problem, open) : this.#hasLasted(problem, members.get(key))) this.#begin(key, problem)
    }
    for (const [key, beginning] of this.#open) {
      const member = members.get(key)
      const mayLast = member && (!member.ended || nowMs - clusterMs(member.ended) < RESOLVE_DELAY_MS)
      if (present.has(key) || mayLast) continue
      this.#open.delete(key)
      this.#end(beginning, member ?? this.#lastMembers.get(key))
    }
    this.#lastMembers = members
  }

  /** Whether the problem is that a manager is unreachable, which the entry of `node_down` for that node says already. */
  #isImplied({ kind, subject }: ActiveProblem, present: ReadonlyMap<string, ActiveProblem>): boolean {
    const downKey = problemKey({ kind: 'node_down', subject })
    return kind === 'manager_unreachable' && (present.has(downKey) || this.#open.has(downKey))
  }

  #hasLasted(problem: ActiveProblem, member: IncidentMember | undefined): boolean {
    const { store, clock } = this.modules
    const { kind, subject, progressMs, severity, shortage } = problem
    // The heartbeat timeout has been its delay.
    if (kind === 'node_down' && store.view().get('node', subject.id ?? '')?.status?.state === NodeState.NODE_DOWN)
      return true
    // The operation has entries of its own.
    if (problem.work) return false
    // A rolling update lacks a task all the time.
    if (
      shortage &&
      severity !== 'critical' &&
      progressMs !== undefined &&
      clusterMs(store.now()) - progressMs < PROGRESS_DELAY_MS
    )
      return false
    const shortageMs = shortage === 'restarting' && member ? clusterMs(store.now()) - member.shortageSinceMs : 0
    return Math.max(clock.monotonic() - problem.observedMs, shortageMs) >= PROBLEM_DELAY_MS
  }

  #begin(key: string, active: ActiveProblem): void {
    const { store, clock, record } = this.modules
    const { kind, severity, cause, incidentKey } = active
    const open = this.#open.get(key)
    const sinceMs = open?.problem?.sinceMs ?? Math.round(Math.min(active.sinceMs, clock.now()))
    const view = store.view()
    const timeMs = open || clock.now() - sinceMs > REPEAT_MS ? clock.now() : sinceMs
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
    const entry: Change = {
      ...subjectOf(view, active),
      kind: 'problem',
      severity,
      message: cause,
      problem,
      repeatKey: `${key} ${severity} ${incident} ${problem.isUndecided}`,
    }
    this.#open.set(key, entry)
    record(entry, timeMs)
  }

  #end(beginning: Change, member: IncidentMember | undefined): void {
    const timeMs = member?.ended ? millis(member.ended) : this.modules.clock.now()
    const isSuperseded = member !== undefined && hasSuccessor(member, this.#lastMembers)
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

  /**
   * Returns an increasing time for the next entry. A restart sets the cluster time back to that of the last commit, and
   * entries are written without one.
   */
  #nextRecordedMs(): number {
    this.#lastRecordedMs = Math.max(this.#lastRecordedMs + 1, Math.round(clusterMs(this.modules.store.now())))
    return this.#lastRecordedMs
  }
}

const isWorse = ({ severity, isUndecided }: ActiveProblem, recorded: Change): boolean =>
  (severity === 'critical' && recorded.severity !== 'critical') || (recorded.problem!.isUndecided && !isUndecided)

const byEntryKey = <T extends { readonly key: string }>(all: readonly T[]): Map<string, T> =>
  new Map(all.map((item) => [truncated(item.key, MESSAGE_LENGTH_MAX), item]))

/** Whether another problem of the subject began when this one ended. A crash loop can begin after a task's short run. */
const hasSuccessor = ({ key, ended }: IncidentMember, members: Members): boolean =>
  [...members.values()].some(
    (other) =>
      other.key !== key &&
      subjectIn(other.key) === subjectIn(key) &&
      (other.observedMs === clusterMs(ended) ||
        (other.kind === 'crash_loop' && !other.ended && key.startsWith('tasks_missing/'))),
  )

const subjectIn = (key: string): string => key.slice(key.indexOf('/'))

function subjectOf(view: ReadView, { subject: { type, name, id } }: ActiveProblem): Subject {
  const service = type === 'service' && view.byName('service', name)
  if (service) return serviceSubject(service)
  if (type === 'node' && id) return nodeSubject(namedNode(view, id, name))
  if (type === 'volume') return volumeSubject(view, name)
  const routedTo = type === 'domain' ? view.get('domain', name)?.serviceIds[0] : undefined
  return { subjectType: type, subjectName: name, stack: routedTo ? stackOf(view.get('service', routedTo)?.spec) : '' }
}
