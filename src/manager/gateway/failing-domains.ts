import { type FailingRoute, NodeState, type Service } from '#proto'
import { desiredReplicas } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView } from '../store/index.js'
import { nodeName, selectedNodes } from './gateway-nodes.js'
import { serviceIdOf } from './routing-table.js'

interface Failure {
  readonly route: FailingRoute
  readonly gateways: string[]
}

/** Domains that answer only with errors, as their gateways report it. */
export const failingDomainProblems: ProblemRule = (view) => {
  const failures = new Map<string, Failure>()
  for (const node of selectedNodes(view)) {
    if (node.status?.state === NodeState.NODE_DOWN) continue
    for (const route of node.description?.gateway?.failingRoutes ?? []) {
      const failure = failures.get(route.domain + route.path) ?? { route, gateways: [] }
      failure.gateways.push(nodeName(node))
      failures.set(route.domain + route.path, failure)
    }
  }
  return [...failures.values()].flatMap((failure) => problemOf(view, failure) ?? [])
}

function problemOf(view: ReadView, { route: failure, gateways }: Failure): Problem | null {
  const { domain, path } = failure
  const route = view.get('domain', domain)?.routes.find((r) => r.path === path)
  const service = route && view.get('service', serviceIdOf(route))
  if (!route || !service || isStopped(service)) return null
  const name = service.spec?.annotations?.name ?? service.id
  const errors = `answers only with errors${path ? ` below ${path}` : ''} on ${gateways.join(', ')}`
  const { cause, remedy } = diagnose(failure, name, route.port)
  return {
    kind: 'domain_failing',
    subject: { type: 'domain', name: domain, ...(path && { id: domain + path }) },
    cause: `${errors}: ${cause}`,
    remedy,
  }
}

function diagnose(failure: FailingRoute, service: string, port: number): Pick<Problem, 'cause' | 'remedy'> {
  if (failure.hasConnectErrors)
    return {
      cause: `the gateway cannot connect to port ${port} of service ${service}`,
      remedy: `check that the service listens on 0.0.0.0:${port}; see shoal domain explain ${failure.domain}`,
    }
  if (failure.hasResponseErrors)
    return {
      cause: `port ${port} of service ${service} sends invalid HTTP, or no response`,
      remedy: `check that it speaks HTTP without TLS, and sends no malformed header or second Transfer-Encoding; see shoal gateway logs, and shoal service logs ${service}`,
    }
  return {
    cause: `all requests for service ${service} get a status 5xx`,
    remedy: `see shoal service ps ${service}, and shoal service logs ${service}`,
  }
}

/** An operator has stopped the service, so its errors are expected. */
const isStopped = (service: Service): boolean =>
  (service.halt?.all ?? false) || (service.spec?.mode?.replicated != null && desiredReplicas(service) === 0)
