// The syntax of the labels for compression, response headers and rate limits (docs/reference/gateway.md). Pure.
import { atLeast } from '../version-order.js'
import { COMPRESS_LABEL, HEADERS_LABEL, RATE_LIMIT_LABEL } from './domain-labels.js'
import { badLabel, quoted } from './domain-route.js'

/** Older versions of HAProxy delay the parts of a compressed stream, and can make a truncated response look complete. */
export const COMPRESSION_VERSION_MIN = '3.0'

/** Whether a gateway with this version of HAProxy compresses responses. */
export const canCompress = (proxyVersion: string): boolean => atLeast(proxyVersion, COMPRESSION_VERSION_MIN)

/** The headers have to fit into the part of HAProxy's buffer that no response fills. */
const HEADERS_BYTES_MAX = 3_000
const HEADERS_MAX = 30
const RATE_REQUESTS_MAX = 1_000_000

/** The headers that frame a response, and the hop-by-hop headers (RFC 9110, 7.6.1). */
const RESERVED_HEADERS = [
  ...['content-length', 'content-encoding', 'content-range', 'transfer-encoding', 'trailer'],
  ...['connection', 'keep-alive', 'proxy-connection', 'proxy-authenticate', 'proxy-authorization', 'te', 'upgrade'],
]

/** A header of responses. Its name is in lower case, and an empty value removes it. */
export interface Header {
  readonly name: string
  readonly value: string
}

export const HSTS = 'strict-transport-security'
/** The headers that HAProxy's own rules set. They need no Lua, and are also in the gateway's own responses. */
export const NATIVE_HEADERS: readonly string[] = [HSTS, 'x-robots-tag']

export const isNativeHeader = ({ name, value }: Header): boolean => NATIVE_HEADERS.includes(name) && value !== ''

/** How many requests a client may send in a period. */
export interface Rate {
  readonly requests: number
  readonly periodSeconds: number
}

/** Returns "all", "none", or "" for the default. @throws invalid `badLabel` */
export function parseCompression(text = ''): string {
  const value = text.trim().toLowerCase()
  if (value === '' || value === 'auto') return ''
  if (value === 'all' || value === 'none') return value
  throw badLabel(
    COMPRESS_LABEL,
    `${quoted(text)} is not one of auto (HTML, CSS, JavaScript and SVG), all (also JSON, XML and plain text), none`,
  )
}

/** Parses lines of the form NAME: VALUE. @throws invalid `badLabel` */
export function parseHeaders(text = ''): Header[] {
  const lines = text.split('\n').flatMap((line) => line.trim() || [])
  const bytes = Buffer.byteLength(lines.join(''))
  if (lines.length > HEADERS_MAX || bytes > HEADERS_BYTES_MAX)
    throw badLabel(
      HEADERS_LABEL,
      `it has ${lines.length} headers with ${bytes} bytes: give at most ${HEADERS_MAX} with ${HEADERS_BYTES_MAX} bytes, and set others in the application`,
    )
  const headers = lines.map(parseHeader)
  const repeated = headers.find(({ name }, i) => headers.findIndex((other) => other.name === name) < i)
  if (repeated) throw badLabel(HEADERS_LABEL, `${repeated.name} is listed twice: join its values with a comma`)
  return headers
}

function parseHeader(line: string): Header {
  const [, givenName, value = ''] = /^([A-Za-z0-9][\w-]{0,99}):[ \t]*(.*)$/s.exec(line) ?? []
  if (!givenName)
    throw badLabel(
      HEADERS_LABEL,
      `${quoted(line)} is not NAME: VALUE: give one header in each line, such as X-Frame-Options: DENY`,
    )
  const name = givenName.toLowerCase()
  if (RESERVED_HEADERS.includes(name))
    throw badLabel(HEADERS_LABEL, `${givenName} describes how a response is transferred, and cannot be set: remove it`)
  if (/[^\t -~]/.test(value))
    throw badLabel(HEADERS_LABEL, `the value of ${givenName} is not printable ASCII: percent-encode ${quoted(value)}`)
  if (name === HSTS && value !== '' && !/(^|;)\s*max-age\s*=\s*(\d+|"\d+")\s*(;|$)/i.test(value))
    throw badLabel(HEADERS_LABEL, `browsers ignore ${quoted(line)}: give its time in seconds, as in max-age=31536000`)
  return { name, value }
}

/** Parses COUNT/s or COUNT/m; null for no limit. @throws invalid `badLabel` */
export function parseRateLimit(text = ''): Rate | null {
  const value = text.trim().toLowerCase()
  if (value === '' || value === 'none') return null
  const [, count, unit] = /^(\d+)\/(s|m)$/.exec(value) ?? []
  const requests = Number(count)
  if (requests >= 1 && requests <= RATE_REQUESTS_MAX) return { requests, periodSeconds: unit === 's' ? 1 : 60 }
  throw badLabel(
    RATE_LIMIT_LABEL,
    `${quoted(text)} is not a rate: give 1 to ${RATE_REQUESTS_MAX} requests for a second or a minute, such as 20/s or 600/m, or none`,
  )
}

/** Returns a rate as it is written in the label. */
export const rateText = ({ requests, periodSeconds }: Rate): string => `${requests}/${periodSeconds === 1 ? 's' : 'm'}`
