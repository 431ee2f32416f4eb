import type { FastifyInstance } from 'fastify'
import { type Service, TaskState } from '#proto'
import type { ChecklistJson } from '../../common/api/checklist.js'
import { Limiter, notFound, unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import {
  checklist,
  hasOwnHealthCheck,
  isServer,
  type ReadView,
  stackOf,
  unavailableChecklist,
} from '../../manager/index.js'
import { problems as visibleProblems } from '../access/filters.js'
import { isServiceVisible } from '../access/index.js'
import type { ApiModules } from '../contract.js'
import { getFromNode } from '../node-proxy/node-request.js'
import { type Query, text } from '../query.js'
import { clusterProblemsJson, clusterReport, hostReport } from '../status-report.js'
import { clientGone } from '../streams.js'

/** How long all nodes together have to show their containers, in ms. */
const INSPECT_TIMEOUT_MS = 15_000
/** How many containers are inspected at a time. */
const INSPECTIONS_MAX = 8

/** Whether the swarm, or one stack, can be left alone (docs/manual/overnight.md). */
export function registerChecklist(app: FastifyInstance, m: ApiModules): void {
  app.get('/shoal/check', async (request): Promise<ChecklistJson> => {
    const { scope, caller } = request
    const stack = text(request.query as Query, 'stack')
    const status = await m.cluster.monitoring()?.status.read()
    if (!status) {
      const { Swarm, Problems } = hostReport(m, () => m.clock.now())
      if (Swarm !== 'inactive') return unavailableChecklist(Problems)
      throw unavailable('notInSwarm', 'this host is not part of a swarm: create one with shoal swarm init')
    }
    // A stack also depends on the nodes and the managers.
    const shared = status.problems.filter(({ subject: { type } }) => type === 'swarm' || type === 'node')
    const ofStack = clusterReport(m, status, stack).Problems
    const all = stack && status.isCurrent ? [...clusterProblemsJson(status.problems, shared), ...ofStack] : ofStack
    const problems = scope ? visibleProblems(all, scope) : all
    // The other checks ask the leader, which may not answer then.
    if (!status.store || shared.some(({ kind }) => kind === 'commits_failing')) return unavailableChecklist(problems)

    const listed = status.services
      .map(({ service }) => service)
      .filter((service) => isServiceVisible(request, service) && (!stack || stackOf(service.spec) === stack))
    if (stack && listed.length === 0)
      throw notFound('stackNotFound', `stack ${printable(stack, 80)} not found: see shoal stack ls`)
    // Nothing depends on a sealed copy.
    const { view } = status.store
    const services = listed.filter(({ spec }) => !view.get('projectRecord', stackOf(spec))?.copy)
    const forecasts = m.cluster.features().forecast
    const [directories, imageHealthChecks, memoryPeaks, observed, receivers] = await Promise.all([
      forecasts.findDirectories(),
      findImageHealthChecks(m, status.store.view, services),
      m.cluster.features().usage.weeklyPeaks(),
      m.cluster.features().stacks.observeServices([...new Set(services.map(({ spec }) => stackOf(spec)))]),
      scope ? null : m.cluster.monitoring()!.alerts.list(),
    ])
    const forecast = await forecasts.get({ nodes: [], caller, directories, signal: clientGone(request) })
    const admin = receivers && { receivers, directories }
    return checklist({ ...status.store, services, problems, forecast, imageHealthChecks, memoryPeaks, observed, admin })
  })
}

/**
 * Finds out which services have a health check in their image. Managers do not know what an image configures, so this
 * inspects one running task of each service that needs it.
 */
async function findImageHealthChecks(
  m: ApiModules,
  view: ReadView,
  services: readonly Service[],
): Promise<Map<string, boolean>> {
  const found = new Map<string, boolean>()
  const signal = AbortSignal.timeout(INSPECT_TIMEOUT_MS)
  const limiter = new Limiter(INSPECTIONS_MAX)
  const inspect = async ({ id }: Service): Promise<void> => {
    const task = view
      .tasksOfService(id)
      .findLast(({ status, desiredState }) => [status?.state, desiredState].every((s) => s === TaskState.TASK_RUNNING))
    if (!task?.status?.container || signal.aborted) return
    const path = `/containers/${encodeURIComponent(task.status.container.containerId)}/json`
    const { Config } = await getFromNode<{ Config: { Healthcheck?: { Test?: string[] } } }>(
      m,
      task.nodeId,
      path,
      signal,
    )
    found.set(id, (Config.Healthcheck?.Test?.[0] ?? 'NONE') !== 'NONE')
  }
  const undecided = services.filter((service) => isServer(service) && hasOwnHealthCheck(service) === null)
  // The checklist names the services whose nodes have not answered.
  await Promise.allSettled(undecided.map((service) => limiter.run(() => inspect(service))))
  return found
}
