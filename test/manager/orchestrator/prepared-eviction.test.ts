// A task that leaves its node keeps running until its successor has the image.
import test, { type ExecutionContext } from 'ava'
import { NodeAvailability, Placement, TaskState, UpdateOrder } from '#proto'
import { isWanted } from '../../../src/manager/objects/index.js'
import { PREPARE_TIMEOUT_MS } from '../../../src/manager/orchestrator/prepared-eviction.js'
import { type Behaviour, RUNS, type ServiceOptions, startCluster, type TestCluster } from '../support/cluster.js'

const PULL_MS = 60_000

/** Runs one task. `behaviour` is that of the later ones. */
async function serving(t: ExecutionContext, behaviour: Partial<Behaviour>, options: ServiceOptions = {}) {
  const c = await startCluster(2)
  t.teardown(() => c.stop())
  const id = await c.createService('web', { image: 'web', replicas: 1, ...options })
  await c.clock.advance(10_000)
  c.behaviours.set('web', { ...RUNS, ...behaviour })
  const old = c.running(id)[0]!
  const isOldWanted = (): boolean => isWanted(c.store.view().get('task', old.id)!)
  return { c, id, old, isOldWanted }
}

const drain = (c: TestCluster, nodeId: string) => c.setNode(nodeId, { availability: NodeAvailability.DRAIN })

for (const cause of ['drain', 'reboot', 'move to its stack'])
  test(`in a ${cause}, the old task is stopped after the pull, and before the new one starts`, async (t) => {
    const { c, id, old, isOldWanted } = await serving(t, { prepareMs: PULL_MS, stopMs: 5000 })
    const request = { replace: UpdateOrder.STOP_FIRST, isMisplaced: cause !== 'reboot' }
    if (cause === 'reboot') await c.setNode(old.nodeId, { availability: NodeAvailability.PAUSE })
    if (cause === 'drain') await drain(c, old.nodeId)
    else await c.store.update((tx) => tx.update('task', { ...tx.get('task', old.id)!, ...request }))
    await c.clock.advance(PULL_MS / 2)
    await c.changeLeader()
    await c.clock.advance(PULL_MS / 2 - 1000)
    t.true(isOldWanted())
    await c.clock.advance(3000)
    t.deepEqual(c.running(id), [])
    await c.clock.advance(5000)
    t.is(c.running(id).length, 1)
    t.is(c.tasks(id).length, 2)
  })

const ONLY_N1 = { task: { placement: Placement.create({ constraints: ['node.id==n1'] }) } }
const OBSTACLES: Record<string, [waitMs: number, Partial<Behaviour>, ServiceOptions?]> = {
  'the pull fails': [1000, { failsIn: TaskState.TASK_PREPARING }],
  'the pull hangs': [PREPARE_TIMEOUT_MS + 1000, { prepareMs: 10 * PREPARE_TIMEOUT_MS }],
  'no other node fits': [1000, {}, ONLY_N1],
}
for (const [title, [waitMs, behaviour, options]] of Object.entries(OBSTACLES))
  test(`if ${title}, the drain still stops the task`, async (t) => {
    const { c, old, isOldWanted } = await serving(t, behaviour, options)
    await drain(c, old.nodeId)
    await c.clock.advance(waitMs)
    t.false(isOldWanted())
  })

test('a drain that is cancelled during the pull keeps the old task alone', async (t) => {
  const { c, id, old } = await serving(t, { prepareMs: PULL_MS })
  await drain(c, old.nodeId)
  await c.clock.advance(5000)
  await c.setNode(old.nodeId, { availability: NodeAvailability.ACTIVE })
  await c.clock.advance(2 * PULL_MS)
  t.like(c.tasks(id).filter(isWanted), [{ id: old.id }])
  t.is(c.tasks(id).filter(isWanted).length, 1)
})
