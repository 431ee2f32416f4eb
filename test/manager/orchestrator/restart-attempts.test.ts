// Only a task's own failures use restart attempts.
import test from 'ava'
import {
  ComposeOptions,
  ContainerSpec,
  HostOptions,
  NodeAvailability,
  Placement,
  RestartCondition,
  RestartPolicy,
  type Task,
  TaskState,
} from '#proto'
import { startCluster, type TestCluster } from '../support/cluster.js'

const NODE_EVENTS: Record<string, (c: TestCluster, task: Task) => Promise<void>> = {
  reboots: (c, { id }) =>
    c.store.update((tx) => {
      const task = tx.get('task', id)!
      tx.update('task', { ...task, status: { ...task.status!, state: TaskState.TASK_FAILED, isInterrupted: true } })
    }),
  drains: async (c, { nodeId }) => {
    await c.setNode(nodeId, { availability: NodeAvailability.DRAIN })
    await c.clock.advance(1_000)
    await c.setNode(nodeId, { availability: NodeAvailability.ACTIVE })
  },
  'lost nodes': async (c, { nodeId }) => {
    await c.lose(nodeId)
    await c.clock.advance(1_000)
    await c.comeBack(nodeId)
  },
  'changed node labels': async (c, { nodeId }) => {
    await c.setNode(nodeId, { labels: { closed: 'yes' } })
    await c.clock.advance(1_000)
    await c.setNode(nodeId, { labels: {} })
  },
}

for (const [name, event] of Object.entries(NODE_EVENTS))
  test(`${name} neither use restart attempts nor reset them, and need none`, async (t) => {
    const c = await startCluster(2)
    const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_ON_FAILURE, delay: 0, maxAttempts: 2 })
    const placement = Placement.create({ constraints: ['node.labels.closed!=yes'] })
    const id = await c.createService('web', { task: { restart, placement } })
    await c.clock.advance(1_000)
    for (const runningAfterCrash of [1, 1, 0]) {
      for (let i = 0; i < 3; i++) {
        const task = c.running(id)[0]!
        await event(c, task)
        await c.clock.advance(1_000)
        t.is(c.running(id).length, 1)
        t.not(c.running(id)[0]!.id, task.id)
      }
      await c.report(c.running(id)[0]!.id, TaskState.TASK_FAILED)
      await c.clock.advance(1_000)
      t.is(c.running(id).length, runningAfterCrash)
    }
    await c.stop()
  })

test('after a reboot, a replacement waits only for a delay that the service asks for', async (t) => {
  const c = await startCluster(1)
  const ids = [
    await c.createService('default', { task: { restart: null } }),
    await c.createService('delayed', { task: { restart: RestartPolicy.create({ delay: 5e9 }) } }),
  ]
  const runningAfter = async (ms: number): Promise<number[]> => {
    await c.clock.advance(ms)
    return ids.map((id) => c.running(id).length)
  }
  await c.clock.advance(1_000)
  for (const id of ids) await NODE_EVENTS.reboots!(c, c.running(id)[0]!)
  t.deepEqual(
    [await runningAfter(1_000), await runningAfter(5_000)],
    [
      [1, 0],
      [1, 1],
    ],
  )
  await c.report(c.running(ids[0]!)[0]!.id, TaskState.TASK_FAILED)
  t.deepEqual(await runningAfter(1_000), [0, 1])
  await c.stop()
})

test('with restart: "no" in a Compose project, a task that loses its node is replaced, and one that fails is not', async (t) => {
  const c = await startCluster(2)
  await c.store.update((tx) => {
    for (const node of tx.list('node'))
      tx.update('node', { ...node, description: { ...node.description!, features: ['compose-options'] } })
  })
  const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_ON_FAILURE, delay: 0 })
  const placement = Placement.create({ constraints: ['node.labels.closed!=yes'] })
  const host = HostOptions.create({ compose: ComposeOptions.create({ exitIsFinal: true }) })
  const container = ContainerSpec.create({ image: 'web', host })
  const id = await c.createService('web', { task: { restart, placement, container } })
  await c.clock.advance(1_000)
  for (const [name, event] of Object.entries(NODE_EVENTS)) {
    await event(c, c.running(id)[0]!)
    await c.clock.advance(1_000)
    t.is(c.running(id).length, 1, name)
  }
  await c.report(c.running(id)[0]!.id, TaskState.TASK_FAILED)
  await c.clock.advance(10_000)
  t.is(c.running(id).length, 0)
  await c.stop()
})
