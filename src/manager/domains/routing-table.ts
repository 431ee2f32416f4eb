import type { DomainRoute, Service } from '#proto'
import { TLS_LABEL } from '../../common/domain-labels.js'
import { ShoalError, STACK_LABEL } from '../../common/index.js'
import type { ReadView } from '../store/index.js'
import { type DomainLabels, hasSuffix, internalSuffixes, secretOf, storedDomainLabels } from './labels.js'

/** What the services' labels say about one name. */
export interface DesiredDomain {
  readonly routes: DomainRoute[]
  readonly redirectTo: string
  readonly tls: string
  readonly serviceIds: string[]
}

/** The service's name for messages. */
export const serviceName = (service: Pick<Service, 'id' | 'spec'> | null): string =>
  service?.spec?.annotations?.name ?? service?.id ?? ''

/**
 * All domains of the cluster, from the labels of its services. The API refuses conflicts, but an automatic rollback can
 * bring one back. Then the older service keeps the route.
 */
export class RoutingTable {
  readonly domains = new Map<string, DesiredDomain>()
  /** By service id: why its labels do not apply, or only in part. */
  readonly errors = new Map<string, string>()
  readonly #suffixes: readonly string[]

  /** `exceptId`: a service to leave out, since it is about to be updated. */
  constructor(
    private readonly view: ReadView,
    exceptId = '',
  ) {
    this.#suffixes = internalSuffixes(view.cluster()?.gateway?.spec)
    for (const service of view.list('service')) {
      if (service.pendingDelete || service.id === exceptId || !service.spec) continue
      const labels = storedDomainLabels(service.spec)
      const error = labels instanceof ShoalError ? labels.message : labels && this.add(service, labels)
      if (error) this.errors.set(service.id, error)
    }
  }

  /** Adds the routes and redirects that conflict with no others. Returns the first conflict; null if there is none. */
  add(service: Pick<Service, 'id' | 'spec'>, labels: DomainLabels): string | null {
    const conflicts = [
      ...labels.routes.map(({ name, path, port }) =>
        this.#addRoute(name, { path, port, serviceId: service.id }, this.#tlsOf(service, labels, name)),
      ),
      ...labels.redirects.map((name) => {
        const other = this.domains.get(name)
        if (other) return this.#inUse(name, other.serviceIds[0]!)
        const tls = this.#tlsOf(service, labels, name)
        this.domains.set(name, { routes: [], redirectTo: labels.routes[0]!.name, tls, serviceIds: [service.id] })
        return null
      }),
    ]
    return conflicts.find((c) => c !== null) ?? null
  }

  #addRoute(name: string, route: DomainRoute, tls: string): string | null {
    const domain = this.domains.get(name) ?? { routes: [], redirectTo: '', tls, serviceIds: [] }
    if (domain.redirectTo !== '') return this.#inUse(name, domain.serviceIds[0]!)
    const other = domain.routes.find((r) => r.path === route.path)
    if (other) return this.#inUse(name + route.path, other.serviceId)
    if (domain.tls !== tls) {
      const owner = serviceName(this.view.get('service', domain.serviceIds[0]!))
      return `domain ${name} has one certificate, and service ${owner} uses ${TLS_LABEL}=${domain.tls} for it, not ${tls}: use the same value`
    }
    domain.routes.push(route)
    if (!domain.serviceIds.includes(route.serviceId)) domain.serviceIds.push(route.serviceId)
    this.domains.set(name, domain)
    return null
  }

  #inUse(route: string, ownerId: string): string {
    const owner = serviceName(this.view.get('service', ownerId))
    return `domain ${route} is already in use by service ${owner}: remove it there first, or choose another name or path`
  }

  #tlsOf({ spec }: Pick<Service, 'spec'>, { tls }: DomainLabels, name: string): string {
    if (tls === '') return hasSuffix(name, this.#suffixes) ? 'internal' : 'acme'
    const secret = secretOf(tls)
    const stack = spec?.annotations?.labels[STACK_LABEL]
    // `stack deploy` puts the stack's name before those of its secrets.
    return secret && stack && this.view.byName('secret', `${stack}_${secret}`) ? `secret:${stack}_${secret}` : tls
  }
}
