// HAProxy's lookup tables. Unlike its configuration, they can be changed while it runs. Pure.
import { createHash } from 'node:crypto'
import { type HtpasswdUser, PasswordScheme } from '#proto'
import { parseCidr } from '../../common/ip.js'
import { contentId, HEADERS_MAP, headerEntries, TARGETS_MAP, targetEntry } from './haproxy-option-maps.js'
import { FAILED_LOGINS_MS } from './options.js'
import type { Backend, ProxyState, Redirect, Route } from './proxy-state.js'

export const ROUTES_MAP = 'routes.map'
/** The map from a normalized path to the key of its route if that has access rules, and otherwise to `none`. */
export const GUARDED_MAP = 'guarded.map'
/** The map from a route's backend to the route that its requests get in maintenance mode. */
export const MAINTENANCE_MAP = 'maintenance.map'
/** A backend that never has servers. */
export const CLOSED_BACKEND = 'closed'
/** The tickets of a route whose responses never wait. */
export const NO_BARRIER = 'none'

/** The fields of a value in the routes' map, separated by colons. One lookup gives all, so that they change together. */
const ROUTE_FIELDS = [
  'backend',
  'service',
  'rules',
  'hold',
  'scope',
  'wait',
  'tickets',
  'protocol',
  'stack',
  'headers',
  'rate',
  'maintenance',
  'target',
] as const

/** The sample expression for a field of the request's route. */
export const routeField = (name: (typeof ROUTE_FIELDS)[number], route = 'var(txn.route)'): string =>
  `${route},field(${ROUTE_FIELDS.indexOf(name) + 1},:)`

export const backendName = (index: number): string => `b${index}`

/** Returns the name of a backend that has this error page, and never a server. */
export const pageBackendName = (errorPageId: string): string => `${CLOSED_BACKEND}-${errorPageId}`

/** The name of a hash in the configuration's user list. Users' own names never get into the configuration. */
export const hashId = (hash: string): string => createHash('sha256').update(hash).digest('hex').slice(0, 32)

/** The lookup tables by file name, in the order in which a new domain is added to them. */
export function mapsOf(state: ProxyState): ReadonlyMap<string, ReadonlyMap<string, string>> {
  const { hosts, backends, redirects = [], files = [] } = state
  // All routes of a service have the same rules.
  const services = [...new Map(backends.map((b) => [b.serviceId, b])).values()]
  const usersById = new Map(files.map((file) => [file.id, file.users]))
  const allowed = services.flatMap(({ serviceId, allow = [] }) =>
    allow.flatMap(addressPrefixes).map((prefix) => [`${serviceId}:${prefix}`, 'allow'] as const),
  )
  const users = services.flatMap(({ serviceId, usersId = '' }) =>
    (usersById.get(usersId) ?? []).map((user) => [`${serviceId}:${hex(user.name)}`, userValue(user)] as const),
  )
  const inMaintenance = backends.filter((b) => b.maintenanceAllow)
  const exempt = [...new Map(inMaintenance.map((b) => [contentId(b.maintenanceAllow), b.maintenanceAllow!]))].flatMap(
    ([id, allow]) => allow.flatMap(addressPrefixes).map((prefix) => [`${id}:${prefix}`, 'allow'] as const),
  )
  const redirectRoutes = redirects.map((redirect): Route => ({ ...redirect, port: 0 }))
  return new Map([
    ['allow.map', new Map<string, string>([...allowed, ...exempt])],
    ['users.map', new Map(users)],
    [
      HEADERS_MAP,
      new Map([...backends, ...redirects].flatMap(({ headers }) => (headers ? headerEntries(headers) : []))),
    ],
    [TARGETS_MAP, new Map(redirects.filter(({ url }) => url).map(targetEntry))],
    [MAINTENANCE_MAP, new Map(inMaintenance.map(maintenanceEntry))],
    [GUARDED_MAP, guardedPaths([...backends, ...redirectRoutes])],
    [
      ROUTES_MAP,
      new Map([...backends.map((b) => routeEntry(b, backendName(b.index))), ...redirects.map(redirectEntry)]),
    ],
    ['redirects.map', new Map(hosts.flatMap((h) => (h.redirectTo ? [[h.name, h.redirectTo] as const] : [])))],
    ['hosts.map', new Map<string, string>(hosts.map((h) => [h.name, h.mode]))],
  ])
}

/** Returns the entries of `GUARDED_MAP`. It has only the domains on which a route with a path has access rules. */
function guardedPaths(backends: readonly Route[]): Map<string, string> {
  const guarded = backends.filter(({ path, allow, usersId }) => path !== '' && (allow || usersId))
  const domains = new Set(guarded.map(({ domain }) => domain))
  const keyOf = ({ domain, path }: Route): string => `${domain}${path}/`
  return new Map([
    ...[...domains].map((domain) => [`${domain}/`, 'none'] as const),
    ...backends.filter(({ domain }) => domains.has(domain)).map((b) => [keyOf(b).toLowerCase(), 'none'] as const),
    ...guarded.map((b) => [keyOf(b).toLowerCase(), keyOf(b)] as const),
  ])
}

/** The key and value that make a route answer 503. */
export const closedRouteEntry = (backend: Backend): [string, string] => routeEntry(backend, CLOSED_BACKEND)

const redirectEntry = (redirect: Redirect): [string, string] =>
  routeEntry({ ...redirect, port: 0 }, CLOSED_BACKEND, redirect.url ? targetEntry(redirect)[0] : 'none')

/** Returns the entry of `MAINTENANCE_MAP`. Of the route's settings, only its stack and its error page apply. */
function maintenanceEntry({ index, domain, path, serviceId, stack, errorPageId }: Backend): [string, string] {
  const route = { domain, path, serviceId, port: 0, ...(stack && { stack }) }
  return [backendName(index), routeEntry(route, errorPageId ? pageBackendName(errorPageId) : CLOSED_BACKEND)[1]]
}

/** The key ends in a slash, so that the longest prefix matches whole path segments. */
function routeEntry(route: Route & Pick<Backend, 'heldUntilMs'>, backend: string, target = 'none'): [string, string] {
  const fields = {
    backend,
    service: route.serviceId,
    rules: [...(route.allow ? ['allow'] : []), ...(route.usersId ? ['auth'] : [])].join('+') || 'none',
    // When its hold expires, in ms since 1970; 0 while it is not held.
    hold: route.holdLimitMs && backend !== CLOSED_BACKEND ? (route.heldUntilMs ?? 0) : 'none',
    scope: route.path === '' ? 'root' : 'prefix',
    // How long each request may wait, in ms.
    wait: route.holdLimitMs ?? 0,
    tickets: route.tickets ?? NO_BARRIER,
    protocol: route.isH2c ? 'h2c' : 'http',
    stack: route.stack ?? '-',
    headers: route.headers ? contentId(route.headers) : 'none',
    rate: route.rateLimit ? `${route.rateLimit.requests}/${route.rateLimit.periodSeconds}` : 'none',
    // The key of the exempt addresses in the allow map.
    maintenance: route.maintenanceAllow ? contentId(route.maintenanceAllow) : 'none',
    target,
  }
  return [`${route.domain}${route.path}/`, ROUTE_FIELDS.map((name) => fields[name]).join(':')]
}

/** As HAProxy's converter of that name. */
const hex = (text: string): string => Buffer.from(text).toString('hex').toUpperCase()

/**
 * The prefixes that the subnet's addresses have in the form BYTES:HEX; 10.0.0.0/7 gives 4:0A and 4:0B. An address map
 * has no room for the service's id, and a list for each service would take a reload.
 */
export function addressPrefixes(cidr: string): string[] {
  const { bits, base, prefix } = parseCidr(cidr)!
  const digits = Math.ceil(prefix / 4)
  return Array.from({ length: 2 ** (digits * 4 - prefix) }, (_, i) => {
    const address = base + (BigInt(i) << BigInt(bits - digits * 4))
    const text = address.toString(16).padStart(bits / 4, '0')
    return `${bits / 8}:${text.slice(0, digits).toUpperCase()}`
  })
}

/** SCHEME:LIMIT:HASH. LIMIT: how many wrong passwords one client may send in 10 s. */
function userValue({ scheme, hash, costMs }: HtpasswdUser): string {
  const limit = Math.floor(FAILED_LOGINS_MS / Math.max(1, costMs))
  if (scheme === PasswordScheme.PASSWORD_APR1) return `apr1:${limit}:${hash}`
  if (scheme === PasswordScheme.PASSWORD_SHA1) return `sha1:${limit}:${hash.slice('{SHA}'.length)}`
  return `crypt:${limit}:${hashId(hash)}`
}
