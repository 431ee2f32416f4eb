// What an incident means for the timeline. Pure.
import { hash } from 'node:crypto'
import { type Incident, TimelineIncident } from '#proto'
import { millis } from '../objects/index.js'
import { hasSummary, isDown, POWER_FAILURE_KEY, RESOLVE_DELAY_MS, summaryLines } from '../problems/index.js'
import type { Occurrence } from './occurrence.js'

const NAMES_MAX = 50

/** Null until its outage is over. The cause may last, as a host that stays down. */
export function summaryOccurrence(incident: Incident, nowMs: number): Occurrence | null {
  const { key, subjectType, subjectName, cause, outages, ended } = incident
  // A power failure has no other entry.
  if (!hasSummary(incident) || (isDown(incident) && key !== POWER_FAILURE_KEY)) return null
  const untilMs = outages.reduce((ms, outage) => Math.max(ms, outage.untilMs), millis(ended) || incident.beganMs)
  if (!ended && nowMs - untilMs < RESOLVE_DELAY_MS) return null
  const services = outages.filter((outage) => outage.subjectType === 'service')
  const unique = (names: readonly string[]): string[] => [...new Set(names)].filter(Boolean).slice(0, NAMES_MAX)
  return {
    id: `incident.${hash('sha256', key).slice(0, 8)}`,
    // It is listed before the entry of its first problem.
    timeMs: outages.reduce((ms, outage) => Math.min(ms, outage.fromMs), incident.beganMs) - 1,
    kind: 'incident',
    severity: 'critical',
    subjectType,
    subjectName,
    nodes: subjectType === 'node' ? [{ id: key.split('/')[2]!, name: subjectName }] : [],
    message: [cause, ...summaryLines(incident)].join('; '),
    incident: TimelineIncident.create({
      key,
      untilMs,
      isResolved: ended !== null,
      services: unique(services.map((outage) => outage.subjectName)),
      stacks: unique(services.map((outage) => outage.stack)),
    }),
  }
}
