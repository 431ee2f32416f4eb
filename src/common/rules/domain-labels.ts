import { labelGroup } from './label-table.js'

/** The service label with the routes of the gateway: NAME[/PATH][:PORT], separated by commas. */
export const DOMAIN_LABEL = 'shoal.domain'
/** Where the certificates come from: acme, internal, none or secret:NAME. */
export const TLS_LABEL = `${DOMAIN_LABEL}.tls`
/** Names that redirect to the service's first domain, and routes that redirect to a URL: NAME[/PATH]=URL. */
export const REDIRECT_LABEL = `${DOMAIN_LABEL}.redirect`
/** How the gateway talks to tasks: http, h2c or h2c-only. */
export const PROTOCOL_LABEL = `${DOMAIN_LABEL}.protocol`
/** The addresses and subnets of the clients that may use the service's routes. */
export const ALLOW_LABEL = `${DOMAIN_LABEL}.allow`
/** The htpasswd file of the users that may use them: secret:NAME. */
export const AUTH_LABEL = `${DOMAIN_LABEL}.auth`
/** The page for status 503: config:NAME. */
export const ERROR_PAGE_LABEL = `${DOMAIN_LABEL}.error-page`
/** The path that gateways request to check the service. */
export const CHECK_LABEL = `${DOMAIN_LABEL}.check`
/** Which responses are compressed: auto, all or none. */
export const COMPRESS_LABEL = `${DOMAIN_LABEL}.compress`
/** The headers that responses get, one NAME: VALUE in each line. */
export const HEADERS_LABEL = `${DOMAIN_LABEL}.headers`
/** How many requests a client may send: COUNT/s or COUNT/m. */
export const RATE_LIMIT_LABEL = `${DOMAIN_LABEL}.rate-limit`

/** All labels of the gateway. */
export const DOMAIN_LABELS: readonly string[] = labelGroup(DOMAIN_LABEL)

/** Whether the labels ask for a wildcard, h2c, access rules or an error page: the feature `gateway-route-options`. */
export const hasRouteOptions = (labels: Readonly<Record<string, string>>): boolean =>
  /^\s*h2c/i.test(labels[PROTOCOL_LABEL] ?? '') ||
  [ALLOW_LABEL, AUTH_LABEL, ERROR_PAGE_LABEL].some((key) => labels[key]) ||
  [DOMAIN_LABEL, REDIRECT_LABEL].some((key) => labelEntries(labels[key] ?? '').some((entry) => entry.startsWith('*')))

/** The secret or config that a label names; null for other labels and values. */
export function labelReference(key: string, value: string): { kind: 'secret' | 'config'; name: string } | null {
  const kind = key === ERROR_PAGE_LABEL ? 'config' : key === AUTH_LABEL || key === TLS_LABEL ? 'secret' : null
  const [, prefix, name] = /^(\w+):([\w.-]{1,64})$/.exec(value.trim()) ?? []
  return kind && name && prefix === kind ? { kind, name } : null
}

/** The service label with the id of the version that its password file or error page has. Without it, the current one. */
export const versionLabel = (kind: 'secret' | 'config', name: string): string => `com.docker.stack.${kind}.${name}`

/** The entries of a list. Commas or white space separate them, so that YAML's block scalars work too. */
export const labelEntries = (value: string): string[] => value.split(/[\s,]+/).filter(Boolean)
