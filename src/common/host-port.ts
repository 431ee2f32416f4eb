// Parses and formats HOST:PORT; pure.
import { invalid } from './errors.js'
import { canonicalIp, isV6, parseIp } from './ip.js'

/** The host is an IP address without brackets, or the name of a host or an interface. */
export interface HostPort {
  readonly host: string
  readonly port: number
}

/**
 * Reads "host", "host:port", ":port", "v6", "[v6]" or "[v6]:port"; null for anything else. IP addresses get their
 * canonical form. An IPv6 address without brackets has no port: "fd00::1:2377" is an address.
 */
export function parseHostPort(text: string): { readonly host: string; readonly port: number | null } | null {
  const m = /^(?:\[([^\]]*)\]|([^:]*))(?::(\d+))?$/.exec(text)
  if (m) return { host: canonicalIp(m[1] ?? m[2]!), port: m[3] === undefined ? null : Number(m[3]) }
  return parseIp(text.replace(/%[^:%]+$/, '')) ? { host: canonicalIp(text), port: null } : null
}

/** The same for a user's input. `what` names the setting in errors. @throws invalid `badAddress` */
export function splitHostPort(value: string, defaultPort: number, what: string): HostPort {
  const parsed = parseHostPort(value)
  if (!parsed)
    throw invalid(
      'badAddress',
      `${what} "${value}": use ADDRESS[:PORT] or INTERFACE[:PORT]; an IPv6 address with a port needs brackets, as in [2001:db8::1]:${defaultPort}`,
    )
  const port = parsed.port ?? defaultPort
  if (port < 1 || port > 65535) throw invalid('badAddress', `${what} "${value}": the port must be between 1 and 65535`)
  return { host: parsed.host, port }
}

export const joinHostPort = ({ host, port }: HostPort): string => (isV6(host) ? `[${host}]:${port}` : `${host}:${port}`)

/** The address without brackets and port. A malformed one is returned as it is. */
export const hostOf = (address: string): string => parseHostPort(address)?.host ?? address

/** The address as HOST:PORT. A malformed one is returned as it is. */
export function withDefaultPort(address: string, defaultPort: number): string {
  const parsed = parseHostPort(address)
  return parsed ? joinHostPort({ host: parsed.host, port: parsed.port ?? defaultPort }) : address
}

/** Whether a socket that is bound to this host listens on all addresses. */
export const isUnspecified = (host: string): boolean => host === '' || host === '0.0.0.0' || host === '::'
