// What the proxy serves, as plain data, and how that follows from the managers' state. Pure.
import { createHash } from 'node:crypto'
import type { GatewayAssignment, NetworkEndpoint, ServedDomain } from '#proto'
import { SPARE_BACKENDS } from './options.js'

/** What the managers want served. */
export interface DesiredState {
  readonly assignment: GatewayAssignment
  readonly domains: readonly ServedDomain[]
  /** The endpoints of the gateway network. */
  readonly endpoints: readonly NetworkEndpoint[]
}

/** A server slot of a backend. Slots are never deleted, but reused once their task has ended. */
export interface Server {
  /** "" if the slot is free. */
  readonly taskId: string
  readonly address: string
  readonly isReady: boolean
}

/** The backend of one route. */
export interface Backend {
  readonly index: number
  readonly domain: string
  readonly path: string
  readonly serviceId: string
  readonly port: number
  readonly servers: readonly Server[]
}

export interface Host {
  readonly name: string
  /** `acme`: HTTPS, and the gateway answers the name's challenges. */
  readonly mode: 'acme' | 'https' | 'http'
  readonly redirectTo: string
  /** The digest of its certificate; "" if it has none. */
  readonly certificate: string
}

export interface ProxyState {
  /** These are in the configuration file, so a change is a reload. */
  readonly settings: Pick<GatewayAssignment, 'accountThumbprint' | 'trustedProxies' | 'accessLog' | 'healthId'>
  readonly backendCount: number
  /** A process uses each backend for one route only, so that its connections and counters are that route's. */
  readonly nextBackend: number
  readonly backends: readonly Backend[]
  readonly hosts: readonly Host[]
}

const digests = new WeakMap<ServedDomain, string>()

/** Identifies the domain's certificate; "" if it has none. */
export function certificateDigest(domain: ServedDomain): string {
  const digest =
    digests.get(domain) ?? (domain.pem && createHash('sha256').update(domain.pem).digest('hex').slice(0, 32))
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

const routeKey = (b: Omit<Backend, 'index' | 'servers'>): string => `${b.domain}${b.path} ${b.serviceId}:${b.port}`

function advance(current: Omit<ProxyState, 'settings' | 'hosts'>, desired: DesiredState): ProxyState {
  const { accountThumbprint, trustedProxies, accessLog, healthId } = desired.assignment
  const byService = new Map<string, NetworkEndpoint[]>()
  for (const e of desired.endpoints) byService.get(e.serviceId)?.push(e) ?? byService.set(e.serviceId, [e])
  const known = new Map(current.backends.map((b) => [routeKey(b), b]))
  let { nextBackend } = current
  const backends = desired.domains.flatMap(({ name, routes }) =>
    routes.map(({ path, serviceId, port }): Backend => {
      const route = { domain: name, path, serviceId, port }
      const old = known.get(routeKey(route))
      const servers = assignServers(old?.servers ?? [], byService.get(serviceId) ?? [])
      return { ...route, index: old?.index ?? nextBackend++, servers }
    }),
  )
  return {
    settings: { accountThumbprint, trustedProxies, accessLog, healthId },
    backendCount: current.backendCount,
    nextBackend,
    backends,
    hosts: desired.domains.map((d) => ({
      name: d.name,
      mode: d.acme ? 'acme' : d.https ? 'https' : 'http',
      redirectTo: d.redirectTo,
      certificate: certificateDigest(d),
    })),
  }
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
