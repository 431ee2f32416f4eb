// What a delayed message says about alerts that are no longer true. Pure.
import { type Alert, AlertAudience, type AlertEvent, type Incident } from '#proto'
import { isOutage, isPast } from '../../common/rules/incidents.js'
import { clusterMs } from '../objects/index.js'
import { membersOf, RESOLVE_DELAY_MS } from '../problems/index.js'
import { withoutReminder } from './events.js'
import type { NotifiedEvent } from './message.js'
import { GROUP_WAIT_MS } from './options.js'

/** Returns a queued event as it is to be sent while these alerts are firing. `ending`: the result of `endingAlerts`. */
export function updatedEvent(queued: AlertEvent, firing: readonly Alert[], ending: ReadonlySet<string>): NotifiedEvent {
  const present = firing.filter(({ key }) => !ending.has(key))
  const isStillDown = present.some(isOutage) && present.some(({ needsOperator }) => needsOperator)
  const event = isStillDown ? queued : withoutReminder(queued)
  const alert = event.alert!
  if (event.resolvedAt || (isPast(alert) && !alert.needsOperator)) return event
  const own = firing.find(({ key }) => key === alert.key)
  // Its incident may have become part of another one.
  const incidentKeys = [alert.incidentKey, own?.incidentKey].filter(Boolean)
  const incident = firing.filter((other) => other === own || incidentKeys.includes(other.incidentKey))
  if (event.audience === AlertAudience.AUDIENCE_CHAT ? incident.length === 0 : !own) return endedEvent(alert)
  if (!alert.needsOperator || incident.some(({ needsOperator }) => needsOperator !== false)) return event
  const remedy = 'No action needed any more: see shoal status'
  return { alert: { ...alert, needsOperator: false, remedy }, resolvedAt: null }
}

/** Returns the beginning of an alert that has ended before it could be sent. */
export const endedEvent = (alert: Alert): NotifiedEvent => ({
  alert: { ...alert, needsOperator: false, remedy: 'No action needed: this ended before the message could be sent.' },
  resolvedAt: null,
  hasEnded: true,
})

/** Returns the keys of the firing alerts whose problems have just disappeared. They are resolved unless those return. */
export function endingAlerts(firing: readonly Alert[], incidents: readonly Incident[], nowMs: number): Set<string> {
  const members = membersOf(incidents)
  const isEnding = (key: string): boolean => {
    const ended = members.get(key)?.member.ended
    return Boolean(ended) && nowMs - clusterMs(ended) <= RESOLVE_DELAY_MS + GROUP_WAIT_MS
  }
  return new Set(firing.map(({ key }) => key).filter(isEnding))
}
