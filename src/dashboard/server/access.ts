// Who may use the server. Any web page in the user's browser, and any user of this machine, can reach its port.
import { hash, timingSafeEqual } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { HttpError } from './engine-calls.js'

/** The WebSocket subprotocol that the server answers with. */
export const SUBPROTOCOL = 'shoal'

/** The headers of every response. xterm.js needs inline styles. */
export const SECURITY_HEADERS: Readonly<Record<string, string>> = {
  'Content-Security-Policy': [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self' 'unsafe-inline'",
    "img-src 'self' data:",
    "font-src 'self'",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join('; '),
  'X-Frame-Options': 'DENY',
  'X-Content-Type-Options': 'nosniff',
  'Referrer-Policy': 'no-referrer',
  'Cross-Origin-Opener-Policy': 'same-origin',
  'Cross-Origin-Resource-Policy': 'same-origin',
  'Cache-Control': 'no-store',
}

/** Refuses another Host, as after DNS rebinding, and requests that another origin has made. @throws HttpError 403 */
export function checkOrigin({ host = '', origin }: IncomingHttpHeaders, port: number): void {
  const suffix = port === 80 ? '' : `:${port}`
  if (host !== `127.0.0.1${suffix}` && host !== `localhost${suffix}`)
    throw new HttpError(403, `unexpected Host header: use 127.0.0.1${suffix}`)
  if (origin !== undefined && origin !== `http://${host}`)
    throw new HttpError(403, 'requests from other origins are not allowed')
}

/** The token of a request. Browsers cannot set headers for a WebSocket, so there it is a subprotocol. */
export function tokenOf(headers: IncomingHttpHeaders, isWebSocket: boolean): string {
  const pattern = isWebSocket ? /(?:^|,)\s*token\.([^\s,]+)/ : /^Bearer (\S+)$/i
  return pattern.exec((isWebSocket ? headers['sec-websocket-protocol'] : headers.authorization) ?? '')?.[1] ?? ''
}

/** Compares in constant time. @throws HttpError 401 */
export function checkToken(given: string, token: string): void {
  const digest = (text: string): Buffer => hash('sha256', text, 'buffer')
  if (!timingSafeEqual(digest(given), digest(token)))
    throw new HttpError(401, 'missing or wrong token: open the link that shoal dashboard has printed')
}
