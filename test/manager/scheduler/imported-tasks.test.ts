import test from 'ava'
import { NodeAvailability, Placement, ResourceRequirements, Resources, TaskState } from '#proto'
import { IMPORTED_SLOTS_LABEL_PREFIX } from '../../../src/common/index.js'
import { checkPlannedTasks } from '../../../src/manager/index.js'
import { startCluster } from '../support/cluster.js'

test('imported slots keep their numbers and nodes through restarts, and other slots wait for the end', async (t) => {
  const c = await startCluster(3)
  await c.setNode('n2', { labels: { [`${IMPORTED_SLOTS_LABEL_PREFIX}db`]: '7' } })
  await c.setNode('n3', { labels: { [`${IMPORTED_SLOTS_LABEL_PREFIX}db`]: '1,4' } })
  const id = await c.createService('db', { replicas: 4 })
  const places = async () => {
    await c.clock.advance(10_000)
    return c
      .running(id)
      .map((task) => `${task.slot} ${task.nodeId}`)
      .sort()
  }
  t.deepEqual(await places(), ['1 n3', '4 n3', '7 n2'])
  for (const task of c.running(id)) await c.report(task.id, TaskState.TASK_FAILED)
  await c.changeLeader()
  t.deepEqual(await places(), ['1 n3', '4 n3', '7 n2'])
  for (const node of ['n2', 'n3']) await c.setNode(node, { labels: {} })
  t.deepEqual(await places(), ['1 n3', '2 n1', '4 n3', '7 n2'])
  await c.stop()
})

test("planned tasks are checked together and beside the cluster's own, and a paused node takes them", async (t) => {
  const c = await startCluster(1)
  const resources = ResourceRequirements.create({ reservations: Resources.create({ nanoCpus: 5e9 }) })
  await c.createService('own', { task: { resources } })
  await c.clock.advance(1_000)
  for (const node of ['n2', 'n3']) await c.addNode(node)
  await c.setNode('n2', { availability: NodeAvailability.PAUSE })
  await c.setNode('n3', { availability: NodeAvailability.DRAIN })
  const view = c.store.view()
  const reasons = (task: object, ...nodeIds: string[]) =>
    checkPlannedTasks({ nodes: view.list('node'), services: view.list('service'), tasks: view.list('task') }, [
      { spec: c.serviceSpec('db', { task }), nodeIds },
    ]).map(({ reason }) => reason)
  const full = 'insufficient resources (5 CPUs wanted, 3 of 8 free)'
  t.deepEqual(reasons({ resources }, 'n2'), [])
  t.deepEqual(reasons({ resources }, 'n1'), [full])
  t.deepEqual(reasons({ resources }, 'n2', 'n2'), [full, full])
  t.regex(reasons({}, 'n3', 'n4').join(), /drained.*no such node/)
  t.deepEqual(reasons({ placement: Placement.create({ constraints: ['node.hostname==n1'] }) }, 'n1', 'n2'), [
    'scheduling constraints not satisfied (node.hostname==n1: it is "n2")',
  ])
  await c.stop()
})
