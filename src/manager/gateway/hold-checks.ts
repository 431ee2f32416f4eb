// Describes what keeps the label shoal.domain.hold from working.
import type { DomainRoute, Service } from '#proto'
import { badLabel } from '../../common/rules/domain-route.js'
import { remedy } from '../../common/rules/remedy.js'
import { checkHoldValue, HOLD_LABEL, isNoHold } from '../../common/rules/request-hold.js'
import { usesGateway } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { holdLabelOf } from '../project-policy/index.js'
import { nodeName, selectedNodes } from './gateway-nodes.js'
import { serviceIdOf } from './routing-table.js'

/** Checks the label of a service. @throws invalid `badLabel` */
export function admitHold(service: Service): void {
  const value = holdLabelOf(service)
  if (value === undefined || isNoHold(value)) return
  checkHoldValue(value)
  if (!usesGateway(service))
    throw badLabel(HOLD_LABEL, 'only the requests of a domain are held: set it on the service that has shoal.domain')
}

/** Gateways that cannot hold requests, while a service's label asks for that. */
export const holdProblems: ProblemRule = (view) => {
  const hasLabel = (route: DomainRoute): boolean =>
    route.holdLimitMs > 0 && holdLabelOf(view.get('service', serviceIdOf(route)) ?? { spec: null }) !== undefined
  const domain = view.list('domain').find(({ routes }) => routes.some(hasLabel))
  if (!domain) return []
  return selectedNodes(view).flatMap((node): Problem[] => {
    const status = node.description?.gateway
    if (!status?.lacksLua) return []
    return [
      {
        kind: 'gateway_cannot_hold',
        subject: { type: 'node', name: nodeName(node), id: node.id },
        cause: `cannot hold the requests of ${domain.id} in a restart because its HAProxy was built without Lua`,
        ...remedy("install the distribution's package haproxy there"),
      },
    ]
  })
}
