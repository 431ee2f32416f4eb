import type { FailingRoute, Service } from '#proto'
import { isLostNode } from '../objects/index.js'
import type { ReadView } from '../store/index.js'

/** The routes of the service's domains that a gateway reports as failing. Requests that only wait are no errors. */
export const failingRoutesOf = (view: Pick<ReadView, 'get' | 'list'>, service: Service): FailingRoute[] =>
  view
    .list('node')
    .flatMap((node) => (isLostNode(node) ? [] : (node.description?.gateway?.failingRoutes ?? [])))
    .filter(({ isUnresponsive }) => !isUnresponsive)
    .filter(({ domain, path }) =>
      view.get('domain', domain)?.routes.some((r) => r.path === path && (r.access ?? r).serviceId === service.id),
    )
