// The condition `timeline`: events in a given order. They are the swarm's entries, and the lab's own of the kind `power`.
import { TIMELINE_KINDS } from '../../common/api/timeline.js'
import type { Value } from '../file.js'
import type { Context } from './rules.js'
import { oneOf, verbatim } from './values.js'

const KINDS = [...TIMELINE_KINDS, 'power'] as const

interface TimelineEvent {
  readonly kind: (typeof KINDS)[number]
  readonly subject: string
  readonly message: string
  readonly timeMs: number
}

/** An entry of the condition. */
export interface Step {
  matches(event: TimelineEvent): boolean
  /** A part of a message. The later steps have to happen before the same subject has an event with it. */
  readonly until: string | undefined
  readonly missing: string
}

/** @throws invalid, with line and path */
export function readStep(item: Value): Step {
  const fields = item.fields(['kind', 'subject', 'message', 'except', 'until', 'missing'])
  if (!fields.missing) return item.at.fail('an entry needs "missing", the text to print until it has happened')
  if (!fields.kind && !fields.subject && !fields.message) item.at.fail('an entry needs "kind", "subject" or "message"')
  const kind = fields.kind && oneOf(fields.kind, KINDS)
  const subject = fields.subject && verbatim(fields.subject)
  const message = fields.message ? verbatim(fields.message) : ''
  const except = fields.except?.list().map(verbatim) ?? []
  return {
    matches: (event) =>
      // An entry without a kind only matches those that `shoal timeline` shows.
      (kind ? event.kind === kind : event.kind !== 'power') &&
      (subject ?? event.subject) === event.subject &&
      event.message.includes(message) &&
      !except.some((part) => event.message.includes(part)),
    until: fields.until && verbatim(fields.until),
    missing: verbatim(fields.missing),
  }
}

/** Oldest first. The swarm records a reboot only when the node has registered again, so the lab adds its own times. */
function eventsOf({ swarm, powerChanges }: Context): TimelineEvent[] {
  const entries = swarm.timeline
    .filter((entry) => !entry.Problem?.Resolved)
    .flatMap(({ Kind, Subject, Message, Time, LastTime }) =>
      [...new Set([Time, LastTime])].map(
        (time): TimelineEvent => ({ kind: Kind, subject: Subject.Name, message: Message, timeMs: Date.parse(time) }),
      ),
    )
  const changes = powerChanges.map(
    ({ host, isOn, timeMs }): TimelineEvent => ({
      kind: 'power',
      subject: host,
      message: `was switched ${isOn ? 'on' : 'off'}`,
      timeMs,
    }),
  )
  return [...entries, ...changes].sort((a, b) => a.timeMs - b.timeMs)
}

/** How many of the steps have happened in their order between two times, in the best attempt. */
function countDone(
  steps: readonly Step[],
  events: readonly TimelineEvent[],
  afterMs: number,
  beforeMs: number,
): number {
  const [step, ...rest] = steps
  if (!step) return 0
  const { until } = step
  const matching = events.filter((event) => event.timeMs > afterMs && event.timeMs < beforeMs && step.matches(event))
  // Without `until`, the earliest leaves the most time for the rest.
  const counts = (until ? matching : matching.slice(0, 1)).map(({ subject, timeMs }) => {
    const end = events.find((e) => until && e.timeMs > timeMs && e.subject === subject && e.message.includes(until))
    return 1 + countDone(rest, events, timeMs, Math.min(beforeMs, end?.timeMs ?? beforeMs))
  })
  return Math.max(0, ...counts)
}

/** The text of the first step that has not happened, or false. */
export const firstMissing = (steps: readonly Step[], context: Context): string | false =>
  steps[countDone(steps, eventsOf(context), context.startMs, Number.POSITIVE_INFINITY)]?.missing ?? false
