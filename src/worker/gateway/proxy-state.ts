// What the proxy serves, as plain data, and how that follows from the managers' state. Pure.
import { hash, X509Certificate } from 'node:crypto'
import {
  type DomainRoute,
  type GatewayAssignment,
  type GatewayFile,
  type HtpasswdUser,
  type NetworkEndpoint,
  PasswordScheme,
  type RateLimit,
  type ResponseHeader,
  type RouteClosure,
  type RouteHold,
  type RouteOptions,
  type ServedDomain,
} from '#proto'
import { isWildcard, RESTRICTED_SERVICE_ID } from '../../common/rules/gateway.js'
import { isPortOpen } from '../../common/rules/listening.js'
import { ticketsText } from './haproxy-barrier.js'
import { SPARE_BACKENDS } from './options.js'

/** What the managers want served. */
export interface DesiredState {
  readonly assignment: GatewayAssignment
  readonly domains: readonly ServedDomain[]
  /** The endpoints of the gateway network. */
  readonly endpoints: readonly NetworkEndpoint[]
  /** The password files and error pages that the routes refer to. */
  readonly files?: readonly GatewayFile[]
}

/** A server slot of a backend. Slots are never deleted, but reused once their task has ended. */
export interface Server {
  /** "" if the slot is free. */
  readonly taskId: string
  readonly address: string
  readonly isReady: boolean
  /** Set while the task does not answer "/" yet. It gets requests, but does not end a hold. */
  readonly isStarting?: true
  /** Absent if it is the route's. */
  readonly port?: number
}

/** The optional fields of the state are absent if they do not apply, and in the state of an older daemon. */
export interface Route {
  readonly domain: string
  readonly path: string
  /** RESTRICTED_SERVICE_ID, which has no tasks, if the route's access rules cannot be applied. */
  readonly serviceId: string
  readonly port: number
  readonly taskPorts?: Readonly<Record<string, number>>
  readonly isH2c?: boolean
  /** With `isH2c`: WebSockets use HTTP/2 too. */
  readonly isH2cOnly?: boolean
  /** The clients' CIDRs. */
  readonly allow?: readonly string[]
  /** Ids in `files`. */
  readonly usersId?: string
  readonly errorPageId?: string
  readonly checkPath?: string
  /** How long each of its requests may be held, in ms. */
  readonly holdLimitMs?: number
  /** Set while an operation may restart its project, which lengthens the period of a hold. */
  readonly isRestartPlanned?: boolean
  /** The id of the leader's hold. */
  readonly holdId?: string
  /** Set while the route is closed. It then has no ready server. */
  readonly closureId?: string
  /** The volumes for whose standbys its responses to writes wait, as of `ticketsText`. */
  readonly tickets?: string
  /** The stack that its lines in the access log belong to. */
  readonly stack?: string
  readonly headers?: readonly ResponseHeader[]
  readonly rateLimit?: RateLimit
  /** "all" or "none"; absent for the default types. */
  readonly compression?: string
  /** Set in maintenance mode: the CIDRs of the clients that still reach its tasks. */
  readonly maintenanceAllow?: readonly string[]
}

/** A route that the gateway answers with a redirect. */
export interface Redirect extends Pick<Route, 'domain' | 'path' | 'serviceId' | 'stack' | 'headers'> {
  /** "" if its host's `redirectTo` applies. */
  readonly url: string
}

/** The backend of one route. */
export interface Backend extends Route {
  readonly index: number
  readonly servers: readonly Server[]
  /** Until when its hold accepts new requests, in ms since 1970. */
  readonly heldUntilMs?: number
}

export interface Host {
  readonly name: string
  /** `acme`: HTTPS, and the gateway answers the name's challenges. */
  readonly mode: 'acme' | 'https' | 'http'
  readonly redirectTo: string
  /** The digest of its certificate; "" if it has none. */
  readonly certificate: string
  /** Of a wildcard: the names that its certificate must not be presented for. */
  readonly excluded?: readonly string[]
}

export interface ProxyState {
  /** These are in the configuration file, so a change is a reload. */
  readonly settings: Pick<GatewayAssignment, 'accountThumbprint' | 'trustedProxies' | 'accessLog' | 'healthId'> & {
    readonly isDraining?: true
  }
  readonly backendCount: number
  /** A process uses each backend for one route only, so that its connections and counters are that route's. */
  readonly nextBackend: number
  readonly backends: readonly Backend[]
  readonly redirects?: readonly Redirect[]
  readonly hosts: readonly Host[]
  readonly files?: readonly GatewayFile[]
}

/** A line of HAProxy's certificate list has room for this many names of any length. */
const EXCLUDED_NAMES_MAX = 250

const digests = new WeakMap<ServedDomain, string>()

/** Identifies the domain's certificate; "" if it has none. */
export function certificateDigest(domain: ServedDomain): string {
  const digest = digests.get(domain) ?? (domain.pem && hash('sha256', domain.pem).slice(0, 32))
  digests.set(domain, digest)
  return digest
}

/** The state for a new process. */
export function initialState(desired: DesiredState): ProxyState {
  const routes = desired.domains.reduce((sum, d) => sum + d.routes.length, 0)
  return advance({ backendCount: routes + Math.max(routes, SPARE_BACKENDS), nextBackend: 0, backends: [] }, desired)
}

/** The next state of a running process; null if that takes a reload. */
export function nextState(current: ProxyState, desired: DesiredState): ProxyState | null {
  const next = advance(current, desired)
  const fits = next.nextBackend <= next.backendCount
  return fits && JSON.stringify(next.settings) === JSON.stringify(current.settings) ? next : null
}

/** The users whose hashes are in the configuration file, since only there can HAProxy verify them. */
export const cryptUsers = ({ files = [] }: ProxyState): HtpasswdUser[] =>
  files.flatMap((file) => file.users).filter((user) => user.scheme === PasswordScheme.PASSWORD_CRYPT)

/** Whether a process that was changed from one state to the next still lacks something, which a reload adds. */
export function needsReload(from: ProxyState, to: ProxyState): boolean {
  const hashes = new Set(cryptUsers(from).map((user) => user.hash))
  const excluded = (state: ProxyState): string =>
    JSON.stringify(state.hosts.filter((h) => h.excluded).map((h) => [h.name, h.excluded]))
  const sectionOf = (b?: Backend): string => `${b?.errorPageId} ${b?.compression}`
  const old = new Map(from.backends.map((b) => [b.index, b]))
  return (
    cryptUsers(to).some((user) => !hashes.has(user.hash)) ||
    to.backends.some((b) => sectionOf(b) !== sectionOf(old.get(b.index))) ||
    excluded(from) !== excluded(to)
  )
}

/** The backends of a state that let requests pass by other rules than those that are desired. */
export function backendsWithOldRules(state: ProxyState, desired: DesiredState): Backend[] {
  const rules = (r: Route): string => JSON.stringify([r.serviceId, r.allow, r.usersId])
  const restricted = routesOf(desired).filter((r) => r.allow || r.usersId || r.serviceId === RESTRICTED_SERVICE_ID)
  const wanted = new Map(restricted.map((r) => [r.domain + r.path, rules(r)]))
  return state.backends.filter((b) => (wanted.get(b.domain + b.path) ?? rules(b)) !== rules(b))
}

const routeKey = (r: Route): string =>
  `${r.domain}${r.path} ${r.serviceId}:${r.port} ${r.isH2cOnly ? 'h2c-only' : r.isH2c ? 'h2c' : 'http'}`

function routesOf({ assignment, domains, files = [] }: DesiredState): Route[] {
  const fileIds = new Set(files.map((file) => file.id))
  const withTickets = (route: Route): Route => {
    const tickets = ticketsText(assignment.barriers, route.serviceId)
    return tickets ? { ...route, tickets } : route
  }
  return domains.flatMap(({ name, routes }) => routes.map((route) => withTickets(toRoute(name, route, fileIds))))
}

function toRoute(domain: string, given: DomainRoute, fileIds: ReadonlySet<string>): Route {
  const { path, serviceId, port, taskPorts, h2c, h2cOnly, access, errorPageId, checkPath, holdLimitMs, hold } = given
  const route: Route = {
    domain,
    path,
    serviceId,
    port,
    ...(Object.keys(taskPorts).length > 0 ? { taskPorts } : {}),
    ...(checkPath ? { checkPath } : {}),
    ...(holdLimitMs > 0 ? { holdLimitMs, ...(hold && { holdId: hold.id }) } : {}),
    ...(given.isRestartPlanned ? { isRestartPlanned: true } : {}),
    ...(given.closure && closedRoute(given.closure, hold)),
    ...(h2c ? { isH2c: true } : {}),
    ...(h2cOnly ? { isH2cOnly: true } : {}),
    ...(fileIds.has(errorPageId) ? { errorPageId } : {}),
    ...(given.options && routeOptions(given.options)),
  }
  if (!access) return route
  const { allow, usersId, error } = access
  if (error !== '' || (usersId !== '' && !fileIds.has(usersId))) return { ...route, serviceId: RESTRICTED_SERVICE_ID }
  return {
    ...route,
    serviceId: access.serviceId,
    ...(allow.length > 0 ? { allow } : {}),
    ...(usersId !== '' ? { usersId } : {}),
  }
}

const routeOptions = ({ stack, headers, rateLimit, compression, maintenance }: RouteOptions): Partial<Route> => ({
  ...(stack && { stack }),
  ...(headers.length > 0 && { headers }),
  ...(rateLimit && { rateLimit }),
  ...(compression && { compression }),
  ...(maintenance && { maintenanceAllow: maintenance.allow }),
})

const redirectsOf = ({ name, redirects }: ServedDomain): Redirect[] =>
  redirects.map(({ options, ...redirect }) => ({ ...redirect, ...(options && routeOptions(options)), domain: name }))

/** A closure is also a hold, so that the gateway reports when the running requests have finished. */
const closedRoute = ({ id, holdLimitMs }: RouteClosure, hold: RouteHold | null): Partial<Route> => ({
  closureId: id,
  ...(holdLimitMs > 0 && { holdLimitMs, isRestartPlanned: true, holdId: hold?.id ?? id }),
})

/** The ids of the closures that a state has. */
export const closureIdsOf = ({ backends }: ProxyState): string[] => [
  ...new Set(backends.flatMap((b) => b.closureId ?? [])),
]

const keyTypes = new WeakMap<ServedDomain, string>()

function keyTypeOf(domain: ServedDomain): string {
  let type = keyTypes.get(domain)
  try {
    type ??= new X509Certificate(domain.pem).publicKey.asymmetricKeyType ?? ''
  } catch {
    // No certificate, or one that HAProxy will refuse.
    type = ''
  }
  keyTypes.set(domain, type)
  return type
}

function toHost(domain: ServedDomain, all: readonly ServedDomain[]): Host {
  const { name, acme, https, redirectTo } = domain
  const host: Host = {
    name,
    mode: acme ? 'acme' : https ? 'https' : 'http',
    redirectTo,
    certificate: certificateDigest(domain),
  }
  if (!isWildcard(name) || keyTypeOf(domain) !== 'ec') return host
  // HAProxy prefers a wildcard's ECDSA certificate to an exact name's RSA certificate.
  const matched = all.filter((d) => d !== domain && d.name.replace(/^[^.]+/, '*') === name)
  const excluded = matched.filter((d) => keyTypeOf(d) === 'rsa').map((d) => d.name)
  return excluded.length > 0 ? { ...host, excluded: excluded.sort().slice(0, EXCLUDED_NAMES_MAX) } : host
}

function advance(current: Omit<ProxyState, 'settings' | 'hosts'>, desired: DesiredState): ProxyState {
  const { accountThumbprint, trustedProxies, accessLog, healthId, isDraining } = desired.assignment
  const byService = new Map<string, NetworkEndpoint[]>()
  for (const e of desired.endpoints) byService.get(e.serviceId)?.push(e) ?? byService.set(e.serviceId, [e])
  const known = new Map(current.backends.map((b) => [routeKey(b), b]))
  let { nextBackend } = current
  const backends = routesOf(desired).map((route): Backend => {
    const old = known.get(routeKey(route))
    const endpoints = (byService.get(route.serviceId) ?? []).map((e) =>
      !route.closureId && isPortOpen(e.listening, route.taskPorts?.[e.id] ?? route.port) ? e : { ...e, ready: false },
    )
    const servers = assignServers(old?.servers ?? [], endpoints)
    const startingIds = new Set(endpoints.flatMap((e) => (e.isStarting ? e.id : [])))
    const marked = servers.map((s): Server => (startingIds.has(s.taskId) ? { ...s, isStarting: true } : s))
    return { ...route, index: old?.index ?? nextBackend++, servers: marked.map((s) => withPort(s, route)) }
  })
  return {
    settings: { accountThumbprint, trustedProxies, accessLog, healthId, ...(isDraining && { isDraining }) },
    backendCount: current.backendCount,
    nextBackend,
    backends,
    redirects: desired.domains.flatMap(redirectsOf),
    hosts: desired.domains.map((domain) => toHost(domain, desired.domains)),
    files: desired.files ?? [],
  }
}

function withPort(server: Server, { taskPorts }: Route): Server {
  const port = taskPorts?.[server.taskId]
  return port === undefined ? server : { ...server, port }
}

/** A task that is not ready any more keeps its slot, so that its connections are never taken for another task's. */
function assignServers(slots: readonly Server[], endpoints: readonly NetworkEndpoint[]): Server[] {
  const unassigned = new Map(endpoints.map((e) => [e.id, e]))
  const servers = slots.map((slot): Server => {
    const endpoint = unassigned.get(slot.taskId)
    unassigned.delete(slot.taskId)
    return { taskId: endpoint?.id ?? '', address: slot.address, isReady: endpoint?.ready ?? false }
  })
  for (const { id, address, ready } of unassigned.values()) {
    if (!ready) continue
    const free = servers.findIndex((s) => s.taskId === '')
    servers[free < 0 ? servers.length : free] = { taskId: id, address, isReady: true }
  }
  return servers
}
