import type { IncomingHttpHeaders } from 'node:http'
import { isIP } from 'node:net'
import { forbidden } from '../common/index.js'

/** Which web pages may use an open port, and under which names this host is reached. */
export interface WebAccess {
  /** Origins ("https://console.example:9000") whose pages may talk to the API. */
  readonly origins: readonly string[]
  /** Names of this host, beside its addresses and localhost, that a browser may have asked for. */
  readonly names: readonly string[]
}

/** "*" is no origin: a port that every web page may use is root for every web page. */
export const namedOrigins = (setting: string): string[] =>
  setting
    .split(',')
    .map((o) => o.trim().toLowerCase().replace(/\/$/, ''))
    .filter((o) => o !== '' && o !== '*')

/**
 * Refuses requests of foreign web pages. A page in somebody's browser reaches every port that the browser's host
 * reaches, without asking. Requests that no browser has made are accepted, since Docker's clients send none of these
 * headers. @throws forbidden `foreignOrigin` for a page of another origin; `foreignHost` for a request that came by a
 * name that is not this host's, since a page may give its own name this host's address (DNS rebinding) and then has the
 * same origin
 */
export function rejectCrossOrigin(headers: IncomingHttpHeaders, access: WebAccess): void {
  const origin = headers.origin?.toLowerCase()
  if (origin !== undefined && access.origins.includes(origin)) return
  if (!isFromBrowser(headers)) return
  const host = (headers.host ?? '').toLowerCase()
  if (!isOwnName(host, access))
    throw forbidden(
      'foreignHost',
      `a browser asked for this engine as "${host.slice(0, 255)}", which is no name of this host: use its address, or name the page's origin with --api-cors-header`,
    )
  const isSame = origin === undefined ? !isCrossSite(headers) : /^https?:\/\/(.*)$/.exec(origin)?.[1] === host
  if (!isSame)
    throw forbidden(
      'foreignOrigin',
      `pages of ${origin === undefined ? 'other sites' : `"${origin.slice(0, 255)}"`} may not use this engine; name their origin with --api-cors-header to let them`,
    )
}

/**
 * Whether a browser has made the request. Accept-Language is the only header that each browser sends with each request
 * and no page can remove. Node.js's fetch sends it too, but is recognised by another one that no page can set: browsers
 * send mode and site, or neither.
 */
const isFromBrowser = (h: IncomingHttpHeaders): boolean =>
  h.origin !== undefined ||
  h.referer !== undefined ||
  h['sec-fetch-site'] !== undefined ||
  (h['accept-language'] !== undefined && h['sec-fetch-mode'] === undefined)

/** For a GET, which has no `Origin`: whether a page of another site has caused it, and not this site or a person. */
const isCrossSite = (h: IncomingHttpHeaders): boolean =>
  h['sec-fetch-site'] === 'cross-site' || h['sec-fetch-site'] === 'same-site'

function isOwnName(host: string, { names, origins }: WebAccess): boolean {
  const name = host.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1')
  return (
    isIP(name) !== 0 ||
    name === 'localhost' ||
    name.endsWith('.localhost') ||
    names.some((own) => own.toLowerCase() === name) ||
    origins.some((o) => o.endsWith(`://${host}`))
  )
}
