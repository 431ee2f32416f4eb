// Pure changes of the replicated alert state.
import {
  Alert,
  type AlertAcknowledgement,
  AlertAudience,
  AlertEvent,
  AlertFormat,
  type AlertReceiver,
  AlertState,
  type Incident,
  type Timestamp,
} from '#proto'
import { printable, truncatedToBytes } from '../../common/printable.js'
import { isNotice } from '../../common/rules/incidents.js'
import { timestamp } from '../objects/index.js'
import type { ActiveProblem } from '../problems/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { eventsBetween, isCritical } from './events.js'
import {
  CAUSE_LENGTH_MAX,
  FIRING_MAX,
  NAME_LENGTH_MAX,
  QUEUE_MAX,
  REMEDY_BYTES_MAX,
  TITLE_LENGTH_MAX,
} from './options.js'

const ID = 'alerts'

/** The problems whose beginning or end is to be announced. */
export interface Transitions {
  readonly begun: readonly ActiveProblem[]
  readonly ended: readonly { readonly key: string; readonly atMs: number }[]
  /** The firing problems that have changed, as they are to be announced from `atMs`. */
  readonly changed?: readonly { readonly problem: ActiveProblem; readonly atMs: number }[]
  /** The stored incidents, whose summaries the events include. */
  readonly incidents?: readonly Incident[]
}

export const alertState = (view: ReadView): AlertState => view.get('alertState', ID) ?? AlertState.create({ id: ID })

/** Writes the state that `change` returns, unless it is the same object. */
export function changeState(tx: Transaction, change: (state: AlertState) => AlertState): void {
  const before = alertState(tx)
  const state = change(before)
  if (state === before) return
  if (before.meta === null) tx.create('alertState', state)
  else tx.update('alertState', state)
}

/** The problem with bounded texts that contain no control characters. */
export const alertOf = (p: ActiveProblem): Alert =>
  Alert.create({
    key: p.key,
    kind: p.kind,
    subjectType: p.subject.type,
    subjectName: printable(p.subject.name, NAME_LENGTH_MAX),
    subjectTitle: printable(p.subject.title ?? '', TITLE_LENGTH_MAX),
    cause: printable(p.cause, CAUSE_LENGTH_MAX),
    remedy: truncatedToBytes(printable(p.remedy), REMEDY_BYTES_MAX),
    since: timestamp(p.sinceMs),
    severity: p.severity,
    incidentKey: p.incidentKey,
    needsOperator: p.needsOperator ?? false,
  })

/** The URL of the receiver's webhook or SMTP server; "" if it only gets heartbeats. */
export const destinationOf = ({ email, webhookUrl }: AlertReceiver): string => email?.serverUrl ?? webhookUrl

export const getsMessages = (receiver: AlertReceiver): boolean => destinationOf(receiver) !== ''

const awaits = (receiver: AlertReceiver, event: AlertEvent): boolean =>
  getsMessages(receiver) &&
  event.sequence > receiver.delivered &&
  ['', receiver.id].includes(event.receiverId) &&
  event.audience !==
    (receiver.format === AlertFormat.ALERT_JSON ? AlertAudience.AUDIENCE_CHAT : AlertAudience.AUDIENCE_JSON) &&
  (receiver.isCriticalOnly ? isCritical(event.alert) : !event.isDowngrade)

/** The events that the receiver has not accepted yet. */
export const pendingEvents = (state: AlertState, receiver: AlertReceiver): AlertEvent[] =>
  state.queue.filter((event) => awaits(receiver, event))

/** Adds a receiver. It is notified of the alerts that are firing, since it will be notified of their ends. */
export function withReceiver(state: AlertState, receiver: AlertReceiver): AlertState {
  const receivers = [...state.receivers, { ...receiver, delivered: state.lastSequence, dropped: 0 }]
  const { events } = eventsBetween({ firing: [], rootCauses: [] }, state.firing, () => timestamp(0))
  return enqueue(
    { ...state, receivers },
    events.map((event) => ({ ...event, receiverId: receiver.id })),
  )
}

export function withoutReceiver(state: AlertState, name: string): AlertState {
  const receivers = state.receivers.filter((r) => r.name !== name)
  const isAnnouncing = receivers.some(getsMessages)
  return trimmed({ ...state, receivers, ...(!isAnnouncing && { firing: [], rootCauses: [] }) })
}

/**
 * Queues the transitions. Those that the state already reflects are ignored, so a repeated write changes nothing.
 */
export function withTransitions(
  state: AlertState,
  { begun, ended, changed = [], incidents = [] }: Transitions,
): AlertState {
  if (!state.receivers.some(getsMessages)) return state
  const alerts = new Map(state.firing.map((alert) => [alert.key, alert]))
  const times = new Map(ended.map(({ key, atMs }) => [key, atMs]))
  for (const { key } of ended) alerts.delete(key)
  for (const { problem, atMs } of changed) {
    const old = alerts.get(problem.key)
    if (!old || (['severity', 'incidentKey', 'needsOperator'] as const).every((f) => old[f] === problem[f])) continue
    // The time is part of the alert's id.
    alerts.set(old.key, { ...alertOf(problem), since: old.since })
    times.set(old.key, atMs)
  }
  for (const problem of begun)
    if (!alerts.has(problem.key) && alerts.size < FIRING_MAX) alerts.set(problem.key, alertOf(problem))
  const firing = [...alerts.values()]
  const isSame = firing.length === state.firing.length && firing.every((alert, i) => alert === state.firing[i])
  if (isSame && !state.rootCauses.some(({ isDown }) => isDown)) return state
  const problems = new Map(changed.map(({ problem }) => [problem.key, problem]))
  const updated = (alert: Alert): Alert => {
    const { cause, remedy } = problems.has(alert.key) ? alertOf(problems.get(alert.key)!) : alert
    return { ...alert, cause, remedy }
  }
  const { events, rootCauses } = eventsBetween(state, firing, (key) => timestamp(times.get(key) ?? 0), {
    stored: incidents,
    updated,
  })
  return isSame && events.length === 0 ? state : enqueue({ ...state, firing, rootCauses }, events)
}

/**
 * Queues the one message about something that is over. A program expects an end after each beginning, so in JSON that
 * message has both.
 */
export function withPastAlert(state: AlertState, alert: Alert, endedAt: Timestamp): AlertState {
  if (!state.receivers.some(getsMessages)) return state
  if (isNotice(alert)) return enqueue(state, [{ alert }])
  return enqueue(state, [{ alert }, { alert, resolvedAt: endedAt, audience: AlertAudience.AUDIENCE_JSON }])
}

/** Records a delivery. Idempotent. */
export function withAcknowledgement(state: AlertState, ack: AlertAcknowledgement): AlertState {
  const receiver = state.receivers.find((r) => r.id === ack.receiverId)
  if (!receiver || ack.sequence <= receiver.delivered) return state
  const dropped = Math.max(0, receiver.dropped - ack.dropped)
  const next = { ...receiver, delivered: ack.sequence, dropped, error: '' }
  return trimmed({ ...state, receivers: state.receivers.map((r) => (r === receiver ? next : r)) })
}

/** Records why a message to the receiver has failed. */
export function withDeliveryError(state: AlertState, receiverId: string, error: string): AlertState {
  if (!state.receivers.some((r) => r.id === receiverId && r.error !== error)) return state
  return { ...state, receivers: state.receivers.map((r) => (r.id === receiverId ? { ...r, error } : r)) }
}

function enqueue(state: AlertState, events: readonly Partial<AlertEvent>[]): AlertState {
  const numbered = events.map((event, i) => AlertEvent.create({ ...event, sequence: state.lastSequence + i + 1 }))
  return trimmed({ ...state, queue: [...state.queue, ...numbered], lastSequence: state.lastSequence + events.length })
}

/** Removes the events that no receiver awaits, and the oldest ones above the limit. */
function trimmed(state: AlertState): AlertState {
  const queue = state.queue.filter((event) => state.receivers.some((r) => awaits(r, event)))
  const dropped = queue.splice(0, Math.max(0, queue.length - QUEUE_MAX))
  const receivers = state.receivers.map((r) => ({
    ...r,
    dropped: r.dropped + dropped.filter((event) => awaits(r, event)).length,
  }))
  return { ...state, queue, receivers }
}
