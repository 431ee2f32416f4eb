// A stop-first update prepares the new task while the old one runs.
import test from 'ava'
import {
  ContainerSpec,
  Placement,
  PortConfig,
  PublishMode,
  ResourceRequirements,
  Resources,
  RestartPolicy,
  type ServiceSpec,
  type Task,
  type TaskSpec,
  TaskState,
  UpdateConfig,
  UpdateFailureAction,
  UpdateOrder,
  UpdateState,
} from '#proto'
import { isWanted, stateOf } from '../../../src/manager/objects/index.js'
import { MS, RUNS, type ServiceOptions, startCluster, type TestCluster } from '../support/cluster.js'

const PULL_MS = 120_000
const BEHAVIOURS = {
  large: { ...RUNS, prepareMs: PULL_MS },
  missing: { ...RUNS, failsIn: TaskState.TASK_PREPARING },
  slowToStop: { ...RUNS, stopMs: 8_000 },
}
const { FAILURE_CONTINUE, FAILURE_PAUSE, FAILURE_ROLLBACK } = UpdateFailureAction
const GPU = { kind: 'gpu', value: '', count: 1 }

const reserving = (reservations: Partial<Resources>): Partial<TaskSpec> => ({
  resources: ResourceRequirements.create({ reservations: Resources.create(reservations) }),
})
const HOST_PORT = { ports: [PortConfig.create({ targetPort: 80, publishedPort: 80, publishMode: PublishMode.HOST })] }

/** Services of two tasks on two nodes. Most leave no room for a third task. */
const SERVICES: Record<string, ServiceOptions> = {
  'no limits': { replicas: 2 },
  'a host port': { replicas: 2, endpoint: HOST_PORT },
  'global mode and a host port': { mode: { global: {} }, endpoint: HOST_PORT },
  'one replica per node': { replicas: 2, task: { placement: Placement.create({ maxReplicas: 1 }) } },
  'all CPUs reserved': { replicas: 2, task: reserving({ nanoCpus: 8e9 }) },
}

const changed =
  (image: string, update: Partial<UpdateConfig> = { parallelism: 1 }, task: Partial<TaskSpec> = {}) =>
  (spec: ServiceSpec): ServiceSpec => ({
    ...spec,
    update: UpdateConfig.create(update),
    task: { ...spec.task!, container: ContainerSpec.create({ image }), ...task },
  })

const ids = (tasks: readonly Task[]): string[] => tasks.map((x) => x.id).sort()

async function serving(options: ServiceOptions, nodes = 2): Promise<{ c: TestCluster; id: string; old: string[] }> {
  const c = await startCluster(nodes, { behaviours: BEHAVIOURS })
  const id = await c.createService('web', options)
  await c.clock.advance(10_000)
  return { c, id, old: ids(c.running(id)) }
}

/** Records the fewest and the most running containers of a service, and the most on one node. */
function watchRunning(c: TestCluster, id: string): { least: number; most: number; mostOnNode: number } {
  const seen = { least: Number.POSITIVE_INFINITY, most: 0, mostOnNode: 0 }
  c.checks.push(() => {
    const running = c.tasks(id).filter((x) => stateOf(x) === TaskState.TASK_RUNNING)
    seen.least = Math.min(seen.least, running.length)
    seen.most = Math.max(seen.most, running.length)
    for (const { nodeId } of running)
      seen.mostOnNode = Math.max(seen.mostOnNode, running.filter((x) => x.nodeId === nodeId).length)
  })
  return seen
}

async function advanceWithElections(c: TestCluster, ms: number): Promise<void> {
  for (let passedMs = 0; passedMs < ms; passedMs += 10_000) {
    await c.clock.advance(10_000)
    await c.changeLeader()
  }
}

for (const [name, options] of Object.entries(SERVICES)) {
  test(`with ${name}, old tasks run during the pull, and never beside new ones`, async (t) => {
    for (const parallelism of [1, 0]) {
      const { c, id, old } = await serving({ ...options, image: 'slowToStop' })
      const seen = watchRunning(c, id)
      await c.updateService(id, changed('large', { parallelism }))
      await advanceWithElections(c, PULL_MS - 10_000)
      t.deepEqual(ids(c.running(id)), old)
      t.is(c.service(id).updateStatus!.message, 'update in progress')
      await advanceWithElections(c, PULL_MS + 50_000)
      t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
      t.deepEqual(c.spread(id), { n1: 1, n2: 1 })
      t.like(seen, { least: parallelism, most: 2 })
      if (name !== 'no limits') t.is(seen.mostOnNode, 1)
      t.is(c.tasks(id).length, 4, 'no task was rejected or created twice')
      await c.stop()
    }
  })

  test(`with ${name}, a new task that is rejected stops no old one`, async (t) => {
    for (const [failureAction, end] of [
      [FAILURE_PAUSE, UpdateState.UPDATE_PAUSED],
      [FAILURE_ROLLBACK, UpdateState.ROLLBACK_COMPLETED],
      [FAILURE_CONTINUE, UpdateState.UPDATE_UPDATING],
    ] as const) {
      const { c, id, old } = await serving(options)
      await c.updateService(id, changed('missing', { parallelism: 1, failureAction }))
      await advanceWithElections(c, 40_000)
      t.deepEqual(ids(c.running(id)), old)
      t.is(c.updateState(id), end)
      if (failureAction !== FAILURE_CONTINUE) t.is(c.tasks(id).length, 3, 'the rejected task is not restarted')
      await c.updateService(id, changed('v2'))
      await c.clock.advance(20_000)
      t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
      t.deepEqual(c.spread(id), { n1: 1, n2: 1 })
      await c.stop()
    }
  })
}

test('when the image appears later, retried slots still stop their old tasks one at a time', async (t) => {
  for (const delay of [0, 5_000 * MS]) {
    const { c, id, old } = await serving({ replicas: 4 })
    const seen = watchRunning(c, id)
    const restart = RestartPolicy.create({ delay })
    await c.updateService(id, changed('missing', { parallelism: 1, failureAction: FAILURE_CONTINUE }, { restart }))
    await c.clock.advance(delay === 0 ? 500 : 12_000)
    t.regex(c.service(id).updateStatus!.message, /blocked: new tasks keep failing/)
    c.behaviours.set('missing', { ...RUNS, startMs: 3_000 })
    await c.clock.advance(40_000)
    t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
    t.false(c.running(id).some((x) => old.includes(x.id)))
    t.like(seen, { least: 3, most: 4 })
    await c.stop()
  }
})

test('a new task that fits nowhere blocks the update and stops no old one', async (t) => {
  for (const task of [reserving({ nanoCpus: 9e9 }), { placement: Placement.create({ constraints: ['node.id==x'] }) }]) {
    const { c, id, old } = await serving({ replicas: 2 })
    await c.updateService(id, changed('v2', { parallelism: 1 }, task))
    await advanceWithElections(c, 20_000)
    t.deepEqual(ids(c.running(id)), old)
    t.regex(c.service(id).updateStatus!.message, /blocked: .*no suitable node.*keeps running: make room, change/)
    await c.stop()
  }
})

test('two services can exchange host ports, nodes or reservations', async (t) => {
  const port = (publishedPort: number) => ({ ports: [{ ...HOST_PORT.ports[0]!, publishedPort }] })
  const on = (node: string) => ({ placement: Placement.create({ constraints: [`node.id==${node}`] }) })
  const GIB = 2 ** 30
  const exchanges: [ServiceOptions, ServiceOptions][] = [
    [
      { mode: { global: {} }, endpoint: port(80) },
      { mode: { global: {} }, endpoint: port(81) },
    ],
    [
      { task: on('n1'), endpoint: HOST_PORT },
      { task: on('n2'), endpoint: HOST_PORT },
    ],
    [
      { replicas: 2, task: reserving({ nanoCpus: 6e9, memoryBytes: 4 * GIB }) },
      { replicas: 2, task: reserving({ nanoCpus: 2e9, memoryBytes: 12 * GIB }) },
    ],
  ]
  for (const [first, second] of exchanges) {
    const { c, id } = await serving(first)
    const other = await c.createService('other', second)
    await c.clock.advance(1_000)
    await Promise.all([
      c.updateService(id, () => c.serviceSpec('web', second)),
      c.updateService(other, () => c.serviceSpec('other', first)),
    ])
    await c.clock.advance(20_000)
    for (const service of [id, other]) t.is(c.updateState(service), UpdateState.UPDATE_COMPLETED, JSON.stringify(first))
    await c.stop()
  }
})

test('an update spreads tasks over nodes that were added, whatever its parallelism', async (t) => {
  for (const parallelism of [0, 1, 2, 3]) {
    const { c, id } = await serving({ replicas: 6 }, 1)
    await c.addNode('n2')
    await c.addNode('n3')
    await c.updateService(id, changed('v2', { parallelism }))
    await c.clock.advance(20_000)
    t.deepEqual(c.spread(id), { n1: 2, n2: 2, n3: 2 }, `parallelism ${parallelism}`)
    await c.stop()
  }
})

test('on a full node, all tasks are prepared at the same time', async (t) => {
  const task = { ...reserving({ nanoCpus: 4e9 }), placement: Placement.create({ maxReplicas: 2 }) }
  const { c, id } = await serving({ replicas: 2, task }, 1)
  await c.updateService(id, changed('large', { parallelism: 0 }))
  await c.clock.advance(PULL_MS + 10_000)
  t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
  await c.stop()
})

test('a GPU passes to the successor, or stays with the old task, and no other service gets it', async (t) => {
  for (const image of ['v2', 'missing']) {
    const c = await startCluster(0, { behaviours: BEHAVIOURS })
    await c.addNode('n1', { resources: Resources.create({ generic: [{ ...GPU, value: 'card0', count: 0 }] }) })
    const id = await c.createService('web', { task: reserving({ generic: [GPU] }) })
    await c.clock.advance(1_000)
    const other = await c.createService('other', { task: reserving({ generic: [GPU] }) })
    await c.updateService(id, changed(image))
    await c.clock.advance(20_000)
    t.is(c.running(id)[0]!.spec!.container!.image, image === 'v2' ? 'v2' : 'nginx')
    t.is(c.running(id)[0]!.assignedGenericResources[0]!.value, 'card0')
    t.is(c.tasks(other)[0]!.nodeId, '')
    await c.stop()
  }
})

test('if the old task or the node of the new one fails during the pull, the update completes', async (t) => {
  const faults = [
    (c: TestCluster, id: string) => c.report(c.running(id)[0]!.id, TaskState.TASK_FAILED),
    (c: TestCluster, id: string) => c.lose(c.tasks(id).find((x) => x.predecessorId !== '')!.nodeId),
  ]
  for (const fault of faults) {
    const { c, id } = await serving({})
    await c.updateService(id, changed('large'))
    await c.clock.advance(1_000)
    await fault(c, id)
    await c.clock.advance(PULL_MS + 10_000)
    t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
    t.is(c.running(id)[0]!.spec!.container!.image, 'large')
    await c.stop()
  }
})

test('a rollback during the pull keeps the old task', async (t) => {
  const { c, id, old } = await serving({})
  await c.updateService(id, changed('large'))
  await c.clock.advance(1_000)
  await c.rollBack(id)
  await c.clock.advance(PULL_MS + 10_000)
  t.is(c.updateState(id), UpdateState.ROLLBACK_COMPLETED)
  t.deepEqual(ids(c.tasks(id).filter(isWanted)), old)
  await c.stop()
})

test('after a change to start-first during the pull, the new task needs room of its own', async (t) => {
  const { c, id } = await serving({ task: reserving({ nanoCpus: 8e9 }) })
  const seen = watchRunning(c, id)
  await c.updateService(id, changed('large'))
  await c.clock.advance(1_000)
  await c.updateService(id, changed('large', { order: UpdateOrder.START_FIRST }))
  await c.clock.advance(PULL_MS + 20_000)
  t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
  t.deepEqual(seen, { least: 1, most: 2, mostOnNode: 1 })
  await c.stop()
})
