// The checks of what the receiver was sent. Pure.
import { isNotice } from '../../../src/common/rules/incidents.js'
import { type Fault, type Interval, type Notification, timeOfDay, type Violation, type Write } from './observations.js'

const OUTAGE_MS = 60_000
/** How long after the start of an outage its alert may arrive. */
const ALERT_DEADLINE_MS = 120_000
/** An outage that one of these commands causes is alerted only if the operation is stuck, which takes this long. */
const OPERATIONS = /deploy|stack rollback|reboot|upgrade|move|restore/
const OPERATION_MS = 600_000
/** The longest delay between two attempts to send, and one attempt's timeout. */
const RETRY_MS = 70_000
/** A dead man's switch with a grace time of 30 s fires after this time without a heartbeat. */
const HEARTBEAT_GAP_MS = 90_000
/** The kinds of alerts that would not make an operator look for an outage. */
const UNRELATED_KINDS = /^(backup_|image_backup_|restore_|certificate_|user_|two_managers|alert_delivery_)/

export interface Outage extends Interval {
  readonly endpoint: string
  readonly lastError: string
}

export interface Received {
  readonly notifications: readonly Notification[]
  readonly heartbeatsMs: readonly number[]
}

/** The times of a minute or more in which all requests to one endpoint have failed. */
export function outages(writes: readonly Write[]): Outage[] {
  const all: Outage[] = []
  const current = new Map<string, Outage>()
  for (const { endpoint, isAcknowledged, beganMs, endedMs, reply } of writes) {
    const outage = current.get(endpoint)
    if (!isAcknowledged)
      current.set(endpoint, { endpoint, beganMs: outage?.beganMs ?? beganMs, endedMs, lastError: reply })
    else if (outage && current.delete(endpoint)) all.push(outage)
  }
  return [...all, ...current.values()].filter((outage) => outage.endedMs - outage.beganMs >= OUTAGE_MS)
}

/**
 * Checks that during each outage an alert was firing, or the heartbeat stopped. Call it when nothing is left to be
 * delivered.
 */
export function checkOutages(
  {
    writes,
    faults,
    commands = [],
  }: {
    readonly writes: readonly Write[]
    readonly faults: readonly Fault[]
    readonly commands?: readonly (Interval & { readonly line: string })[]
  },
  { notifications, heartbeatsMs }: Received,
  nowMs: number,
): Violation[] {
  const alerts = firingTimes(notifications.filter(({ kind }) => !UNRELATED_KINDS.test(kind)))
  const gaps = heartbeatsMs
    .map((beganMs, i): Interval => ({ beganMs, endedMs: heartbeatsMs[i + 1] ?? nowMs }))
    .filter((gap) => gap.endedMs - gap.beganMs > HEARTBEAT_GAP_MS)
    .map((gap): Interval => ({ beganMs: gap.beganMs + HEARTBEAT_GAP_MS, endedMs: gap.endedMs }))
  return outages(writes).flatMap(({ endpoint, beganMs, endedMs, lastError }): Violation[] => {
    let deadlineMs = beganMs + ALERT_DEADLINE_MS
    const operation = commands.find((c) => OPERATIONS.test(c.line) && c.beganMs <= beganMs && c.endedMs >= beganMs)
    if (operation) deadlineMs += OPERATION_MS
    if (operation && endedMs < deadlineMs) return []
    for (const fault of faults)
      if (fault.name === 'dead receiver' && fault.beganMs < deadlineMs)
        deadlineMs = Math.max(deadlineMs, fault.endedMs + RETRY_MS)
    if ([...alerts, ...gaps].some((signal) => signal.beganMs <= deadlineMs && signal.endedMs > beganMs)) return []
    const seconds = Math.round((endedMs - beganMs) / 1000)
    const message = `${endpoint} failed for ${seconds} s from ${timeOfDay(beganMs)} (${lastError}), without an alert`
    return [{ check: 'outage-alert', atMs: endedMs, message }]
  })
}

/** Checks that every alert that has fired was resolved, unless its problem is among those that `status` still has. */
export function checkResolved(
  notifications: readonly Notification[],
  nowMs: number,
  problems: readonly Pick<Notification, 'kind' | 'subject'>[] = [],
): Violation[] {
  // One outage changes between these kinds.
  const keyOf = ({ kind, subject }: (typeof problems)[number]): string =>
    `${kind.replace('crash_loop', 'tasks_missing')} ${subject?.name}`
  const lasting = new Set(problems.map(keyOf))
  const exempt = new Set(notifications.filter((n) => lasting.has(keyOf(n))).map((n) => n.id))
  return firingTimes(notifications.filter((n) => !exempt.has(n.id) && !isNotice(n)))
    .filter((alert) => alert.endedMs === Infinity)
    .map(({ id, beganMs }) => ({
      check: 'alert-resolved',
      atMs: nowMs,
      message: `alert ${id} of ${timeOfDay(beganMs)} is not resolved`,
    }))
}

/**
 * Returns the interval in which each alert was firing. A message may be repeated, so the first of each status counts.
 */
function firingTimes(notifications: readonly Notification[]): (Interval & { readonly id: string })[] {
  const firstMs = (id: string, status: Notification['status']): number =>
    notifications.find((n) => n.id === id && n.status === status)?.atMs ?? Infinity
  const ids = new Set(notifications.filter((n) => n.status === 'firing').map((n) => n.id))
  return [...ids].map((id) => ({ id, beganMs: firstMs(id, 'firing'), endedMs: firstMs(id, 'resolved') }))
}
