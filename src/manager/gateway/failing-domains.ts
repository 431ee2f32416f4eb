import { type DomainRoute, type FailingRoute, type Node, NodeState, type Service, TaskReadiness } from '#proto'
import { printable } from '../../common/printable.js'
import { redactQueries } from '../../common/redact.js'
import { isPortOpen } from '../../common/rules/listening.js'
import { type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { LONG_HOLD_MS } from '../../common/rules/request-hold.js'
import { isRunning } from '../objects/index.js'
import type { Finding, Problem, ProblemRule } from '../problems/contract.js'
import { dependencyOutage, nodeFailure, problemKey, serviceOutage } from '../problems/problem-key.js'
import { isStopped } from '../project-policy/index.js'
import type { ReadView } from '../store/index.js'
import { nodeName, selectedNodes } from './gateway-nodes.js'
import { serviceIdOf } from './routing-table.js'

/** How long a route has had errors, or no response, when its gateway reports that, in ms. */
const ERRORS_REPORTED_MS = 15_000
const SILENCE_REPORTED_MS = 60_000

interface Failure {
  readonly route: FailingRoute
  readonly gateways: string[]
}

/** Domains that answer with errors or not at all, or fail their check, as their gateways report it. */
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
  const tasks = view.tasksOfService(service.id).filter(isRunning)
  // No response is expected during a backup's pause. One that lasts too long is a problem of its own.
  const isPaused = tasks.some((task) => task.status?.readiness === TaskReadiness.READINESS_SUSPENDED)
  if (isPaused && (failure.checkError || failure.isUnresponsive)) return null
  const nodeIds = tasks.map((task) => task.nodeId).filter((id) => missesHeartbeats(view.get('node', id)))
  const errors = `${symptomOf(failure)}${path ? ` below ${path}` : ''} on ${gateways.join(', ')}`
  const isClosed =
    tasks.length > 0 && !tasks.some((t) => isPortOpen(t.status?.listening, route.taskPorts[t.id] ?? route.port))
  const { cause, ...advice } = diagnose(isClosed ? { ...failure, hasConnectErrors: true } : failure, name, route)
  const [onlyGateway, ...otherGateways] = selectedNodes(view)
  return {
    kind: 'domain_failing',
    subject: { type: 'domain', name: domain, ...(path && { id: domain + path }) },
    cause: `${errors}: ${cause}`,
    ...(lostTasksRemedy(view, service, name) ?? replacedTasksRemedy(view, service, failure) ?? advice),
    ...(otherGateways.length === 0 && { reportedBy: onlyGateway!.id }),
    ...(!failure.hasLongHold && { earlierErrorsMs: failure.isUnresponsive ? SILENCE_REPORTED_MS : ERRORS_REPORTED_MS }),
    causedBy: [
      serviceOutage(name),
      ...nodeIds.flatMap(nodeFailure),
      problemKey({ kind: 'release_failing', subject: { type: 'service', name } }),
    ],
    likelyCausedBy: dependencyOutage(service),
  }
}

function symptomOf({ hasLongHold, checkError, isUnresponsive, errorPercent }: FailingRoute): string {
  if (hasLongHold) return 'keeps requests waiting'
  if (checkError) return 'fails its check'
  if (isUnresponsive) return 'answers no request'
  return `answers ${errorPercent ? `about ${errorPercent} % of requests` : 'only'} with errors`
}

/**
 * Returns the remedy if the failure of a host explains a domain's errors, or else null. The application's settings are
 * not their cause then.
 */
function lostTasksRemedy(view: ReadView, service: Service, name: string): Remedy | null {
  const tasks = view.tasksOfService(service.id)
  const running = tasks.filter(isRunning)
  const [node] = (running.length > 0 ? running : tasks)
    .flatMap((task) => view.get('node', task.nodeId) ?? [])
    .filter(missesHeartbeats)
  if (node)
    return remedy(
      `check node ${nodeName(node)}, which had a task of the service and does not respond`,
      step`see shoal service ps ${name}`,
    )
  return running.length === 0 && tasks.length > 0
    ? remedy(step`no task of the service runs: see shoal service ps ${name}`)
    : null
}

/** Returns the remedy for connection errors that may date from before a lost task was replaced; otherwise null. */
function replacedTasksRemedy(view: ReadView, service: Service, failure: FailingRoute): Remedy | null {
  const node = view
    .tasksOfService(service.id)
    .flatMap((task) => view.get('node', task.nodeId) ?? [])
    .find(missesHeartbeats)
  if (!node || !failure.hasConnectErrors) return null
  return remedy(
    `errors from the failure of node ${nodeName(node)} end by themselves`,
    step`if they go on, see shoal domain explain ${failure.domain}`,
  )
}

function diagnose(failure: FailingRoute, service: string, { port, checkPath }: DomainRoute): Finding {
  if (failure.hasLongHold)
    return {
      cause: `service ${service}, or another one of its stack, has not been ready for over ${LONG_HOLD_MS / 1000} s`,
      ...remedy(step`see shoal service ps ${service}`),
    }
  if (failure.hasConnectErrors)
    return {
      cause: `the gateway cannot connect to port ${port} of service ${service}`,
      ...remedy(`check that the service listens on 0.0.0.0:${port}`, step`see shoal domain explain ${failure.domain}`),
    }
  if (failure.isUnresponsive)
    return {
      cause: `service ${service} accepts connections, but has sent no response for over a minute`,
      ...remedy(
        step`see shoal service logs ${service}`,
        'check what it waits for, such as its database',
        step`if it hangs, run shoal service restart ${service}`,
      ),
    }
  if (failure.hasResponseErrors)
    return {
      cause: `port ${port} of service ${service} sends invalid HTTP, or no response`,
      ...remedy(
        'check that it speaks HTTP without TLS, and sends no malformed header or second Transfer-Encoding',
        step`see shoal gateway logs`,
        step`and shoal service logs ${service}`,
      ),
    }
  return {
    cause: failure.checkError
      ? `GET ${redactQueries(checkPath)} of service ${service}: ${printable(failure.checkError, 100)}`
      : `requests for service ${service} get a status 5xx`,
    ...remedy(step`see shoal service ps ${service}`, step`and shoal service logs ${service}`),
  }
}

const missesHeartbeats = (node: Node | null): boolean =>
  node?.status?.state !== NodeState.NODE_READY || node.status.unresponsive
