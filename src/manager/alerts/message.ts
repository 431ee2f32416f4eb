import { type AlertEvent, AlertFormat, type AlertReceiver } from '#proto'
import { humanDuration, timeText } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { millis } from '../objects/index.js'

/** The size of a message's text in bytes. ntfy turns a body of more than 4096 into an attachment. */
const TEXT_BYTES_MAX = 3600

/** What one message says. Without events it is a test. */
export interface Notification {
  readonly clusterId: string
  /** The host name of the manager that sends it. */
  readonly manager: string
  readonly events: readonly Pick<AlertEvent, 'alert' | 'resolvedAt'>[]
  /** How many earlier events the receiver has missed. */
  readonly dropped: number
}

/** A request to a receiver. Without a body it is a GET. */
export interface WebhookRequest {
  readonly url: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: string
}

type Event = Notification['events'][number]

const JSON_TYPE = { 'content-type': 'application/json' }
const SLACK_ESCAPES: Readonly<Record<string, string>> = { '&': '&amp;', '<': '&lt;', '>': '&gt;' }

const statusOf = ({ resolvedAt }: Event): string => (resolvedAt ? 'resolved' : 'firing')

/** The message in the receiver's format. Texts from the cluster are never markup. */
export function webhookRequest(receiver: AlertReceiver, notification: Notification): WebhookRequest {
  const { webhookUrl: url, format } = receiver
  const { events } = notification
  const isFiring = events.some((e) => !e.resolvedAt)
  const title = titleOf(notification)
  const text = textOf(notification)
  if (format === AlertFormat.ALERT_NTFY) {
    const headers = {
      'content-type': 'text/plain; charset=utf-8',
      title,
      priority: isFiring ? 'high' : 'default',
      tags: isFiring ? 'warning' : 'white_check_mark',
    }
    return { url, headers, body: text }
  }
  if (format === AlertFormat.ALERT_SLACK) {
    const escaped = `${title}\n${text}`.replace(/[&<>]/g, (c) => SLACK_ESCAPES[c]!)
    return { url, headers: JSON_TYPE, body: JSON.stringify({ text: escaped, mrkdwn: false, unfurl_links: false }) }
  }
  const json = JSON.stringify({
    status: events.length === 0 ? 'test' : isFiring ? 'firing' : 'resolved',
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

function eventJson(event: Event): object {
  const { key, kind, subjectType, subjectName, cause, remedy, since } = event.alert!
  return {
    id: `${printable(key)}@${Math.floor(millis(since))}`,
    status: statusOf(event),
    kind,
    subject: { type: subjectType, name: subjectName },
    cause,
    remedy,
    since: timeText(millis(since)),
    ...(event.resolvedAt && { resolvedAt: timeText(millis(event.resolvedAt)) }),
  }
}

/** Only ASCII, since it is a header too. */
function titleOf({ events, clusterId }: Notification): string {
  const counts = ['firing', 'resolved'].flatMap((status) => {
    const count = events.filter((e) => statusOf(e) === status).length
    return count > 0 ? `${status.toUpperCase()}:${count}` : []
  })
  return `[${counts.join(', ') || 'TEST'}] Shoal cluster ${clusterId.slice(0, 12)}`
}

function textOf({ events, dropped, manager }: Notification): string {
  if (events.length === 0) return `This is a test message from ${printable(manager)}.`
  const lines = dropped > 0 ? [`${dropped} earlier notifications could not be delivered and were dropped.`] : []
  let bytes = 0
  for (const [i, event] of events.entries()) {
    const line = eventText(event)
    bytes += Buffer.byteLength(line) + 1
    if (bytes > TEXT_BYTES_MAX) return [...lines, `and ${events.length - i} more: see shoal status`].join('\n')
    lines.push(line)
  }
  return lines.join('\n')
}

function eventText({ alert, resolvedAt }: Event): string {
  const { subjectType, subjectName, cause, remedy, since } = alert!
  const problem = `${subjectType}${subjectName ? ` ${subjectName}` : ''}: ${cause}`
  if (!resolvedAt) return `${problem}\n  ${remedy}`
  return `Resolved after ${humanDuration(Math.max(0, millis(resolvedAt) - millis(since))).toLowerCase()}: ${problem}`
}
