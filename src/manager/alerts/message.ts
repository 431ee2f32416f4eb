import { type Alert, type AlertEvent, AlertFormat, type AlertReceiver, type EmailSettings } from '#proto'
import { humanDuration, timeText } from '../../common/index.js'
import { printable, truncated } from '../../common/printable.js'
import { type IncidentItem, problemText } from '../../common/rules/incidents.js'
import { millis } from '../objects/index.js'

/** The size of a message's text in bytes. ntfy turns a body of more than 4096 into an attachment. */
const TEXT_BYTES_MAX = 3600
/** Discord's limit in characters, also at its Slack-compatible URL. */
const CHAT_LENGTH_MAX = 2000
/** What is kept free of that for the title, the notices and Discord's code block. */
const CHAT_RESERVE = 220
/** How many characters of its cause an event keeps that a receiver has refused. */
const SHORT_CAUSE_LENGTH = 80
/** How many characters of a message's first line the subject of an email has. */
const SUBJECT_SUMMARY_LENGTH = 100
/** Discord's message flag against previews of links. */
const SUPPRESS_EMBEDS = 1 << 2

/** What one message says. Without events, sent or dropped, it is a test. */
export interface Notification {
  readonly clusterId: string
  /** Empty or absent unless the operator has named the cluster. */
  readonly clusterName?: string
  /** The host name of the manager that sends it. */
  readonly manager: string
  readonly events: readonly NotifiedEvent[]
  /** How many earlier events the receiver has missed. */
  readonly dropped: number
}

/** A request to a receiver. Without a body it is a GET. */
export interface WebhookRequest {
  readonly url: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: string
}

/** A message for the SMTP server at `url`. */
export interface EmailRequest {
  readonly url: string
  readonly email: EmailSettings
  readonly subject: string
  readonly body: string
  /** What identifies the message across retries. Absent for a test, which is never repeated. */
  readonly identity?: string
}

export type AlertRequest = WebhookRequest | EmailRequest

/** The beginning or the end of an alert in a message. */
export interface NotifiedEvent
  extends Pick<AlertEvent, 'alert' | 'resolvedAt'>,
    Partial<Pick<AlertEvent, 'text' | 'isDowngrade' | 'sequence'>> {
  /** Set for a beginning that is sent after the alert's end. */
  readonly hasEnded?: boolean
}

const JSON_TYPE = { 'content-type': 'application/json' }
const SLACK_ESCAPES: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '>': '&gt;' }
const COMMAND = /`(shoal [^`]*)`/g
/**
 * Mentions, links, images, emphasis and emoji. Mattermost ignores `mrkdwn`, and renders them except in a code block. No
 * text from the cluster begins a line, so none can end that.
 */
const MARKDOWN = /[@*~`$]|\][(:[]|:\/\/|www\.|\b_|\B#\w|\B:[\w+-]+:/i

const statusOf = ({ resolvedAt }: NotifiedEvent): string => (resolvedAt ? 'resolved' : 'firing')

/** The kinds of alerts that report no failure. */
const GOOD_NEWS: readonly (string | undefined)[] = ['image_updated', 'image_available']

/** The word by which a title counts an event. */
const titleStatusOf = (event: NotifiedEvent): string =>
  GOOD_NEWS.includes(event.alert?.kind) ? 'info' : statusOf(event)

/** How a format escapes text, and how much of it fits into a message. */
interface TextFormat {
  readonly escape: (text: string) => string
  readonly sizeOf: (text: string) => number
  readonly sizeMax: number
}

const PLAIN: TextFormat = { escape: (text) => text, sizeOf: (text) => Buffer.byteLength(text), sizeMax: TEXT_BYTES_MAX }
const CHAT = { sizeOf: (text: string): number => text.length, sizeMax: CHAT_LENGTH_MAX - CHAT_RESERVE }
const TEXT_FORMATS: Readonly<Partial<Record<AlertFormat, TextFormat>>> = {
  [AlertFormat.ALERT_SLACK]: { ...CHAT, escape: (text) => text.replace(/[&<>]/g, (c) => SLACK_ESCAPES[c]!) },
  // The text is in a code block, which only backticks can end. The commands in a remedy have to stay readable.
  [AlertFormat.ALERT_DISCORD]: {
    ...CHAT,
    escape: (text) => text.replace(COMMAND, "'$1'").replaceAll('`', '\\x60'),
  },
}
const textFormatOf = ({ format }: AlertReceiver): TextFormat => TEXT_FORMATS[format] ?? PLAIN

/** How many of the events one message shows, from the first on. JSON lists them all. */
export const eventsInMessage = (receiver: AlertReceiver, { events }: Notification): number =>
  receiver.format === AlertFormat.ALERT_JSON ? events.length : eventLines(events, textFormatOf(receiver)).length

/** The event with as little text as still names the problem. */
export const shortened = ({ alert, resolvedAt }: NotifiedEvent): NotifiedEvent => ({
  alert: alert && { ...alert, cause: truncated(alert.cause, SHORT_CAUSE_LENGTH), remedy: 'see shoal status' },
  resolvedAt,
})

/** Returns the request that delivers the notification to the receiver, by email or to its webhook. */
export function requestFor(receiver: AlertReceiver, notification: Notification): AlertRequest {
  const { email } = receiver
  if (!email) return webhookRequest(receiver, notification)
  const body = textOf(notification, PLAIN)
  // A command that is cut off can be another valid command.
  const summary = printable(body.split('\n')[0]!, SUBJECT_SUMMARY_LENGTH).replace(/`?\bshoal(?: .*)?\u2026$/, '…')
  const events = notification.events.map(({ sequence, alert }) => [sequence, alert?.key, alert?.since])
  return {
    url: email.serverUrl,
    email,
    subject: `${titleOf(notification)}${urgencyOf(notification)}: ${summary}`,
    body,
    ...(events.length > 0 && { identity: JSON.stringify([receiver.id, events, body]) }),
  }
}

const hasCriticalAlert = ({ events }: Notification): boolean =>
  events.some((e) => !e.resolvedAt && !e.hasEnded && e.alert?.severity === 'critical')

/** The end of a title that people read, such as " - action needed (critical)". */
function urgencyOf(notification: Notification): string {
  const needsOperator = notification.events.some((e) => !e.resolvedAt && e.alert?.needsOperator)
  return `${needsOperator ? ' - action needed' : ''}${hasCriticalAlert(notification) ? ' (critical)' : ''}`
}

/** The message in the receiver's format. Texts from the cluster are never markup. */
export function webhookRequest(receiver: AlertReceiver, notification: Notification): WebhookRequest {
  const { webhookUrl: url, format } = receiver
  const { events } = notification
  const isFiring = events.length === 0 ? notification.dropped > 0 : events.some((e) => !e.resolvedAt)
  const title = titleOf(notification) + (format === AlertFormat.ALERT_JSON ? '' : urgencyOf(notification))
  const text = textOf(notification, textFormatOf(receiver))
  if (format === AlertFormat.ALERT_NTFY) {
    const isWarning = isFiring && !(events.length > 0 && events.every((e) => titleStatusOf(e) !== 'firing'))
    const headers = {
      'content-type': 'text/plain; charset=utf-8',
      title,
      priority: hasCriticalAlert(notification) ? 'urgent' : isWarning ? 'high' : 'default',
      tags: isWarning ? 'warning' : 'white_check_mark',
    }
    return { url, headers, body: text }
  }
  if (format === AlertFormat.ALERT_SLACK) {
    const lines = MARKDOWN.test(text.replace(COMMAND, '$1')) ? [title, '```', text, '```'] : [title, text]
    const message = { text: lines.join('\n'), mrkdwn: false, unfurl_links: false }
    return { url, headers: JSON_TYPE, body: JSON.stringify(message) }
  }
  if (format === AlertFormat.ALERT_DISCORD) {
    const content = [title, '```', text, '```'].join('\n')
    const message = { content, allowed_mentions: { parse: [] }, flags: SUPPRESS_EMBEDS }
    return { url: withConfirmation(url), headers: JSON_TYPE, body: JSON.stringify(message) }
  }
  const json = JSON.stringify({
    status: isFiring ? 'firing' : events.length === 0 ? 'test' : 'resolved',
    receiver: receiver.name,
    cluster: notification.clusterId,
    manager: printable(notification.manager),
    title,
    text,
    dropped: notification.dropped,
    alerts: events.map(eventJson),
  })
  // As Go's encoder does, for receivers that put the body into a page.
  return { url, headers: JSON_TYPE, body: json.replace(/[&<>]/g, (c) => `\\u00${c.charCodeAt(0).toString(16)}`) }
}

/** Without `wait`, Discord reports success also for a message that it has not saved. */
function withConfirmation(url: string): string {
  if (!URL.canParse(url)) return url
  const parsed = new URL(url)
  parsed.searchParams.set('wait', 'true')
  return parsed.href
}

function eventJson(event: NotifiedEvent): object {
  const { key, kind, subjectType, subjectName, cause, remedy, since, severity, incidentKey } = event.alert!
  return {
    id: `${printable(key)}@${Math.floor(millis(since))}`,
    status: statusOf(event),
    kind,
    ...(severity && { severity, incident: printable(incidentKey) }),
    subject: { type: subjectType, name: subjectName },
    cause,
    remedy,
    ...(!event.resolvedAt && event.alert!.needsOperator && { needsOperator: true }),
    since: timeText(millis(since)),
    ...(event.resolvedAt && { resolvedAt: timeText(millis(event.resolvedAt)) }),
  }
}

/** Only ASCII, since it is a header too. */
function titleOf({ events, clusterId, clusterName, dropped }: Notification): string {
  const counts = ['firing', 'resolved', 'info'].flatMap((status) => {
    const count = events.filter((e) => titleStatusOf(e) === status).length
    return count > 0 ? `${status.toUpperCase()}:${count}` : []
  })
  return `[${counts.join(', ') || (dropped > 0 ? `DROPPED:${dropped}` : 'TEST')}] Shoal cluster ${clusterName || clusterId.slice(0, 12)}`
}

function textOf({ events, dropped, manager }: Notification, format: TextFormat): string {
  if (events.length + dropped === 0) return format.escape(`This is a test message from ${printable(manager)}.`)
  const lines = eventLines(events, format)
  if (lines.length < events.length) lines.push(`and ${events.length - lines.length} more: see shoal status`)
  if (dropped > 0) lines.unshift(`${dropped} earlier notifications could not be delivered and were dropped.`)
  return lines.join('\n')
}

/** The escaped texts of the events that fit into a message. The first one always does, if need be in part. */
function eventLines(events: readonly NotifiedEvent[], format: TextFormat): string[] {
  const lines: string[] = []
  let size = 0
  for (const event of events) {
    let text = eventText(event)
    while (format.sizeOf(format.escape(text)) >= format.sizeMax)
      text = truncated(text, Math.floor([...text].length * 0.9))
    const line = format.escape(text)
    size += format.sizeOf(line) + 1
    if (size > format.sizeMax) break
    lines.push(line)
  }
  return lines
}

export const subjectOf = ({ subjectType, subjectName, subjectTitle }: Alert): IncidentItem['subject'] => ({
  type: subjectType,
  name: subjectName,
  title: subjectTitle,
})

export function eventText({ alert, resolvedAt, text, isDowngrade }: NotifiedEvent): string {
  if (text) return text
  const { cause, remedy, since } = alert!
  const problem = problemText({ subject: subjectOf(alert!), cause })
  if (!resolvedAt) return `${problem}\n  ${remedy}`
  return `${isDowngrade ? 'No longer critical' : 'Resolved'} after ${humanDuration(Math.max(0, millis(resolvedAt) - millis(since))).toLowerCase()}: ${problem}`
}
