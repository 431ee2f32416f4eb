// A stack whose requests are held while its database restarts or moves.
import { MoveVolumeRequest, type RouteHold, TaskState } from '#proto'
import { clusterMs, isLostNode, isReady, isRunning } from '../../../../src/manager/objects/index.js'
import type { StoreEvent } from '../../../../src/manager/store/index.js'
import { createService, requireService, untilAvailable, updateService, withImage } from '../commands.js'
import type { Workload } from '../contract.js'
import { Gateways } from '../model/gateway-holds.js'
import type { Simulation } from '../simulation.js'
import { gateway } from './gateway.js'
import { eventCheck } from './tasks.js'

export const WEB = 'forum_web'
/** The service and its volume. */
export const DB = 'forum_db'
export const DOMAIN = 'forum.internal'
export const LIMIT_MS = 30_000

export const storedHold = (sim: Simulation): RouteHold | null =>
  sim.view().get('domain', DOMAIN)?.routes[0]?.hold ?? null

/** For each gateway: whether it holds the route, and has no running request. */
export const drainedGateways = (sim: Simulation): boolean[] =>
  [...sim.state(Gateways).byHost.values()]
    .flatMap((holds) => holds.stats().filter(({ domain }) => domain === DOMAIN))
    .map(({ hold }) => Boolean(hold?.id) && hold?.runningRequests === 0)

function* stopDefects({ kind, object, old }: StoreEvent, sim: Simulation): Iterable<string> {
  if (kind !== 'task' || !old || object.serviceAnnotations?.name !== DB) return
  if (!isReady(old) || object.desiredState !== TaskState.TASK_SHUTDOWN) return
  const node = sim.view().get('node', old.nodeId)
  if (isLostNode(node) || node?.status?.unresponsive || sim.view().tasksOfService(old.serviceId).some(isReady)) return
  if (!old.hold?.isDrained) yield 'the database was stopped without a hold'
  // A hold that began for an earlier restart may expire at any time.
  const isOwn = (storedHold(sim)?.sinceMs ?? 0) >= Math.floor(clusterMs(old.hold?.since))
  if (isOwn && !sim.hadFault() && drainedGateways(sim).includes(false))
    yield 'the database was stopped while a gateway had a running request'
}

export const holds: Workload = {
  needs: [gateway],
  async setUp(sim) {
    await createService(sim, DB, { image: 'forum-db:0', volumes: [DB], volumeLabels: { 'shoal.home': 'one' } })
    await createService(sim, WEB, { labels: { 'shoal.domain': DOMAIN, 'shoal.domain.hold': `${LIMIT_MS}ms` } })
    for (const name of [DB, WEB]) await untilAvailable(sim, name)
  },
  actions: [
    {
      name: 'update held database',
      run: ({ sim }) => updateService(sim, DB, (spec) => withImage(spec, `forum-db:${sim.next('forum')}`)),
    },
    {
      name: 'move held database',
      run: ({ sim }) => sim.call(({ features }) => features.volumes.move(MoveVolumeRequest.create({ name: DB }))),
    },
  ],
  checks: [
    eventCheck('held-stop', stopDefects),
    {
      name: 'hold-ends',
      end(sim, fail) {
        if (storedHold(sim)) fail('the route is still held')
        if (drainedGateways(sim).includes(true)) fail('a gateway still holds the route')
        const tasks = sim.view().tasksOfService(requireService(sim, DB).id)
        if (tasks.some((task) => task.hold && isRunning(task))) fail('a task still waits for its hold')
      },
    },
  ],
}
