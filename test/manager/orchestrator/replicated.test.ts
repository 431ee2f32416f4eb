import test from 'ava'
import { Annotations, NodeAvailability, NodeState, Placement, PortConfig, RestartCondition, TaskState } from '#proto'
import { isTerminal, isWanted, stateOf } from '../../../src/manager/objects/index.js'
import { MS, RUNS, startCluster } from '../support/cluster.js'

test('a service of six on three nodes runs two on each', async (t) => {
  const c = await startCluster(3)
  const web = await c.createService('web', { replicas: 6 })
  await c.clock.advance(1_000)
  t.deepEqual(c.spread(web), { n1: 2, n2: 2, n3: 2 })
  t.deepEqual(
    c
      .tasks(web)
      .map((x) => x.slot)
      .sort(),
    [1, 2, 3, 4, 5, 6],
  )
  await c.stop()
})

test('only tasks that need an address or a port wait for the allocator', async (t) => {
  const c = await startCluster(1, { ingress: true })
  await c.addNetwork('net')
  const first = new Map<string, TaskState>()
  const stop = c.store.onCommit(({ events }) => {
    for (const e of events)
      if (e.kind === 'task' && e.action === 'create') first.set(e.object.serviceId, stateOf(e.object))
  })
  const port = PortConfig.create({ targetPort: 80, publishedPort: 8080 })
  const plain = await c.createService('plain', { replicas: 1 })
  const named = await c.createService('named', { replicas: 1, networks: ['net'] })
  const published = await c.createService('published', { replicas: 1, endpoint: { ports: [port] } })
  await c.clock.advance(1_000)
  stop()
  t.deepEqual(
    [plain, named, published].map((id) => first.get(id)),
    [TaskState.TASK_PENDING, TaskState.TASK_NEW, TaskState.TASK_NEW],
  )
  for (const id of [plain, named, published]) t.is(c.running(id).length, 1)
  await c.stop()
})

test('a service scaled from six to three keeps one on each node', async (t) => {
  const c = await startCluster(3)
  const web = await c.createService('web', { replicas: 6 })
  await c.clock.advance(1_000)
  await c.updateService(web, (s) => ({ ...s, mode: { ...s.mode!, replicated: { replicas: 3 } } }))
  await c.clock.advance(1_000)
  t.deepEqual(c.spread(web), { n1: 1, n2: 1, n3: 1 })
  t.is(c.tasks(web).length, 3, 'tasks told to go are gone when their node reported them stopped')
  await c.stop()
})

test('a service that is scaled down stays spread over each level of its placement preferences', async (t) => {
  const c = await startCluster(0)
  const places = { a1: 'a 1', a2: 'a 1', a3: 'a 1', a4: 'a 2', b1: 'b 1' }
  for (const [id, place] of Object.entries(places)) {
    const [zone = '', rack = ''] = place.split(' ')
    await c.addNode(id, {}, { zone, rack })
  }
  const preferences = ['zone', 'rack'].map((label) => ({ spreadOver: `node.labels.${label}` }))
  const web = await c.createService('web', { replicas: 12, task: { placement: Placement.create({ preferences }) } })
  await c.clock.advance(1_000)
  const counts = async (replicas: number): Promise<number[]> => {
    await c.updateService(web, (s) => ({ ...s, mode: { ...s.mode!, replicated: { replicas } } }))
    await c.clock.advance(1_000)
    const { a1 = 0, a2 = 0, a3 = 0, a4 = 0, b1 = 0 } = c.spread(web)
    return [a1 + a2 + a3, a4, b1]
  }
  t.deepEqual(await counts(12), [3, 3, 6])
  t.deepEqual(await counts(8), [2, 2, 4])
  t.deepEqual(await counts(4), [1, 1, 2])
  await c.stop()
})

test('a node that joins gets none of the tasks that run, only new ones', async (t) => {
  const c = await startCluster(2)
  const web = await c.createService('web', { replicas: 4 })
  await c.clock.advance(1_000)
  const before = c.running(web).map((x) => x.id)
  await c.addNode('n3')
  await c.clock.advance(60_000)
  t.deepEqual(
    c.running(web).map((x) => x.id),
    before,
  )
  await c.updateService(web, (s) => ({ ...s, mode: { ...s.mode!, replicated: { replicas: 6 } } }))
  await c.clock.advance(1_000)
  t.deepEqual(c.spread(web), { n1: 2, n2: 2, n3: 2 })
  await c.stop()
})

test('a task that ends is replaced in its slot after the restart delay', async (t) => {
  const c = await startCluster(1)
  const web = await c.createService('web', {})
  await c.clock.advance(1_000)
  const first = c.running(web)[0]!
  await c.report(first.id, TaskState.TASK_FAILED)
  await c.clock.advance(100)
  const second = c.tasks(web).find((x) => x.id !== first.id)!
  t.is(second.slot, first.slot)
  t.is(second.desiredState, TaskState.TASK_READY)
  t.is(stateOf(second), TaskState.TASK_READY, 'its image is there before the delay is over')
  await c.clock.advance(4_800)
  t.is(c.running(web).length, 0)
  await c.clock.advance(300)
  t.is(c.running(web)[0]!.id, second.id)
  await c.stop()
})

test('a bad image is tried once per restart delay', async (t) => {
  const c = await startCluster(1, { history: -1 })
  c.behaviours.set('bad', { ...RUNS, failsIn: TaskState.TASK_PREPARING })
  const web = await c.createService('web', { image: 'bad' })
  await c.clock.advance(60_000)
  t.true(c.tasks(web).length >= 11 && c.tasks(web).length <= 14, `${c.tasks(web).length} tasks in a minute`)
  await c.stop()
})

test('two restart attempts make three tasks, on any leader', async (t) => {
  const c = await startCluster(1)
  c.behaviours.set('false', { ...RUNS, runMs: 10, end: TaskState.TASK_FAILED })
  const task = { restart: { condition: RestartCondition.RESTART_ANY, delay: 1_000 * MS, maxAttempts: 2, window: 0 } }
  const web = await c.createService('web', { image: 'false', task })
  await c.clock.advance(1_500)
  await c.changeLeader()
  await c.clock.advance(60_000)
  t.is(c.tasks(web).length, 3)
  t.is(c.tasks(web).filter(isWanted).length, 0)
  await c.stop()
})

test('with a history limit of five a slot keeps four ended tasks beside the running one', async (t) => {
  const c = await startCluster(1)
  const web = await c.createService('web', {})
  for (let i = 0; i < 8; i++) {
    await c.clock.advance(10_000)
    await c.report(c.running(web)[0]!.id, TaskState.TASK_FAILED)
  }
  await c.clock.advance(10_000)
  t.is(c.tasks(web).length, 5)
  t.is(c.running(web).length, 1)
  await c.stop()
})

test('tasks of a lost node run elsewhere at once, and are stopped where they were when it comes back', async (t) => {
  const c = await startCluster(3)
  const web = await c.createService('web', { replicas: 6 })
  await c.clock.advance(1_000)
  await c.lose('n1')
  await c.clock.advance(500)
  t.deepEqual(c.spread(web), { n2: 3, n3: 3 })
  await c.comeBack('n1')
  await c.clock.advance(1_000)
  t.deepEqual(c.spread(web), { n2: 3, n3: 3 })
  t.is(c.tasks(web).filter((x) => stateOf(x) === TaskState.TASK_RUNNING).length, 6)
  await c.stop()
})

test('a drained node is emptied without a delay, and a paused one keeps its tasks', async (t) => {
  const c = await startCluster(3)
  const web = await c.createService('web', { replicas: 6 })
  await c.clock.advance(1_000)
  await c.setNode('n2', { availability: NodeAvailability.PAUSE })
  await c.setNode('n1', { availability: NodeAvailability.DRAIN })
  await c.clock.advance(500)
  t.deepEqual(c.spread(web), { n2: 2, n3: 4 })
  await c.stop()
})

test('another leader starts and removes no task', async (t) => {
  const c = await startCluster(3)
  const web = await c.createService('web', { replicas: 6 })
  await c.clock.advance(1_000)
  const before = c.tasks(web).map((x) => x.id)
  for (const id of ['n1', 'n2', 'n3']) await c.setNode(id, { state: NodeState.NODE_UNKNOWN })
  await c.changeLeader()
  await c.clock.advance(2_000)
  for (const id of ['n1', 'n2', 'n3']) await c.setNode(id, { state: NodeState.NODE_READY })
  await c.clock.advance(10_000)
  t.deepEqual(
    c.tasks(web).map((x) => x.id),
    before,
  )
  await c.stop()
})

test('a removed service goes when its tasks have stopped', async (t) => {
  const c = await startCluster(2)
  const web = await c.createService('web', { replicas: 4 })
  await c.clock.advance(1_000)
  await c.removeService(web)
  t.is(c.tasks(web).length, 4)
  t.truthy(c.service(web))
  await c.clock.advance(1_000)
  t.is(c.tasks(web).length, 0)
  t.is(c.store.view().get('service', web), null)
  await c.stop()
})

test('a client that counts its polls of the terminal tasks of a stack sees enough of them, however many there are', async (t) => {
  const c = await startCluster(3)
  const annotations = (name: string) => Annotations.create({ name, labels: { 'com.docker.stack.namespace': 'shop' } })
  const services: string[] = []
  for (const name of ['web', 'db'])
    services.push(await c.createService(name, { replicas: 15, spec: { annotations: annotations(name) } }))
  await c.clock.advance(1_000)
  for (const id of services) await c.removeService(id)
  // As `docker stack rm -d=false` does, which never ends once it has looked more often than there are tasks.
  for (let looks = 0; ; await c.clock.advance(80)) {
    const tasks = services.flatMap((id) => c.tasks(id))
    if (tasks.some(isTerminal)) looks++
    if (looks === tasks.length) break
    if (looks > tasks.length) return t.fail(`${looks} looks, ${tasks.length} tasks`)
  }
  await c.clock.advance(5_000)
  t.is(services.flatMap((id) => c.tasks(id)).length, 0)
  await c.stop()
})

test('a leader without a quorum goes on when it has one again', async (t) => {
  const c = await startCluster(2)
  const web = await c.createService('web', { replicas: 2 })
  await c.clock.advance(1_000)
  c.log.refuse = true
  const first = c.running(web)[0]!
  await t.throwsAsync(() => c.setNode(first.nodeId, { availability: NodeAvailability.DRAIN }))
  c.log.refuse = false
  await c.setNode(first.nodeId, { availability: NodeAvailability.DRAIN })
  c.log.refuse = true
  await c.clock.advance(5_000)
  c.log.refuse = false
  await c.clock.advance(5_000)
  t.is(c.running(web).length, 2)
  t.is(Object.keys(c.spread(web)).length, 1)
  await c.stop()
})

test('a service goes although one of its tasks sits on a lost node; that task goes when the node is back', async (t) => {
  const c = await startCluster(2)
  const web = await c.createService('web', { replicas: 2 })
  await c.clock.advance(1_000)
  await c.lose('n1')
  await c.removeService(web)
  await c.clock.advance(1_000)
  t.is(c.store.view().get('service', web), null)
  t.deepEqual(
    c.tasks(web).map((x) => x.nodeId),
    ['n1'],
  )
  await c.comeBack('n1')
  await c.clock.advance(1_000)
  t.is(c.tasks(web).length, 0)
  await c.stop()
})

test('tasks of a node that is deleted are orphaned and replaced', async (t) => {
  const c = await startCluster(2)
  const web = await c.createService('web', { replicas: 2 })
  await c.clock.advance(1_000)
  await c.lose('n1')
  await c.store.update((tx) => tx.remove('node', 'n1'))
  await c.clock.advance(1_000)
  t.deepEqual(c.spread(web), { n2: 2 })
  t.true(
    c
      .tasks(web)
      .filter((x) => x.nodeId === 'n1')
      .every((x) => stateOf(x) === TaskState.TASK_ORPHANED),
  )
  await c.stop()
})

test('a thousand replicas appear in a few entries of the log and run', async (t) => {
  t.timeout(240_000)
  const c = await startCluster(20)
  const before = c.log.entries
  const web = await c.createService('web', { replicas: 1_000 })
  await c.clock.settle(20)
  t.is(c.tasks(web).length, 1_000)
  t.true(c.log.entries - before < 60, `${c.log.entries - before} entries`)
  await c.clock.advance(2_000)
  t.is(c.running(web).length, 1_000)
  t.true(Object.values(c.spread(web)).every((n) => n === 50))
  await c.stop()
})
