// The events that follow from a change of the firing alerts: one for each problem in JSON, one for each incident in chat. Pure.
import { type Alert, AlertAudience, AlertEvent, type AlertState, type Timestamp } from '#proto'
import {
  groupIntoIncidents,
  type IncidentMember,
  type IncidentOf,
  isOutage,
  subjectText,
} from '../../common/incidents.js'
import { truncated } from '../../common/printable.js'
import { INCIDENT_BYTES_MAX, ROOT_CAUSE_LENGTH_MAX } from './options.js'

/** How many characters of their causes the further problems of an incident keep. */
const DETAIL_LENGTH_MAX = 160

type Incident = IncidentOf<IncidentMember & { readonly alert: Alert }>
type Announced = Pick<AlertState, 'firing' | 'rootCauses'>
/** By an alert's key: when it ended or changed. */
type Times = (key: string) => Timestamp

export const isCritical = (alert: { readonly severity: string } | null | undefined): boolean =>
  alert?.severity === 'critical'

export function eventsBetween(
  before: Announced,
  firing: readonly Alert[],
  timeOf: Times,
): { events: AlertEvent[]; rootCauses: Alert[] } {
  const events = problemEvents(before.firing, firing, timeOf)
  const incidents = incidentEvents(before, firing, timeOf)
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
  return [
    ...before
      .filter((alert) => !current.has(alert.key) || (isCritical(alert) && !isCritical(current.get(alert.key))))
      .map((alert) => event(alert, { resolvedAt: timeOf(alert.key), isDowngrade: current.has(alert.key) })),
    ...after
      .filter((alert) => !old.has(alert.key) || (isCritical(alert) && !isCritical(old.get(alert.key))))
      .map((alert) => event(alert)),
  ]
}

/** An incident is announced when it begins, when it or one of its problems becomes critical, when more is down, and when it ends. */
function incidentEvents(
  before: Announced,
  firing: readonly Alert[],
  timeOf: Times,
): { events: AlertEvent[]; rootCauses: Alert[] } {
  const [oldAlerts, alerts] = [byKey(before.firing), byKey(firing)]
  const current = byKey(incidentsOf(firing))
  const announced = new Map<string, { readonly old: Incident; readonly root: Alert }>()
  const events: AlertEvent[] = []
  const knownOutages = new Set<string>()
  const isNewOutage = (p: IncidentMember): boolean => isOutage(p) && !knownOutages.has(subjectText(p))
  for (const old of incidentsOf(before.firing)) {
    for (const p of old.problems.filter(isOutage)) knownOutages.add(subjectText(p))
    const root = before.rootCauses.find((alert) => alert.incidentKey === old.key) ?? old.root.alert
    // If its cause was too short to be announced, it goes on under the key of the problem that was.
    const next = current.get(old.key) ?? current.get(root.key)
    const resolvedAt = timeOf(old.problems[0]!.key)
    if (next) announced.set(next.key, { old, root })
    // Otherwise its root cause has become part of another incident.
    else if (!alerts.has(root.key))
      events.push(AlertEvent.create({ alert: { ...root, severity: old.severity }, resolvedAt }))
    // The root cause may go on, so this names the problem that was critical.
    if (next && isCritical(old) && !isCritical(next))
      events.push(AlertEvent.create({ alert: old.problems[0]!.alert, resolvedAt, isDowngrade: true }))
  }
  const rootCauses = [...current.values()].map((incident): Alert => {
    const { old, root = incident.root.alert } = announced.get(incident.key) ?? {}
    const isWorse = incident.problems.some(
      (p) => isCritical(p) && (!isCritical(old) || oldAlerts.get(p.key)?.severity === 'warning' || isNewOutage(p)),
    )
    if (!old || isWorse) events.push(beginning(incident))
    return { ...root, incidentKey: incident.key, cause: truncated(root.cause, ROOT_CAUSE_LENGTH_MAX), remedy: '' }
  })
  return { events, rootCauses }
}

function beginning({ root, problems, summary, severity }: Incident): AlertEvent {
  if (problems.length === 1) return AlertEvent.create({ alert: root.alert })
  const others = problems.filter((p) => p !== root)
  const lines = [`${summary}\n  ${root.alert.remedy}`]
  for (const [i, p] of others.entries()) {
    const line = `- ${subjectText(p)}: ${truncated(p.cause, DETAIL_LENGTH_MAX)}\n    ${p.alert.remedy}`
    const fits = Buffer.byteLength([...lines, line].join('\n')) <= INCIDENT_BYTES_MAX
    lines.push(fits ? line : `- and ${others.length - i} more: see shoal status`)
    if (!fits) break
  }
  const alert = { ...root.alert, severity, cause: truncated(root.cause, ROOT_CAUSE_LENGTH_MAX), remedy: '' }
  return AlertEvent.create({ alert, text: lines.join('\n') })
}

const byKey = <T extends { readonly key: string }>(all: readonly T[]): Map<string, T> =>
  new Map(all.map((item) => [item.key, item]))

const incidentsOf = (alerts: readonly Alert[]): Incident[] =>
  groupIntoIncidents(
    alerts
      .filter((alert) => alert.incidentKey !== '')
      .map((alert) => ({
        ...alert,
        alert,
        severity: isCritical(alert) ? ('critical' as const) : ('warning' as const),
        subject: { type: alert.subjectType, name: alert.subjectName },
      })),
  )
