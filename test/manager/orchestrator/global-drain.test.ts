import test, { type ExecutionContext } from 'ava'
import { NodeAvailability, Placement, UpdateConfig, UpdateOrder } from '#proto'
import { holdsNode, isWanted } from '../../../src/manager/objects/index.js'
import { RUNS, type ServiceOptions, startCluster } from '../support/cluster.js'

/** Drains n1, which has a global task and a replica that takes 15 s to start and 10 s to stop. */
async function drain(t: ExecutionContext, drainOrder: UpdateOrder, options: ServiceOptions = {}) {
  const c = await startCluster(2, { behaviours: { slow: { ...RUNS, startMs: 15_000, stopMs: 10_000 } } })
  t.teardown(() => c.stop())
  const agent = await c.createService('agent', { mode: { global: {} } })
  const app = await c.createService('app', { image: 'slow', replicas: 2, ...options })
  await c.clock.advance(20_000)
  await c.setNode('n1', { availability: NodeAvailability.DRAIN, drainOrder })
  const onNode = (id: string) => c.tasks(id).filter((task) => task.nodeId === 'n1')
  const state = async (afterMs: number) => {
    await c.clock.advance(afterMs)
    return { agents: onNode(agent).filter(isWanted).length, replicas: onNode(app).filter(holdsNode).length }
  }
  return { c, app, state }
}
const PINNED = { replicas: 1, task: { placement: Placement.create({ constraints: ['node.id==n1'] }) } }

test('a start-first drain stops a global task only after the other tasks of its node have exited', async (t) => {
  const { c, state } = await drain(t, UpdateOrder.START_FIRST)
  t.deepEqual(await state(10_000), { agents: 1, replicas: 1 })
  await c.changeLeader()
  t.deepEqual(await state(10_000), { agents: 1, replicas: 1 })
  t.deepEqual(await state(15_000), { agents: 0, replicas: 0 })
})

test('a start-first drain keeps a task whose replacements exit within the monitor period', async (t) => {
  const { c, state } = await drain(t, UpdateOrder.START_FIRST)
  c.behaviourOf = (task) => (task.nodeId === 'n1' ? RUNS : { ...RUNS, runMs: 2000 })
  t.deepEqual(await state(60_000), { agents: 1, replicas: 1 })
})

test('a stop-first drain stops a global task at once', async (t) => {
  const { state } = await drain(t, UpdateOrder.STOP_FIRST)
  t.deepEqual(await state(1000), { agents: 0, replicas: 1 })
})

test('a global task stays beside a replica that fits nowhere else, until that is removed or the node is down', async (t) => {
  for (const isRemoved of [true, false]) {
    const { c, app, state } = await drain(t, UpdateOrder.START_FIRST, PINNED)
    t.deepEqual(await state(120_000), { agents: 1, replicas: 1 })
    await (isRemoved ? c.removeService(app) : c.lose('n1'))
    t.like(await state(20_000), { agents: 0 })
  }
})

test('a drain that is cancelled leaves the global task as it is', async (t) => {
  const { c, state } = await drain(t, UpdateOrder.START_FIRST, PINNED)
  const before = c.store
    .view()
    .tasksOfNode('n1')
    .map((task) => task.id)
  await c.setNode('n1', { availability: NodeAvailability.ACTIVE })
  t.deepEqual(await state(30_000), { agents: 1, replicas: 1 })
  t.true(
    c.store
      .view()
      .tasksOfNode('n1')
      .filter(isWanted)
      .every((task) => before.includes(task.id)),
  )
})

test('a start-first drain waits five minutes at most for a longer monitor period', async (t) => {
  const { state } = await drain(t, UpdateOrder.START_FIRST, {
    spec: { update: UpdateConfig.create({ monitor: 3600e9 }) },
  })
  t.like(await state(290_000), { replicas: 1 })
  t.like(await state(60_000), { replicas: 0 })
})
