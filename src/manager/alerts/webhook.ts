import { request } from 'undici'
import { type Clock, connectionFailure, invalid, unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import type { AlertRequest, WebhookRequest } from './message.js'
import { URL_LENGTH_MAX } from './options.js'

/** The statuses with which servers refuse a message for its length or content. */
export const REFUSED_STATUSES: ReadonlySet<number> = new Set([400, 413, 422])

/**
 * Sends one request. @throws unavailable with a message that does not contain the URL's path or credentials, and with
 * the field `status` if there was a response
 */
export type Transport = (request: AlertRequest, signal: AbortSignal, clock: Clock) => Promise<void>

/** @throws invalid unless `url` is an HTTP or HTTPS URL. The message does not repeat it, since it is a secret. */
export function checkUrl(what: string, url: string): void {
  const bad = (why: string): Error => invalid('badUrl', `invalid ${what} URL: ${why}`)
  if (url.length > URL_LENGTH_MAX) throw bad(`it has ${url.length} characters, and the limit is ${URL_LENGTH_MAX}`)
  if (!/^https?:\/\//i.test(url)) throw bad('it must begin with http:// or https://')
  if (/[\s\p{C}]/u.test(url)) throw bad('it contains white space or a control character')
  if (!URL.canParse(url)) throw bad('its host or port is not valid')
}

/** The part of a URL that may be shown; "" for none. */
export const hostOf = (url: string): string => (url === '' ? '' : new URL(url).host)

/** Uses the daemon's proxy settings and the system's CAs. Redirects are not followed. */
export async function sendWebhook({ url, headers, body }: WebhookRequest, signal: AbortSignal): Promise<void> {
  const { origin, pathname, search, username, password } = new URL(url)
  const login = Buffer.from(`${decoded(username)}:${decoded(password)}`).toString('base64')
  const response = await request(`${origin}${pathname}${search}`, {
    method: body === undefined ? 'GET' : 'POST',
    headers: { 'user-agent': 'Shoal', ...headers, ...((username || password) && { authorization: `Basic ${login}` }) },
    body: body ?? null,
    // Requests are rare, and a kept connection may have been dropped without notice.
    reset: true,
    signal,
  }).catch((e: unknown) => {
    throw unavailable('webhookFailed', printable(connectionFailure(e), 200))
  })
  // The body is not read: it may be endless, or repeat the URL.
  response.body.on('error', () => {}).destroy()
  const { statusCode } = response
  if (statusCode >= 200 && statusCode < 300) return
  throw unavailable('webhookFailed', `HTTP status ${statusCode}${hintFor(statusCode)}`, { status: statusCode })
}

function hintFor(status: number): string {
  if (status < 400) return ': redirects are not followed, so use the final URL'
  return REFUSED_STATUSES.has(status) ? ': the message was refused, so check that --format suits the receiver' : ''
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text // a percent sign that begins no escape
  }
}
