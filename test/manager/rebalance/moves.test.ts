// Rebalancing with the orchestrator and the scheduler, on the fake clock.

import test from 'ava'
import {
  AnySpec,
  ContainerSpec,
  Driver,
  Mount,
  MountType,
  NodeAvailability,
  NodeState,
  PortConfig,
  PublishMode,
  RestartPolicy,
  RootCA,
  TaskMoveState,
  TaskState,
  UpdateConfig,
  UpdateOrder,
  UpdateRequest,
} from '#proto'
import { ClusterControl } from '../../../src/manager/control/clusters.js'
import { isWanted } from '../../../src/manager/objects/index.js'
import { STABLE_MS } from '../../../src/manager/rebalance/auto-rebalancer.js'
import { RETRY_FAILED_MS } from '../../../src/manager/rebalance/candidates.js'
import { ignoresClockSteps } from '../support/clock-steps.js'
import { MS, RUNS, type ServiceOptions, startCluster, type TestCluster } from '../support/cluster.js'
import { create, explained, rebalance, rebalanceApi, reserveCpus } from '../support/placement.js'

/** A service whose tasks are all on n1, and an empty node n2. */
async function unbalanced(options: ServiceOptions, history = 5): Promise<{ c: TestCluster; web: string }> {
  const c = await startCluster(1, { history })
  const { id } = await create(c, 'web', {}, options)
  await c.addNode('n2')
  return { c, web: id }
}

const updates = (config: Partial<UpdateConfig>): Pick<ServiceOptions, 'spec'> => ({
  spec: { update: UpdateConfig.create({ parallelism: 1, ...config }) },
})

const states = async (c: TestCluster, id: string): Promise<string[]> =>
  (await rebalanceApi(c).status(id)).map((m) => `${stateName(m.state)}${m.error && `: ${m.error}`}`).sort()

const stateName = (state: TaskMoveState): string => ['queued', 'started', 'completed', 'failed', 'cancelled'][state]!

/** Follows the fewest and the most tasks that run. */
function watchRunning(c: TestCluster, id: string): { least: number; most: number } {
  const seen = { least: Number.POSITIVE_INFINITY, most: 0 }
  c.checks.push(() => {
    seen.least = Math.min(seen.least, c.running(id).length)
    seen.most = Math.max(seen.most, c.running(id).length)
  })
  return seen
}

test('moves are start-first, keep to parallelism, monitor and delay, and leave the service object as it is', async (t) => {
  const { c, web } = await unbalanced({
    replicas: 8,
    ...updates({ parallelism: 2, monitor: 3_000 * MS, delay: 10_000 * MS }),
  })
  await c.clock.advance(3_000) // until its spec is recorded as stable
  const service = c.service(web)
  const seen = watchRunning(c, web)
  t.is((await rebalance(c, { isDryRun: true })).moves.length, 4)
  await c.clock.advance(20_000)
  t.deepEqual(c.spread(web), { n1: 8 })

  const { id } = await rebalance(c)
  await c.clock.advance(2_900)
  t.deepEqual(c.spread(web), { n1: 8, n2: 2 })
  t.is(explained(c, web).match(/; being moved to n2/g)?.length, 2)
  t.is(explained(c, web).match(/; waiting to be moved to n2/g)?.length, 2)
  t.like(await rebalance(c), { moves: [], skipped: [{ service: 'web', reason: 'is being rebalanced already' }] })
  await c.clock.advance(7_000)
  t.deepEqual(c.spread(web), { n1: 6, n2: 2 })
  await c.clock.advance(4_000)
  t.deepEqual(c.spread(web), { n1: 4, n2: 4 })
  t.deepEqual(seen, { least: 8, most: 10 })
  t.deepEqual(await states(c, id), Array(4).fill('completed'))
  t.is(c.service(web), service)
  const stopped = c.tasks(web).filter((task) => !isWanted(task))
  t.deepEqual(
    stopped.map((task) => task.replace),
    Array(4).fill(UpdateOrder.START_FIRST),
    'their nodes wait for the load balancers',
  )
  t.deepEqual((await rebalance(c)).moves, [])
  await c.stop()
})

test('moves complete, whenever the clock is set back during them', async (t) => {
  for (let afterMs = 0; afterMs < 12_000; afterMs += 2_000) {
    const { c, web } = await unbalanced({ replicas: 4, ...updates({ monitor: 3_000 * MS, delay: 5_000 * MS }) })
    c.clock.offsetMs = 3_600_000
    const { id } = await rebalance(c)
    await c.clock.advance(afterMs)
    c.clock.offsetMs = 0
    await c.clock.advance(60_000)
    t.deepEqual(await states(c, id), ['completed', 'completed'], `after ${afterMs} ms`)
    t.deepEqual(c.spread(web), { n1: 2, n2: 2 })
    await c.stop()
  }
})

test('the delay between moves ignores steps of the clock', (t) =>
  ignoresClockSteps(
    t,
    async () => (await unbalanced({ replicas: 4, ...updates({ monitor: 3_000 * MS, delay: 9_000 * MS }) })).c,
    async (c) => {
      const { id } = await rebalance(c)
      await c.clock.advance(30_000)
      t.deepEqual(await states(c, id), ['completed', 'completed'])
    },
  ))

test('moves survive leader changes and writes with an unknown outcome, also without task history', async (t) => {
  const { c, web } = await unbalanced({ replicas: 6 }, 0)
  const seen = watchRunning(c, web)
  const created = new Set<string>()
  c.checks.push(({ events }) => {
    for (const e of events) if (e.kind === 'task' && e.action === 'create') created.add(e.object.id)
  })
  const { id } = await rebalance(c)
  for (let i = 0; i < 40; i++) {
    if (i % 3 === 0) await c.changeLeader()
    // A new leader knows nothing about a node until it reports.
    if (i === 4) await c.setNode('n2', { state: NodeState.NODE_UNKNOWN })
    if (i === 20) await c.setNode('n2', { state: NodeState.NODE_READY })
    if (i === 24) c.log.late = 2
    await c.clock.advance(1_000)
  }
  t.deepEqual(c.spread(web), { n1: 3, n2: 3 })
  t.deepEqual(seen, { least: 6, most: 7 })
  t.is(created.size, 3)
  t.deepEqual(await states(c, id), Array(3).fill('completed'))
  await c.stop()
})

for (const [when, behaviour] of [
  ['at its start', { ...RUNS, failsIn: TaskState.TASK_STARTING }],
  ['within the monitor period', { ...RUNS, runMs: 2_000, end: TaskState.TASK_FAILED }],
] as const)
  test(`a successor that fails ${when} leaves the old task running and ends the moves of its service`, async (t) => {
    const { c, web } = await unbalanced({ replicas: 6, task: { restart: RestartPolicy.create({ delay: 0 }) } })
    const before = c.running(web).map((task) => task.id)
    c.behaviourOf = (task) => (task.nodeId === 'n2' ? behaviour : RUNS)
    const { id } = await rebalance(c)
    await c.clock.advance(60_000)
    t.deepEqual(
      c
        .running(web)
        .map((task) => task.id)
        .sort(),
      before.sort(),
    )
    t.is(c.tasks(web).length, 7, 'the successor is not restarted')
    const cancelled = 'cancelled: another move of the service failed'
    t.deepEqual(await states(c, id), [cancelled, cancelled, 'failed: the new task ended'])
    t.regex(explained(c, web), /runs on n1; its move to n2 failed: the new task ended/)
    c.behaviourOf = () => RUNS
    await rebalance(c)
    await c.clock.advance(20_000)
    t.deepEqual(c.spread(web), { n1: 3, n2: 3 })
    await c.stop()
  })

test('a move fails if its target is lost or has no room any more, and no pending task remains', async (t) => {
  const { c, web } = await unbalanced({ replicas: 4, task: reserveCpus(2) })
  const first = await rebalance(c)
  await c.clock.advance(1_000)
  await c.lose('n2')
  await c.clock.advance(20_000)
  t.is((await states(c, first.id))[1], 'failed: the target node is down or drained')
  t.deepEqual(c.spread(web), { n1: 4 })

  await c.comeBack('n2')
  await c.clock.advance(1_000)
  const second = await rebalance(c)
  await c.clock.advance(1_000)
  await create(c, 'big', {}, { task: reserveCpus(6) })
  await c.clock.advance(60_000)
  t.deepEqual(await states(c, second.id), [
    'completed',
    'failed: no suitable node (insufficient resources on 1 node): 2 CPUs',
  ])
  t.is(c.tasks(web).filter(isWanted).length, 4)
  t.deepEqual(c.spread(web), { n1: 3, n2: 1 })
  await c.stop()
})

test('whatever interrupts a move, each slot ends with one running task and no move stays unfinished', async (t) => {
  const interruptions: Record<string, (c: TestCluster, web: string) => Promise<unknown>> = {
    update: (c, web) => c.updateService(web, (s) => ({ ...s, task: { ...s.task!, forceUpdate: 1 } })),
    'loss of the source': (c) => c.lose('n1'),
    'drain of the target': (c) =>
      c.setNode('n2', { availability: NodeAvailability.DRAIN, drainOrder: UpdateOrder.START_FIRST }),
    'crash of the old task': (c, web) =>
      c.report(
        c.running(web).find((x) => x.move?.state === TaskMoveState.TASK_MOVE_STARTED)!.id,
        TaskState.TASK_FAILED,
      ),
    cancel: (c) => rebalanceApi(c).cancel(),
  }
  for (const [name, interrupt] of Object.entries(interruptions))
    for (const afterMs of [0, 15, 1_000]) {
      const { c, web } = await unbalanced({ replicas: 4 })
      const seen = watchRunning(c, web)
      await rebalance(c)
      await c.clock.advance(afterMs)
      await interrupt(c, web)
      await c.clock.advance(60_000)
      const about = `${name} after ${afterMs} ms`
      t.deepEqual(
        c
          .running(web)
          .map((task) => task.slot)
          .sort(),
        [1, 2, 3, 4],
        about,
      )
      t.is(c.tasks(web).filter(isWanted).length, 4, about)
      t.deepEqual(await states(c, ''), [], about)
      if (name === 'cancel' || name === 'drain of the target')
        t.like({ ...seen, ...c.spread(web) }, { least: 4, n1: 4 }, about)
      await c.stop()
    }
})

test('services that cannot move are left alone, each with its reason', async (t) => {
  const c = await startCluster(1)
  const mounting = (mount: Partial<Mount>): ServiceOptions => ({
    task: {
      container: ContainerSpec.create({ image: 'nginx', mounts: [Mount.create({ target: '/data', ...mount })] }),
    },
  })
  const nfs = { type: MountType.VOLUME, source: 'share', volumeDriver: Driver.create({ options: { type: 'nfs' } }) }
  const ports = [PortConfig.create({ publishMode: PublishMode.HOST, publishedPort: 80, targetPort: 80 })]
  await create(c, 'bind', {}, mounting({ type: MountType.BIND, source: '/srv' }))
  await create(c, 'local', {}, mounting({ type: MountType.VOLUME, source: 'data' }))
  await create(c, 'nfs-writer', {}, mounting(nfs))
  await create(c, 'nfs-reader', {}, mounting({ ...nfs, readonly: true }))
  await create(c, 'port', {}, { endpoint: { ports } })
  await create(c, 'global', {}, { mode: { global: {} } })
  await create(c, 'job', {}, { mode: { replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } } })
  await create(c, 'packed', { 'shoal.placement': 'binpack' }, { task: reserveCpus(1) })
  await create(c, 'single', { 'shoal.rebalance': 'false' })
  const { id } = await create(c, 'updating', {}, { replicas: 2 })
  await c.updateService(id, (s) => ({ ...s, task: { ...s.task!, forceUpdate: 1 } }))
  await c.addNode('n2')
  const plan = await rebalance(c, { isDryRun: true })
  t.deepEqual(
    plan.skipped.map((s) => `${s.service} ${s.reason}`),
    [
      'bind has a bind mount (/srv)',
      'global is global',
      'job is a job',
      'local has a local volume (data)',
      'nfs-writer writes to a volume (share), and its update order is stop-first',
      'packed has the label shoal.placement=binpack',
      'port publishes a host port (80)',
      'single has the label shoal.rebalance=false',
      'updating is being updated',
    ],
  )
  t.like(plan.moves, [{ service: 'nfs-reader', from: 'n1', to: 'n2' }])
  t.like(await rebalance(c, { services: ['bind', 'bind'] }), { id: '', moves: [], skipped: { length: 1 } })
  await t.throwsAsync(rebalance(c, { services: ['nothing'] }), { message: 'service nothing not found' })
  await c.stop()
})

/** As `swarm update`; null as a client that does not know the setting. */
async function setAutoRebalance(c: TestCluster, autoRebalance: boolean | null): Promise<void> {
  await c.store.update((tx) => tx.update('cluster', { ...tx.cluster()!, rootCa: RootCA.create() }))
  const { id, meta, spec } = c.store.view().cluster()!
  const request = { id, version: meta!.version, spec: AnySpec.create({ cluster: { ...spec!, autoRebalance } }) }
  await new ClusterControl(c.store, c.clock, null).update(UpdateRequest.create(request))
}

test('auto-rebalance is off by default, waits for stable nodes, and stays on through an update without it', async (t) => {
  const { c, web } = await unbalanced({ replicas: 6 })
  await c.clock.advance(3 * STABLE_MS)
  t.deepEqual(c.spread(web), { n1: 6 })
  await setAutoRebalance(c, true)
  await setAutoRebalance(c, null)
  await c.clock.advance(STABLE_MS - 1_000)
  await c.addNode('n3')
  await c.clock.advance(STABLE_MS - 1_000)
  t.deepEqual(c.spread(web), { n1: 6 })
  await c.clock.advance(60_000)
  t.deepEqual(c.spread(web), { n1: 2, n2: 2, n3: 2 })
  await setAutoRebalance(c, false)
  await c.lose('n3')
  await c.clock.advance(1_000)
  await c.comeBack('n3')
  await c.clock.advance(3 * STABLE_MS)
  t.deepEqual(c.spread(web), { n1: 3, n2: 3 })
  await c.stop()
})

test('auto-rebalance tries a failed move again only after a while', async (t) => {
  const { c, web } = await unbalanced({ replicas: 2 })
  c.behaviourOf = (task) => (task.nodeId === 'n2' ? { ...RUNS, failsIn: TaskState.TASK_STARTING } : RUNS)
  await setAutoRebalance(c, true)
  await c.clock.advance(STABLE_MS + RETRY_FAILED_MS - 60_000)
  t.is(c.tasks(web).length, 3)
  c.behaviourOf = () => RUNS
  await c.clock.advance(2 * STABLE_MS)
  t.deepEqual(c.spread(web), { n1: 1, n2: 1 })
  await c.stop()
})
