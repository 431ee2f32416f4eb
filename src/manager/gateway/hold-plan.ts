// When the leader begins and ends the hold of a route, and when a task that waits for one may be stopped. Pure.
import type { DomainRoute, GatewayStatus, RouteHold, Service, Task } from '#proto'
import { awaitsHealthCheck } from '../../common/rules/health-checks.js'
import { isOfProject } from '../../common/rules/listening.js'
import { holdPeriodMs } from '../../common/rules/request-hold.js'
import { clusterMs, equal, isLostNode, isReady, isRunning, statusMs, usesGateway } from '../objects/index.js'
import { holdLimitMs, isAwaitedInHolds, isHeldFor, verifyingDeployment, waitsFor } from '../project-policy/index.js'
import type { ReadView, Transaction } from '../store/index.js'
import { currentStatus, selectedNodes } from './gateway-nodes.js'
import { HOLD_DRAIN_MAX_MS, HOLD_START_MS } from './options.js'
import { serviceIdOf } from './routing-table.js'

export interface HoldPlan {
  readonly writes: readonly ((tx: Transaction) => void)[]
  /** The cluster time at which the plan changes by itself; Infinity if no route is held. */
  readonly wakeAtMs: number
}

/** Returns the route with the hold that it has in the store. Only `planHolds` changes that. */
export function withStoredHold(route: DomainRoute, stored: readonly DomainRoute[]): DomainRoute {
  const hold = route.holdLimitMs > 0 && stored.find((r) => serviceIdOf(r) === serviceIdOf(route))?.hold
  return hold ? { ...route, hold } : route
}

/**
 * Returns the next step of all holds.
 *
 *   a task asks ─> routes get limits ─> routes held ─> gateways drained ─> task stopped ─> service ready ─> routes released
 *
 * @param requests the tasks that have `hold`, and still run
 * @param nowMs in cluster time
 */
export function planHolds(view: ReadView, requests: readonly Task[], nowMs: number): HoldPlan {
  const waiting = requests.filter((task) => !task.hold!.isDrained)
  const times: number[] = []
  const hasPassed = (timeMs: number): boolean => {
    if (timeMs > nowMs) times.push(timeMs)
    return timeMs <= nowMs
  }
  const holds = new Map<Service, RouteHold | null>()
  const writes: HoldPlan['writes'][number][] = []
  for (const domain of view.list('domain')) {
    const wanted = new Map<string, RouteHold | null>()
    for (const route of domain.routes) {
      const service = route.holdLimitMs > 0 ? view.get('service', serviceIdOf(route)) : null
      if (!service) continue
      if (!holds.has(service)) holds.set(service, nextHold(view, { service, route, waiting, nowMs }, hasPassed))
      if (!equal(holds.get(service), route.hold)) wanted.set(service.id, holds.get(service)!)
    }
    if (wanted.size > 0) writes.push((tx) => setHolds(tx, domain.id, wanted))
  }
  // Gateways report only on holds that are stored.
  for (const task of writes.length > 0 ? [] : waiting) {
    // The task's node waits for the running requests of its own routes.
    const own = [...holds].filter(
      ([{ id }, hold]) => id !== task.serviceId && hold?.serviceIds.includes(task.serviceId),
    )
    const isOver = ([service, hold]: (typeof own)[number]): boolean =>
      isDrained(view, hold!) ||
      hasPassed(clusterMs(task.hold!.since) + Math.min(HOLD_DRAIN_MAX_MS, holdLimitMs(view, service) / 3))
    const isPrepared = hasLimits(view, task) || hasPassed(clusterMs(task.hold!.since) + HOLD_DRAIN_MAX_MS)
    if (isPrepared && own.every(isOver)) writes.push((tx) => markDrained(tx, task.id))
  }
  return { writes, wakeAtMs: Math.min(...times) }
}

interface HoldInput {
  readonly service: Service
  /** One of the domain's stored routes. */
  readonly route: DomainRoute
  readonly waiting: readonly Task[]
  readonly nowMs: number
}

function nextHold(view: ReadView, input: HoldInput, hasPassed: (timeMs: number) => boolean): RouteHold | null {
  const { service, route, waiting, nowMs } = input
  const hold = route.hold && !hasPassed(route.hold.sinceMs + holdPeriodMs(route)) ? route.hold : null
  // Gateways hold for the service's own tasks without the leader, but a busy one may learn of a stop only after the task's end.
  const isAwaited = (restarted: Service): boolean =>
    restarted.id === service.id ? verifyingDeployment(view, service) !== null : isHeldFor(view, service, restarted)
  const asking = waiting
    .flatMap((task) => view.get('service', task.serviceId) ?? [])
    .flatMap((restarted) => (isAwaited(restarted) ? restarted.id : []))
  const restarting = (hold?.serviceIds ?? []).filter((id) => isRestarting(view, id, hasPassed))
  const serviceIds = [...new Set([...restarting, ...asking])].sort()
  if (serviceIds.length === 0) return null
  const sinceMs = hold?.sinceMs ?? Math.floor(nowMs)
  return { id: `${service.id}/${sinceMs}`, sinceMs, serviceIds }
}

/** Whether the service has no task that works, apart from those that are about to be stopped. */
function isRestarting(view: ReadView, serviceId: string, hasPassed: (timeMs: number) => boolean): boolean {
  const service = view.get('service', serviceId)
  if (!service || !isAwaitedInHolds(service)) return false
  return !view
    .tasksOfService(serviceId)
    .some(
      (task) =>
        isReady(task) &&
        task.hold === null &&
        (usesGateway(service) || hasHealthCheck(task) || hasPassed(statusMs(task) + HOLD_START_MS)),
    )
}

/** Whether a task's spec has a health check. The leader does not know the health check of an image. */
function hasHealthCheck(task: Task): boolean {
  if (awaitsHealthCheck(task)) return false
  const [kind = 'NONE'] = task.spec?.container?.healthcheck?.test ?? []
  return kind !== 'NONE'
}

/**
 * Whether the routes that wait for the task's service have their limits, which a project's get only for a planned restart.
 * Gateways begin the hold of the service's own routes by themselves, so they have to know those limits before the stop.
 */
function hasLimits(view: ReadView, task: Task): boolean {
  const restarted = view.get('service', task.serviceId)
  if (!restarted) return true
  return view.list('domain').every(({ routes, meta }) =>
    routes.every((route) => {
      const held = view.get('service', serviceIdOf(route))
      if (!held || !isOfProject(held.spec?.task) || !waitsFor(view, held, restarted)) return true
      if (route.holdLimitMs === 0) return holdLimitMs(view, held) === 0
      const version = meta?.version?.index ?? 0
      return held.id !== restarted.id || allGateways(view, ({ domainsVersion }) => domainsVersion >= version)
    }),
  )
}

/** Whether the gateways have reported that no request of the hold's routes runs. */
const isDrained = (view: ReadView, { id }: RouteHold): boolean =>
  allGateways(view, ({ drainedHoldIds }) => drainedHoldIds.includes(id))

/** Whether the status of each gateway that can hold requests meets the condition. */
const allGateways = (view: ReadView, isMet: (status: GatewayStatus) => boolean): boolean =>
  selectedNodes(view).every((node) => {
    const status = currentStatus(view, node)
    if (isLostNode(node) || node.status?.unresponsive || node.description === null) return true
    return status !== null && (status.error !== '' || status.lacksLua || isMet(status))
  })

function setHolds(tx: Transaction, name: string, holds: ReadonlyMap<string, RouteHold | null>): void {
  const domain = tx.get('domain', name)
  if (!domain) return
  const routes = domain.routes.map((route) => {
    const hold = holds.get(serviceIdOf(route))
    return hold === undefined || route.holdLimitMs === 0 ? route : { ...route, hold }
  })
  tx.update('domain', { ...domain, routes })
}

function markDrained(tx: Transaction, taskId: string): void {
  const task = tx.get('task', taskId)
  if (task?.hold && isRunning(task)) tx.update('task', { ...task, hold: { ...task.hold, isDrained: true } })
}
