import type { GatewaySpec, ServiceSpec } from '#proto'
import { ShoalError } from '../../common/index.js'
import {
  ALLOW_LABEL,
  AUTH_LABEL,
  CHECK_LABEL,
  COMPRESS_LABEL,
  DOMAIN_LABEL,
  DOMAIN_LABELS,
  ERROR_PAGE_LABEL,
  HEADERS_LABEL,
  labelEntries,
  labelReference,
  PROTOCOL_LABEL,
  RATE_LIMIT_LABEL,
  REDIRECT_LABEL,
  TLS_LABEL,
} from '../../common/rules/domain-labels.js'
import { parseUrlRedirect, type UrlRedirect } from '../../common/rules/domain-redirect.js'
import { badLabel, parseName, parseRoute, quoted, routesOfCheck } from '../../common/rules/domain-route.js'
import { isWildcard } from '../../common/rules/gateway.js'
import {
  type Header,
  parseCompression,
  parseHeaders,
  parseRateLimit,
  type Rate,
} from '../../common/rules/route-options.js'
import { formatCidr, parseCidr } from '../ipam/cidr.js'
import {
  ALLOW_ENTRIES_MAX,
  ALLOW_ENTRIES_PER_SERVICE_MAX,
  RESERVED_SUFFIXES,
  ROUTES_PER_SERVICE_MAX,
} from './options.js'

export { isDomainName, normalName, quoted } from '../../common/rules/domain-route.js'

/** What the labels of one service ask of the gateway. */
export interface DomainLabels {
  readonly routes: readonly {
    readonly name: string
    readonly path: string
    readonly port: number
    readonly checkPath?: string
  }[]
  /** The names that redirect to the first route's. */
  readonly redirects: readonly string[]
  readonly urlRedirects: readonly UrlRedirect[]
  /**
   * The source of the certificate: "acme", "internal", "none" or "secret:NAME". It is "" if that depends on the name.
   */
  readonly tls: string
  readonly isH2c: boolean
  /** Whether WebSockets use HTTP/2 too, if `isH2c` is set. */
  readonly isH2cOnly: boolean
  /** The subnets of the allowed clients. The list is empty if any client may use the routes. */
  readonly allow: readonly string[]
  /** The names of the secret with the users, and of the config with the error page; "" for none. */
  readonly authSecret: string
  readonly errorPageConfig: string
  /** "all", "none", or "" for the default types. */
  readonly compression: string
  readonly headers: readonly Header[]
  readonly rateLimit: Rate | null
}

/** Returns all names that the labels have, with those of redirects. */
export const namesOf = ({ routes, redirects, urlRedirects }: DomainLabels): string[] => [
  ...new Set([...routes.map(({ name }) => name), ...redirects, ...urlRedirects.map(({ name }) => name)]),
]

const OPTION_LABELS = [
  TLS_LABEL,
  PROTOCOL_LABEL,
  ALLOW_LABEL,
  AUTH_LABEL,
  ERROR_PAGE_LABEL,
  CHECK_LABEL,
  COMPRESS_LABEL,
  HEADERS_LABEL,
  RATE_LIMIT_LABEL,
]

/**
 * Parses the gateway's labels; null if the service has none. As with `shoal.schedule`, container labels count too.
 * Except for headers and URLs, everything that is returned may be written into the proxy's configuration. @throws invalid `badLabel`
 */
export function parseDomainLabels(spec: ServiceSpec): DomainLabels | null {
  const labels = { ...spec.task?.container?.labels, ...spec.annotations?.labels }
  const unknown = Object.keys(labels).find((key) => key.startsWith(`${DOMAIN_LABEL}.`) && !DOMAIN_LABELS.includes(key))
  if (unknown) throw badLabel(unknown, `it is not known: use ${DOMAIN_LABELS.join(', ')}`)
  const value = labels[DOMAIN_LABEL]?.trim() ?? ''
  const entries = labelEntries(value)
  const redirects = labelEntries(labels[REDIRECT_LABEL] ?? '')
  const tls = parseTls(labels[TLS_LABEL]?.trim() ?? '')
  if (entries.length === 0) {
    if (value === '' && redirects.length === 0 && OPTION_LABELS.every((key) => !labels[key]?.trim())) return null
    throw badLabel(DOMAIN_LABEL, 'it is missing or empty: give NAME[/PATH][:PORT], such as shop.example.com:3000')
  }
  if (entries.length + redirects.length > ROUTES_PER_SERVICE_MAX)
    throw badLabel(DOMAIN_LABEL, `a service can have at most ${ROUTES_PER_SERVICE_MAX} domains and redirects`)
  const protocol = parseProtocol(labels[PROTOCOL_LABEL]?.trim() ?? '')
  const parsed: DomainLabels = {
    routes: withCheck(entries.map(parseRoute), labels[CHECK_LABEL]?.trim() ?? ''),
    redirects: redirects.filter((entry) => !hasUrl(entry)).map((entry) => parseName(REDIRECT_LABEL, entry)),
    urlRedirects: redirects.filter(hasUrl).map(parseUrlRedirect),
    tls,
    isH2c: protocol === 'h2c' || protocol === 'h2c-only',
    isH2cOnly: protocol === 'h2c-only',
    allow: parseAllow(labels[ALLOW_LABEL], entries.length),
    authSecret: parseReference(AUTH_LABEL, labels[AUTH_LABEL], 'secret:NAME'),
    errorPageConfig: parseReference(ERROR_PAGE_LABEL, labels[ERROR_PAGE_LABEL] || undefined, 'config:NAME'),
    compression: parseCompression(labels[COMPRESS_LABEL]),
    headers: parseHeaders(labels[HEADERS_LABEL]),
    rateLimit: parseRateLimit(labels[RATE_LIMIT_LABEL]),
  }
  checkDuplicates(parsed)
  const first = parsed.routes[0]!.name
  if (parsed.redirects.length > 0 && isWildcard(first))
    throw badLabel(REDIRECT_LABEL, `cannot redirect to ${first}: put an exact name first in ${DOMAIN_LABEL}`)
  return parsed
}

/** An entry with a path but no URL gets the message about that form. */
const hasUrl = (entry: string): boolean => /[=/]/.test(entry)

const cache = new WeakMap<ServiceSpec, DomainLabels | ShoalError | null>()

/** Parses the labels of a stored spec, which an older version may have accepted unchecked. The error is returned. */
export function storedDomainLabels(spec: ServiceSpec): DomainLabels | ShoalError | null {
  let result = cache.get(spec)
  if (result !== undefined) return result
  try {
    result = parseDomainLabels(spec)
  } catch (caught) {
    result = ShoalError.from(caught)
  }
  cache.set(spec, result)
  return result
}

function parseTls(text: string): string {
  if (['', 'acme', 'internal', 'none'].includes(text.toLowerCase())) return text.toLowerCase()
  if (labelReference(TLS_LABEL, text)) return text
  throw badLabel(TLS_LABEL, `${quoted(text)} is not one of acme, internal, none, secret:NAME`)
}

function parseProtocol(text: string): string {
  if (['', 'http', 'h2c', 'h2c-only'].includes(text.toLowerCase())) return text.toLowerCase()
  throw badLabel(PROTOCOL_LABEL, `${quoted(text)} is not one of http, h2c (for gRPC), h2c-only`)
}

/**
 * Parses the list of allowed client addresses. An empty list is refused: it is usually a variable that was not set, and
 * must not open the site.
 */
function parseAllow(value: string | undefined, routeCount: number): string[] {
  if (value === undefined) return []
  const entries = labelEntries(value)
  if (entries.length === 0)
    throw badLabel(ALLOW_LABEL, 'it is empty: give addresses or subnets, such as 192.0.2.0/24, or remove the label')
  const max = Math.min(ALLOW_ENTRIES_MAX, Math.floor(ALLOW_ENTRIES_PER_SERVICE_MAX / routeCount))
  if (entries.length > max)
    throw badLabel(
      ALLOW_LABEL,
      `it has ${entries.length} entries, and this service can have ${max}: use larger subnets`,
    )
  const cidrs = entries.map((entry) => {
    const cidr = parseCidr(entry)
    if (!cidr) throw badLabel(ALLOW_LABEL, `${quoted(entry)} is not an IP address or a subnet, such as 192.0.2.0/24`)
    return formatCidr(cidr)
  })
  return [...new Set(cidrs)]
}

/**
 * Parses a label that names a secret or config. The value is not quoted in the message, since it may be a user's hash,
 * as in Traefik's labels.
 */
function parseReference(label: string, value: string | undefined, form: string): string {
  if (value === undefined) return ''
  const reference = labelReference(label, value)
  if (!reference) throw badLabel(label, `its value is not ${form}: store the file under a name, and give that`)
  return reference.name
}

/** Checks the routes that have the path. Another port is another server, and a wildcard may not know a made-up name. */
function withCheck(routes: DomainLabels['routes'], checkPath: string): DomainLabels['routes'] {
  if (checkPath === '') return routes
  const matching = routesOfCheck(routes, checkPath)
  const exact = matching.filter(({ name }) => !isWildcard(name))
  const checked = exact.length > 0 ? exact : matching
  return routes.map((route) =>
    checked.includes(route) && route.port === checked[0]!.port ? { ...route, checkPath } : route,
  )
}

function checkDuplicates({ routes, redirects, urlRedirects }: DomainLabels): void {
  const seen = new Set<string>()
  for (const { name, path } of routes) {
    if (seen.has(name + path)) throw badLabel(DOMAIN_LABEL, `${name}${path} is listed twice`)
    seen.add(name + path)
  }
  for (const { name, path } of urlRedirects) {
    if (seen.has(name + path))
      throw badLabel(REDIRECT_LABEL, `${name}${path} is listed twice, or is also in ${DOMAIN_LABEL}`)
    seen.add(name + path)
  }
  const names = new Set([...routes, ...urlRedirects].map((r) => r.name))
  for (const name of redirects) {
    if (names.has(name)) throw badLabel(REDIRECT_LABEL, `${name} is listed twice, or is also in ${DOMAIN_LABEL}`)
    names.add(name)
  }
}

/** The suffixes that the internal CA issues for. */
export const internalSuffixes = (spec: GatewaySpec | null | undefined): readonly string[] => [
  ...new Set([...RESERVED_SUFFIXES, ...(spec?.internalSuffixes ?? [])]),
]

/** Whether the name is one of the suffixes, or below one. */
export const hasSuffix = (name: string, suffixes: readonly string[]): boolean =>
  suffixes.some((suffix) => name === suffix || name.endsWith(`.${suffix}`))

/** The secret's name in a TLS mode; null for the other modes. */
export const secretOf = (tls: string): string | null => (tls.startsWith('secret:') ? tls.slice('secret:'.length) : null)
