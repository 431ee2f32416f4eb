// Closes a stack's routes during a cutover or a restore (docs/internals/rehearsals.md, "Requests"). Pure.
import type { DomainRoute, Node } from '#proto'
import { isNoHold } from '../../common/rules/request-hold.js'
import { equal, stackOf } from '../objects/index.js'
import { closureId, holdLabelOf, plannedHoldMs } from '../project-policy/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { gatewayError, nodeName, possibleGateways } from './gateway-nodes.js'
import { serviceIdOf } from './routing-table.js'

/** Returns the route with a closure if its stack is closed, and otherwise without one. */
export function withClosure(view: ReadView, route: DomainRoute): DomainRoute {
  const service = view.get('service', serviceIdOf(route))
  const stack = stackOf(service?.spec)
  const id = service && closureId(view, stack)
  if (!id) return route.closure ? { ...route, closure: null } : route
  const holdLimitMs = route.holdLimitMs || (isNoHold(holdLabelOf(service)) ? 0 : plannedHoldMs(view, stack))
  return { ...route, closure: { id, holdLimitMs } }
}

/** Closes all routes of a new cutover in its own transaction, so that a gateway's confirmation covers all of them. */
export function closeRoutes(tx: Transaction): void {
  for (const domain of tx.list('domain')) {
    const routes = domain.routes.map((route) => withClosure(tx, route))
    if (!equal(routes, domain.routes)) tx.update('domain', { ...domain, routes })
  }
}

/** Says why a gateway could not confirm a closure, with the remedy; "" if all could. */
export function closureObstacle(view: ReadView): string {
  for (const node of possibleGateways(view)) {
    const error = gatewayError(view, node)
    if (error)
      return `the gateway on ${nodeName(node)} cannot be told to hold requests (${error}): repair or remove that node`
  }
  return ''
}

/** Returns the gateways that have yet to confirm a deployment's closure, and whether the others have no running request. */
export function closureStatus(view: ReadView, id: string): { readonly open: Node[]; readonly isDrained: boolean } {
  const closures = view.list('domain').flatMap(({ routes }) => routes.flatMap(({ closure }) => closure ?? []))
  const own = closures.filter((closure) => closure.id === id)
  const nodes = own.length > 0 ? possibleGateways(view) : []
  return {
    open: nodes.filter(({ description }) => !description?.gateway?.closureIds.includes(id)),
    isDrained: nodes.every(({ description }) => description?.gateway?.drainedHoldIds.includes(id)),
  }
}
