// The events that follow from a change of the firing alerts: one for each problem in JSON, one for each incident in chat. Pure.
import { type Alert, AlertAudience, AlertEvent, type AlertState, type Incident, type Timestamp } from '#proto'
import { truncated, truncatedToBytes } from '../../common/printable.js'
import {
  groupIntoIncidents,
  isOutage,
  isPast,
  listText,
  problemsByAdvice,
  problemText,
  subjectText,
} from '../../common/rules/incidents.js'
import { isDown, summaryLines } from '../problems/index.js'
import { type AnnouncedIncident, actionText, beginningText, indented, recoveryText } from './incident-text.js'
import { eventText, subjectOf } from './message.js'
import { EVENT_BYTES_MAX, ROOT_CAUSE_LENGTH_MAX } from './options.js'

const REMINDER_PREFIX = 'Still down: '

type Announced = Pick<AlertState, 'firing' | 'rootCauses'>
/** A function that returns when the alert with a key ended or changed. */
type Times = (key: string) => Timestamp

/** What a chat message needs besides the alerts. */
interface Details {
  readonly stored?: readonly Incident[]
  /** Returns an alert with its present texts. A stored alert keeps those with which it was announced. */
  readonly updated?: (alert: Alert) => Alert
}

export const isCritical = (alert: { readonly severity: string } | null | undefined): boolean =>
  alert?.severity === 'critical'

export function eventsBetween(
  before: Announced,
  firing: readonly Alert[],
  timeOf: Times,
  { stored = [], updated = (alert) => alert }: Details = {},
): { events: AlertEvent[]; rootCauses: Alert[] } {
  const events = problemEvents(before.firing, firing, timeOf)
  const incidents = incidentEvents(before, firing.map(updated), timeOf, stored)
  // An incident of one problem takes one place in the queue.
  for (const event of incidents.events) {
    const isSame = ({ alert, resolvedAt, isDowngrade }: AlertEvent): boolean =>
      alert!.key === event.alert!.key &&
      alert!.severity === event.alert!.severity &&
      !resolvedAt === !event.resolvedAt &&
      isDowngrade === event.isDowngrade
    const index = event.text === '' ? events.findIndex(isSame) : -1
    if (index < 0) events.push({ ...event, audience: AlertAudience.AUDIENCE_CHAT })
    else events[index] = { ...events[index]!, audience: AlertAudience.AUDIENCE_ALL }
  }
  return { events, rootCauses: incidents.rootCauses }
}

function problemEvents(before: readonly Alert[], after: readonly Alert[], timeOf: Times): AlertEvent[] {
  const [old, current] = [byKey(before), byKey(after)]
  const event = (alert: Alert, more: Partial<AlertEvent> = {}): AlertEvent =>
    AlertEvent.create({
      alert,
      audience: alert.incidentKey ? AlertAudience.AUDIENCE_JSON : AlertAudience.AUDIENCE_ALL,
      ...more,
    })
  const isNew = (alert: Alert): boolean =>
    !old.has(alert.key) || (isCritical(alert) && !isCritical(old.get(alert.key))) || comesToNeedOperator(alert, old)
  // A receiver of critical alerts does not get a warning that needs an operator, so it gets the outage again.
  const escalated = incidentsOf(after).flatMap(({ problems, actions: [action] }) => {
    const outage = problems.find(isOutage)?.alert
    if (!outage || !action || isCritical(action) || !comesToNeedOperator(action.alert, old)) return []
    return { ...outage, needsOperator: true, ...(!isNew(outage) && { remedy: action.alert.remedy }) }
  })
  return [
    ...before
      .filter((alert) => !current.has(alert.key) || (isCritical(alert) && !isCritical(current.get(alert.key))))
      .map((alert) => event(alert, { resolvedAt: timeOf(alert.key), isDowngrade: current.has(alert.key) })),
    ...[...byKey([...after.filter(isNew), ...escalated]).values()].map((alert) => event(alert)),
  ]
}

/**
 * Whether an alert has just begun to need an operator. An alert of an older leader does not say whether it has needed
 * one, and is not repeated.
 */
const comesToNeedOperator = ({ key, needsOperator }: Alert, old: ReadonlyMap<string, Alert>): boolean =>
  needsOperator === true && (!old.has(key) || old.get(key)!.needsOperator === false)

/**
 * Returns the events that announce changes of incidents. An incident is announced when it begins, when it or one of its
 * problems becomes critical, when more is down, when it comes to need an operator, when its outage is over, and when it
 * ends.
 */
function incidentEvents(
  before: Announced,
  firing: readonly Alert[],
  timeOf: Times,
  stored: readonly Incident[],
): { events: AlertEvent[]; rootCauses: Alert[] } {
  const [oldAlerts, alerts] = [byKey(before.firing), byKey(firing)]
  const current = byKey(incidentsOf(firing))
  const storedByKey = byKey(stored)
  const summaryOf = (key: string): string[] => (storedByKey.has(key) ? outageSummary(storedByKey.get(key)!) : [])
  /** The failovers that have happened in an incident. */
  const failoversOf = (key: string): AnnouncedIncident['root'][] =>
    (storedByKey.get(key)?.actions ?? []).flatMap((action) => {
      const root = current.get(action.key)?.root
      return root && isPast(root) ? root : []
    })
  // While an outage is expected to end by itself, its next message has its failovers.
  const deferred = new Set(
    before.rootCauses.flatMap(({ isDown, incidentKey }) =>
      isDown && !current.get(incidentKey)?.actions.length ? failoversOf(incidentKey).map(({ key }) => key) : [],
    ),
  )
  /**
   * Failovers are announced before the end of the outage, as alerts of their own, since the writes that they have lost
   * are not resolved.
   */
  const failoverEvents = (key: string): AlertEvent[] =>
    failoversOf(key).map(({ alert }) => AlertEvent.create({ alert }))
  const announced = new Map<string, { readonly old: AnnouncedIncident; readonly root: Alert }>()
  const events: AlertEvent[] = []
  const knownOutages = new Set<string>()
  for (const old of incidentsOf(before.firing)) {
    for (const p of old.problems.filter(isOutage)) knownOutages.add(subjectText(p))
    const root = before.rootCauses.find((alert) => alert.incidentKey === old.key) ?? old.root.alert
    // If its cause was too short to be announced, it goes on under the key of the problem that was.
    const next = current.get(old.key) ?? current.get(root.key)
    const end = (alert: Alert, isDowngrade: boolean): AlertEvent =>
      withLines(
        AlertEvent.create({ alert, resolvedAt: timeOf(old.problems[0]!.key), isDowngrade }),
        indented(summaryOf(old.key)),
      )
    if (next) announced.set(next.key, { old, root })
    // Otherwise its root cause has become part of another incident. The writes that a failover has lost stay lost.
    else if (!alerts.has(root.key) && root.kind !== 'volume_failed_over')
      events.push(...(root.isDown ? failoverEvents(old.key) : []), end({ ...root, severity: old.severity }, false))
    // The root cause may go on, so this names the problem that was critical.
    if (next && isCritical(old) && !isCritical(next)) events.push(end(old.problems[0]!.alert, true))
  }
  const rootCauses = [...current.values()].map((incident): Alert => {
    const { key, problems, actions } = incident
    const { old, root = incident.root.alert } = announced.get(key) ?? {}
    const hasNewOutage = problems.some((p) => isOutage(p) && !knownOutages.has(subjectText(p)))
    const isWorse =
      hasNewOutage ||
      actions.some(({ alert }) => comesToNeedOperator(alert, oldAlerts)) ||
      problems.some((p) => isCritical(p) && (!isCritical(old) || oldAlerts.get(p.key)?.severity === 'warning'))
    const past = storedByKey.has(key) && !isDown(storedByKey.get(key)!) ? summaryOf(key) : []
    const failovers = root.isDown ? failoversOf(key).map((p) => `- ${problemText(p)}\n    ${p.alert.remedy}`) : []
    if ((!old || isWorse) && !deferred.has(key))
      events.push(withLines(beginning(incident, past, old !== undefined && !hasNewOutage), failovers))
    const recovered = root.isDown ? recovery(incident, storedByKey.get(key), timeOf(key)) : null
    if (recovered && !isWorse) events.push(...failoverEvents(key), recovered)
    return { ...shortAlert(root), incidentKey: key, isDown: problems.some(isOutage) || (root.isDown && !recovered) }
  })
  return { events: withReminder(events, [...current.values()]), rootCauses }
}

/** The lines of an incident's summary, without its failovers, which have messages of their own. */
function outageSummary(incident: Incident): string[] {
  const failovers = incident.actions.filter(({ key }) => key.startsWith('volume_failed_over/'))
  return summaryLines(incident).filter((line) => !failovers.some(({ text }) => text === line))
}

const shortAlert = (alert: Alert): Alert => ({
  ...alert,
  cause: truncated(alert.cause, ROOT_CAUSE_LENGTH_MAX),
  remedy: '',
})

const textEvent = (event: Partial<AlertEvent>, text: string): AlertEvent =>
  AlertEvent.create({ ...event, alert: shortAlert(event.alert!), text: truncatedToBytes(text, EVENT_BYTES_MAX) })

const withLines = (event: AlertEvent, lines: readonly string[]): AlertEvent =>
  lines.length > 0 ? textEvent(event, [eventText(event), ...lines].join('\n')) : event

function beginning(incident: AnnouncedIncident, past: readonly string[], isOutageKnown: boolean): AlertEvent {
  const { root, problems, severity, actions } = incident
  if (problems.length === 1 && (past.length === 0 || isOutage(root))) return AlertEvent.create({ alert: root.alert })
  const alert = { ...root.alert, severity, needsOperator: actions.length > 0 }
  return textEvent({ alert }, beginningText(incident, past, isOutageKnown))
}

/**
 * Returns the event that announces the end of an incident's outage. It is null while something is down, and if the
 * whole incident is about to be resolved.
 */
function recovery(incident: AnnouncedIncident, stored: Incident | undefined, resolvedAt: Timestamp): AlertEvent | null {
  const { root, problems, severity } = incident
  if (!stored || isDown(stored) || problems.some(isOutage)) return null
  const lasting = byKey(stored.members.filter(({ ended }) => !ended))
  const isOpen = (p: AnnouncedIncident['root']): boolean => lasting.has(p.key) && !isPast(p)
  const open = problemsByAdvice({ ...incident, problems: problems.filter(isOpen) }, false).filter(isOpen)
  const summary = outageSummary(stored)
  if (open.length === 0 || summary.length === 0) return null
  return textEvent({ alert: { ...root.alert, severity }, resolvedAt }, recoveryText(summary, open, incident))
}

/**
 * Adds a reminder of an outage that still waits for an operator, so that a failover or the end of another problem does
 * not read as its recovery.
 */
function withReminder(events: readonly AlertEvent[], incidents: readonly AnnouncedIncident[]): AlertEvent[] {
  const waiting = incidents.find(({ actions, problems }) => actions.length > 0 && problems.some(isOutage))
  if (!waiting || events.some((e) => !e.resolvedAt && e.alert!.incidentKey === waiting.key)) return [...events]
  const down = listText([...new Set(waiting.problems.filter(isOutage).map(subjectText))])
  const reminder = `${REMINDER_PREFIX}${down}. Action needed: ${actionText(waiting.actions[0]!)}`
  const endings = events.filter((e) => e.resolvedAt || isPast(e.alert!))
  // The last one that each kind of receiver gets.
  const last = [endings.findLast((e) => isCritical(e.alert)), endings.findLast((e) => !e.isDowngrade)]
  return events.map((event) => (last.includes(event) ? withLines(event, [reminder]) : event))
}

/** Removes the line that `withReminder` has added. */
export const withoutReminder = (event: AlertEvent): AlertEvent => ({
  ...event,
  text: event.text.split(`\n${REMINDER_PREFIX}`)[0]!,
})

const byKey = <T extends { readonly key: string }>(all: readonly T[]): Map<string, T> =>
  new Map(all.map((item) => [item.key, item]))

const incidentsOf = (alerts: readonly Alert[]): AnnouncedIncident[] =>
  groupIntoIncidents(
    alerts
      .filter((alert) => alert.incidentKey !== '')
      .map((alert) => ({
        ...alert,
        alert,
        severity: isCritical(alert) ? ('critical' as const) : ('warning' as const),
        subject: subjectOf(alert),
      })),
  )
