// The syntax of a route in the label shoal.domain.
import { domainToASCII } from 'node:url'
import { invalid, type ShoalError } from '../errors.js'
import { printable } from '../printable.js'
import { CHECK_LABEL, DOMAIN_LABEL } from './domain-labels.js'

const DNS_LABEL = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/
const PATH_SEGMENT = /^(?!\.\.?$)[A-Za-z0-9._~-]+$/
export const PATH_LENGTH_MAX = 255
const DEFAULT_PORT = 80

/** A user's text as part of a message. */
export const quoted = (text: string): string => `"${printable(text, 100)}"`

export const badLabel = (label: string, why: string): ShoalError =>
  invalid('badLabel', `label ${printable(label, 100)}: ${why}`, { label })

/** Parses NAME[/PATH][:PORT]. @throws invalid `badLabel` */
export function parseRoute(text: string): { readonly name: string; readonly path: string; readonly port: number } {
  const parts = /^([^/:]*)(\/[^:]*)?(?::([^/:]*))?$/.exec(text)
  if (!parts)
    throw badLabel(
      DOMAIN_LABEL,
      `${quoted(text)} is not NAME[/PATH][:PORT]: leave out the scheme and put the port last, as in example.com/api:8080`,
    )
  const [, name = '', givenPath = '', port = String(DEFAULT_PORT)] = parts
  const path = parsePath(DOMAIN_LABEL, givenPath)
  if (!/^\d{1,5}$/.test(port) || Number(port) < 1 || Number(port) > 65_535)
    throw badLabel(DOMAIN_LABEL, `${quoted(port)} in ${quoted(text)} is not a port: use 1 to 65535`)
  return { name: parseName(DOMAIN_LABEL, name), path, port: Number(port) }
}

/** Returns a path prefix without its final slash. @throws invalid `badLabel` */
export function parsePath(label: string, text: string): string {
  const path = text.replace(/\/$/, '')
  const segments = path.split('/').slice(1)
  if (path.length > PATH_LENGTH_MAX || !segments.every((s) => PATH_SEGMENT.test(s)))
    throw badLabel(
      label,
      `${quoted(text)} is not a path prefix: use up to ${PATH_LENGTH_MAX} letters, digits and . _ ~ - between slashes`,
    )
  if (segments[0] === '.shoal') throw badLabel(label, 'paths below /.shoal are reserved for the gateway')
  return path
}

/** The port of a route that the managers have accepted. */
export const routePort = (text: string): number => Number(/:(\d+)$/.exec(text)?.[1] ?? DEFAULT_PORT)

/** A name in the form that is stored: lower case, without the final dot. */
export const normalName = (text: string): string => text.replace(/[A-Z]/g, (c) => c.toLowerCase()).replace(/\.$/, '')

/** Whether a normalized name is a DNS name, and not an IP address. */
export const isDomainName = (name: string): boolean =>
  name.length <= 253 && name.split('.').every((label) => DNS_LABEL.test(label)) && !/(^|\.)\d+$/.test(name)

/** Normalizes a domain name or a wildcard. @throws invalid `badLabel` */
export function parseName(label: string, text: string): string {
  const name = normalName(text)
  if (isDomainName(name.replace(/^\*\./, 'x.'))) return name
  const ascii = /\P{ASCII}/u.test(name) ? domainToASCII(name) : ''
  const remedy = isDomainName(ascii.replace(/^\*\./, 'x.'))
    ? `use its ASCII form ${ascii}`
    : name.includes('*')
      ? 'a wildcard is the whole first label, as in *.example.com'
      : 'use letters, digits, hyphens and dots, as in shop.example.com'
  throw badLabel(label, `${quoted(text)} is not a domain name: ${remedy}`)
}

/** Whether the text is an absolute path with an optional query, in the characters that RFC 3986 allows. */
export const isRequestPath = (text: string): boolean => /^\/(?:[\w.~!$&'()*+,;=:@/?-]|%[0-9A-Fa-f]{2})*$/.test(text)

/** Returns the routes that a value of `shoal.domain.check` belongs to. @throws invalid `badLabel` if there is none */
export function routesOfCheck<R extends { readonly path: string }>(routes: readonly R[], checkPath: string): R[] {
  if (checkPath.length > PATH_LENGTH_MAX || !isRequestPath(checkPath))
    throw badLabel(
      CHECK_LABEL,
      `${quoted(checkPath)} is not a path: give one such as /health, with up to ${PATH_LENGTH_MAX} characters, percent-encoded as in a URL`,
    )
  const matching = routes.filter(({ path }) => `${checkPath.split('?')[0]}/`.startsWith(`${path}/`))
  if (matching.length === 0)
    throw badLabel(
      CHECK_LABEL,
      `${quoted(checkPath)} is not routed to this service: give a path below ${routes[0]!.path}`,
    )
  return matching
}
