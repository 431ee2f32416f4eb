import test from 'ava'
import { ContainerSpec, Mount, MountType, Placement, TaskState } from '#proto'
import { explainService } from '../../../src/manager/explain/explain.js'
import { isWanted } from '../../../src/manager/objects/index.js'
import { type ServiceOptions, startCluster, type TestCluster } from '../support/cluster.js'
import { create, explained, type Labels, rebalance, relabel, reserveCpus } from '../support/placement.js'

const WITH = 'shoal.placement.with'
const AVOID = 'shoal.placement.avoid'

const constrained = (...constraints: string[]): ServiceOptions => ({
  task: { placement: Placement.create({ constraints }) },
})
const nodesOf = (c: TestCluster, id: string): string[] => Object.keys(c.spread(id)).sort()
const errorOf = (c: TestCluster, id: string): string => c.tasks(id).find(isWanted)!.status!.err

test('binpack fills the most reserved node first, and spread the least reserved', async (t) => {
  const c = await startCluster(3)
  await create(c, 'big', {}, { task: { ...reserveCpus(4), ...constrained('node.id==n2').task } })
  await create(c, 'idle', {}, { replicas: 3, ...constrained('node.id==n3') })
  await create(c, 'small', {}, { task: { ...reserveCpus(1), ...constrained('node.id==n1').task } })
  const spread = await create(c, 'spread', { 'shoal.placement': 'spread' })
  t.deepEqual(c.spread(spread.id), { n3: 1 }, 'although it has the most tasks')
  const packed = await create(c, 'packed', { 'shoal.placement': 'binpack' }, { replicas: 5, task: reserveCpus(2) })
  t.deepEqual(c.spread(packed.id), { n2: 2, n1: 3 })
  t.regex(explained(c, packed.id), /^shoal.placement=binpack: tasks go to the most reserved node that fits/)
  const replicas = await create(c, 'replicas', { 'shoal.placement': 'spread' }, { replicas: 3 })
  t.deepEqual(c.spread(replicas.id), { n1: 1, n2: 1, n3: 1 })
  await c.stop()
})

test('a task waits for a service that does not exist yet, and then joins it', async (t) => {
  const c = await startCluster(3)
  const cache = await create(c, 'cache', { [WITH]: 'db' }, { replicas: 2 })
  t.deepEqual(cache.warnings, [`${WITH}: service db does not exist: new tasks are pending until it has a task`])
  t.is(
    errorOf(c, cache.id),
    `no suitable node (service affinity not satisfied on 3 nodes): service db does not exist: create it, or change the label ${WITH}`,
  )
  await create(c, 'db', {}, constrained('node.id==n4'))
  t.regex(errorOf(c, cache.id), /: with db$/)
  t.regex(explained(c, cache.id), /^runs only on nodes with db, which has no task on any node/)
  const [node] = explainService(c.store.view(), c.service(cache.id), '1', c.clock.now()).tasks[0]!.nodes
  t.deepEqual(node!.filters.at(-1), { filter: 'affinity', fits: false, numbers: 'no task of db' })
  await c.addNode('n4')
  await c.clock.advance(1_000)
  t.deepEqual(c.spread(cache.id), { n4: 2 })
  await c.stop()
})

test('in a stack, a name means the service of that stack first', async (t) => {
  const c = await startCluster(3)
  const stack = { 'com.docker.stack.namespace': 'shop' }
  await create(c, 'db', {}, constrained('node.id==n1'))
  await create(c, 'proxy', {}, constrained('node.id==n3'))
  await create(c, 'shop_db', stack, constrained('node.id==n2'))
  t.deepEqual(nodesOf(c, (await create(c, 'shop_web', { ...stack, [WITH]: 'db' })).id), ['n2'])
  const job = await create(c, 'shop_job', { ...stack, [AVOID]: 'db, proxy,later' }, { replicas: 3 })
  t.deepEqual([nodesOf(c, job.id), job.warnings], [['n1'], []])
  await c.stop()
})

test('a restarted task returns to the tasks that need it, and they follow when it has to move', async (t) => {
  const c = await startCluster(3)
  const db = await create(c, 'db')
  const cache = await create(c, 'cache', { [WITH]: 'db' })
  const [first] = c.running(cache.id)
  await c.report(c.running(db.id)[0]!.id, TaskState.TASK_FAILED)
  await c.clock.advance(30_000)
  t.deepEqual([nodesOf(c, db.id), c.running(cache.id)[0]!.id], [[first!.nodeId], first!.id])

  let least = 1
  c.checks.push(() => {
    least = Math.min(least, c.running(cache.id).length)
  })
  await c.updateService(db.id, (s) => ({
    ...s,
    task: { ...s.task!, ...constrained(`node.id!=${first!.nodeId}`).task },
  }))
  await c.clock.advance(30_000)
  t.notDeepEqual(nodesOf(c, db.id), [first!.nodeId])
  t.deepEqual([nodesOf(c, cache.id), least], [nodesOf(c, db.id), 1])
  await c.stop()
})

test('avoid binds the service that has the label: the other one is never blocked, and the first one moves away', async (t) => {
  const c = await startCluster(3)
  const web = await create(c, 'web', { [AVOID]: 'db' }, { replicas: 3 })
  const db = await create(c, 'db')
  t.is(c.running(db.id).length, 1)
  t.regex(explained(c, web.id), /the node has a task of db; it is moved when another node fits/)
  await c.clock.advance(30_000)
  t.is(c.running(web.id).length, 3)
  t.deepEqual([...nodesOf(c, web.id), ...nodesOf(c, db.id)].sort(), ['n1', 'n2', 'n3'])
  await c.updateService(db.id, (s) => ({ ...s, mode: { ...s.mode!, replicated: { replicas: 2 } } }))
  await c.clock.advance(30_000)
  t.is(nodesOf(c, db.id).length, 1, 'it prefers the node without web')
  await c.stop()
})

test('a changed label applies to pending tasks and to running ones', async (t) => {
  const c = await startCluster(2)
  await create(c, 'db', {}, constrained('node.id==n1'))
  const web = await create(c, 'web', { [WITH]: 'bd' }, { replicas: 2 })
  await relabel(c, web.id, { [WITH]: 'db' })
  t.deepEqual(c.spread(web.id), { n1: 2 })
  await relabel(c, web.id, { [AVOID]: 'db' })
  await c.changeLeader()
  await c.clock.advance(30_000)
  t.deepEqual(c.spread(web.id), { n2: 2 })
  await c.stop()
})

test('a task that breaks a rule keeps running if it cannot move, and explain says why', async (t) => {
  const c = await startCluster(1)
  const mounts = [Mount.create({ type: MountType.BIND, source: '/srv', target: '/srv' })]
  const container = ContainerSpec.create({ image: 'nginx', mounts })
  const files = await create(c, 'files', { [AVOID]: 'db' }, { task: { container } })
  const web = await create(c, 'web', { [AVOID]: 'db' })
  await create(c, 'db')
  await c.clock.advance(200_000)
  t.is(c.tasks(web.id).length, 1)
  await c.addNode('n2')
  await c.clock.advance(30_000)
  t.deepEqual([nodesOf(c, web.id), nodesOf(c, files.id)], [['n2'], ['n1']])
  t.regex(explained(c, files.id), /the node has a task of db; it is not moved: the service has a bind mount \(\/srv\)/)
  await c.stop()
})

test('services that name each other in with are placed together, and then stay', async (t) => {
  for (const replicas of [
    [3, 3],
    [3, 1],
    [1, 2, 3],
    [1, 1, 1],
  ])
    for (const isLabelledLater of [false, true]) {
      const c = await startCluster(4)
      const labels = (i: number): Labels => ({ [WITH]: `s${(i + 1) % replicas.length}` })
      const ids: string[] = []
      for (const [i, count] of replicas.entries()) {
        const options = { replicas: count, ...(i === 1 ? constrained('node.id!=n1') : {}) }
        ids.push((await create(c, `s${i}`, isLabelledLater ? {} : labels(i), options)).id)
      }
      if (isLabelledLater) for (const [i, id] of ids.entries()) await relabel(c, id, labels(i))
      await c.clock.advance(120_000)
      const about = `${replicas}, labelled later: ${isLabelledLater}`
      t.deepEqual(
        ids.map((id) => c.running(id).length),
        replicas,
        about,
      )
      for (const id of ids) t.deepEqual(nodesOf(c, id), nodesOf(c, ids[0]!), about)
      const { entries } = c.log
      await c.clock.advance(300_000)
      t.is(c.log.entries, entries, about)
      await c.stop()
    }
})

test('of two running services that avoid each other, only one moves', async (t) => {
  const c = await startCluster(1)
  const [a, b] = [await create(c, 'a'), await create(c, 'b')]
  await c.addNode('n2')
  await relabel(c, a.id, { [AVOID]: 'b' })
  await relabel(c, b.id, { [AVOID]: 'a' })
  await c.clock.advance(120_000)
  t.notDeepEqual(nodesOf(c, a.id), nodesOf(c, b.id))
  t.is(c.tasks(a.id).length + c.tasks(b.id).length, 3)
  await c.stop()
})

test('a rebalance moves a service before the one that has to run with it', async (t) => {
  const c = await startCluster(1)
  const cache = await create(c, 'cache', { [WITH]: 'web' }, { replicas: 4 })
  const web = await create(c, 'web', {}, { replicas: 4 })
  await c.addNode('n2')
  await rebalance(c)
  await c.clock.advance(60_000)
  for (const { id } of [web, cache]) t.deepEqual([c.spread(id), c.tasks(id).length], [{ n1: 2, n2: 2 }, 6])
  await c.stop()
})

test('wrong labels are refused with the remedy', async (t) => {
  const c = await startCluster(1)
  await create(c, 'a', { [WITH]: 'b' })
  await create(c, 'b', { [AVOID]: 'db' })
  const db = await create(c, 'db')
  const container = ContainerSpec.create({ image: 'nginx', labels: { [WITH]: 'db' } })
  const cases: [Labels, RegExp, ServiceOptions?][] = [
    [{ 'shoal.placement': 'pack' }, /^invalid label shoal.placement="pack": use spread or binpack$/],
    [{ 'shoal.placement': 'binpack' }, /needs a reservation: use --reserve-cpu/],
    [{ 'shoal.placement.whith': 'db' }, /^unknown label "shoal.placement.whith": use shoal.placement, /],
    [{ 'shoal.rebalance': 'no' }, /="no": use true or false$/],
    [{ [WITH]: '' }, /="": use service names, separated by commas$/],
    [{ [AVOID]: 'a b' }, /="a b": use service names/],
    [{ [AVOID]: Array.from({ length: 65 }, (_, i) => `s${i}`).join() }, /names 65 services, and the limit is 64$/],
    [{ [AVOID]: 'web' }, /names the service itself: .* --replicas-max-per-node 1$/],
    [{ [WITH]: 'WEB' }, /names the service itself: .*binpack$/],
    [{ [WITH]: 'x', [AVOID]: 'y,X' }, /^x is in both .*: remove it from one$/],
    [{ [WITH]: 'a', [AVOID]: 'b' }, /^web has to run with b .*, but web avoids b .*: remove one of the rules$/],
    [{ [WITH]: 'a,db' }, /^web has to run with b and db .*, but b avoids db /],
    [{ [WITH]: 'db' }, /does not apply to a global service/, { mode: { global: {} } }],
    [{}, /of the containers: set it on a service \(--label/, { task: { container } }],
  ]
  for (const [labels, message, options] of cases) await t.throwsAsync(create(c, 'web', labels, options), { message })
  await t.throwsAsync(relabel(c, db.id, { [WITH]: 'a' }), { message: /^db has to run with b .*, but b avoids db / })
  await c.stop()
})

test('a contradiction that could not be refused is the error of the pending task', async (t) => {
  const c = await startCluster(2)
  await create(c, 'a', { [AVOID]: 'db' })
  const web = await create(c, 'web', { [WITH]: 'a,db' })
  await create(c, 'db')
  t.regex(errorOf(c, web.id), /: web has to run with a and db .*, but a avoids db .*: remove one of the rules$/)
  await c.stop()
})
