import { type DomainRedirect, DomainRoute, type GatewaySpec, RouteAccess, type Service, type ServiceSpec } from '#proto'
import { ShoalError } from '../../common/index.js'
import { TLS_LABEL } from '../../common/rules/domain-labels.js'
import { isWildcard, RESTRICTED_SERVICE_ID } from '../../common/rules/gateway.js'
import { HOLD_MS_MAX, isNoHold } from '../../common/rules/request-hold.js'
import { holdLabelOf, holdLimitMs, isRestartPlanned } from '../project-policy/index.js'
import type { ReadView } from '../store/index.js'
import { defaultTls, usesDns } from './dns-settings.js'
import { type DomainLabels, secretOf, storedDomainLabels } from './labels.js'
import { findFile, scopedName } from './route-files.js'
import { redirectOptions, routeOptionsOf } from './route-options.js'

/** What the services' labels say about one name. */
export interface DesiredDomain {
  readonly routes: DomainRoute[]
  readonly redirects: DomainRedirect[]
  readonly redirectTo: string
  readonly tls: string
  readonly serviceIds: string[]
}

/** The service's name for messages. */
export const serviceName = (service: Pick<Service, 'id' | 'spec'> | null): string =>
  service?.spec?.annotations?.name ?? service?.id ?? ''

/** The id of the service whose tasks get the route's requests. */
export const serviceIdOf = (route: Pick<DomainRoute, 'serviceId'> & Partial<Pick<DomainRoute, 'access'>>): string =>
  route.access?.serviceId ?? route.serviceId

/**
 * The table of all domains of the cluster, from the labels of its services. The API refuses conflicts, but an automatic
 * rollback can bring one back. Then the older service keeps the route.
 */
export class RoutingTable {
  readonly domains = new Map<string, DesiredDomain>()
  /** Why a service's labels do not apply, or apply only in part, by service id. */
  readonly errors = new Map<string, string>()
  /** Why a service's routes have the default error page instead of its own, by service id. */
  readonly pageErrors = new Map<string, string>()

  /** `exceptId` names a service to leave out, since it is about to be updated. */
  constructor(
    private readonly view: ReadView,
    exceptId = '',
    private readonly settings: GatewaySpec | null = view.cluster()?.gateway?.spec ?? null,
  ) {
    for (const service of view.list('service')) {
      if (service.pendingDelete || service.id === exceptId || !service.spec) continue
      const labels = storedDomainLabels(service.spec)
      const error = labels instanceof ShoalError ? labels.message : labels && this.add(service, labels)
      if (error) this.errors.set(service.id, error)
    }
  }

  /**
   * Adds the routes that a deployment is about to give a service. They have no tasks until it has converted the data and
   * reached that service, so their requests are held for as long as possible.
   */
  announce(service: { readonly id: string; readonly spec: ServiceSpec }): void {
    const labels = storedDomainLabels(service.spec)
    if (labels && !(labels instanceof ShoalError))
      this.add(service, labels, isNoHold(holdLabelOf(service)) ? 0 : HOLD_MS_MAX)
  }

  /** Adds the routes and redirects that conflict with no others. Returns the first error; null if there is none. */
  add(service: Pick<Service, 'id' | 'spec'>, labels: DomainLabels, holdMs?: number): string | null {
    const stored = this.view.get('service', service.id)
    const limitMs = holdMs ?? (stored ? holdLimitMs(this.view, stored) : 0)
    const target = {
      ...this.#targetOf(service, labels),
      holdLimitMs: limitMs,
      isRestartPlanned: limitMs > 0 && stored !== null && isRestartPlanned(this.view, stored),
    }
    const owner = { serviceId: service.id, options: redirectOptions(target.options) }
    const conflicts = [
      ...labels.routes.map(({ name, path, port, checkPath = '' }) =>
        this.#addRoute(name, { ...target, path, port, checkPath }, this.tlsOf(service, labels, name)),
      ),
      ...labels.urlRedirects.map(({ name, path, url }) =>
        this.#addRoute(name, { ...owner, path, url }, this.tlsOf(service, labels, name)),
      ),
      ...labels.redirects.map((name) => {
        const other = this.domains.get(name)
        if (other) return this.#inUse(name, other.serviceIds[0]!)
        const tls = this.tlsOf(service, labels, name)
        const error = wildcardError(name, tls, this.settings)
        if (error) return error
        const redirects = owner.options ? [{ ...owner, path: '', url: '' }] : []
        this.domains.set(name, {
          routes: [],
          redirects,
          redirectTo: labels.routes[0]!.name,
          tls,
          serviceIds: [service.id],
        })
        return null
      }),
    ]
    return conflicts.find((c) => c !== null) ?? (target.access?.error || null)
  }

  /**
   * Returns what all routes of the service have in common. Without its password file they stay in the table, but
   * closed.
   */
  #targetOf({ id, spec }: Pick<Service, 'id' | 'spec'>, labels: DomainLabels): DomainRoute {
    const page = labels.errorPageConfig ? findFile(this.view, spec, 'config', labels.errorPageConfig) : null
    const users = labels.authSecret ? findFile(this.view, spec, 'secret', labels.authSecret) : null
    if (page instanceof ShoalError) this.pageErrors.set(id, page.message)
    const errorPageId = page instanceof ShoalError ? '' : (page?.id ?? '')
    const route = DomainRoute.create({
      serviceId: id,
      h2c: labels.isH2c,
      h2cOnly: labels.isH2cOnly,
      errorPageId,
      options: routeOptionsOf(this.view, spec, labels),
    })
    if (!users && labels.allow.length === 0) return route
    const auth = users instanceof ShoalError ? { error: users.message } : { usersId: users?.id ?? '' }
    const access = RouteAccess.create({ serviceId: id, allow: [...labels.allow], ...auth })
    return { ...route, serviceId: RESTRICTED_SERVICE_ID, access }
  }

  #addRoute(name: string, route: DomainRoute | DomainRedirect, tls: string): string | null {
    const error = wildcardError(name, tls, this.settings)
    if (error) return error
    const domain = this.domains.get(name) ?? { routes: [], redirects: [], redirectTo: '', tls, serviceIds: [] }
    if (domain.redirectTo !== '') return this.#inUse(name, domain.serviceIds[0]!)
    const other = [...domain.routes, ...domain.redirects].find((r) => r.path === route.path)
    if (other) return this.#inUse(name + route.path, serviceIdOf(other))
    if (withoutVersion(domain.tls) !== withoutVersion(tls)) {
      const owner = serviceName(this.view.get('service', domain.serviceIds[0]!))
      return `domain ${name} has one certificate, and service ${owner} uses ${TLS_LABEL}=${domain.tls} for it, not ${tls}: use the same value`
    }
    if ('url' in route) domain.redirects.push(route)
    else domain.routes.push(route)
    if (!domain.serviceIds.includes(serviceIdOf(route))) domain.serviceIds.push(serviceIdOf(route))
    this.domains.set(name, domain)
    return null
  }

  #inUse(route: string, ownerId: string): string {
    const owner = serviceName(this.view.get('service', ownerId))
    return `domain ${route} is already in use by service ${owner}: choose another name or path, or remove it there first, which takes the domain away from that service`
  }

  /** Returns the source of a name's certificate, according to the service's labels. */
  tlsOf({ spec }: Pick<Service, 'spec'>, { tls }: DomainLabels, name: string): string {
    if (tls === '') return defaultTls(this.settings, name)
    const secret = secretOf(tls)
    return secret ? `secret:${scopedName(this.view, spec, 'secret', secret)}` : tls
  }
}

/**
 * Removes the version from a certificate's name. `stack deploy` stores a certificate for other domains as NAME.v2, and
 * updates its services one after another.
 */
const withoutVersion = (tls: string): string => tls.replace(/\.v\d+$/, '')

function wildcardError(name: string, tls: string, settings: GatewaySpec | null): string | null {
  if (!isWildcard(name) || tls === 'none') return null
  if (name.split('.').length < 3)
    return `clients accept no certificate for ${name}: use a longer name, such as *.apps${name.slice(1)}`
  if (tls !== 'acme' || usesDns(settings, name)) return null
  return `domain ${name} cannot get a certificate by ACME, which needs DNS challenges for wildcards: add it to the --dns-domain flags of \`shoal gateway enable\`, or put a certificate into a secret and set ${TLS_LABEL}=secret:NAME`
}
