// Services while the leader's wall clock is set ahead or back.

import test from 'ava'
import {
  NodeAvailability,
  RestartCondition,
  RestartPolicy,
  type ServiceSpec,
  TaskState,
  UpdateConfig,
  UpdateFailureAction,
  UpdateOrder,
  UpdateState,
} from '#proto'
import { byCreation, createdMs, millis } from '../../../src/manager/objects/index.js'
import { ignoresClockSteps } from '../support/clock-steps.js'
import { MS, RUNS, startCluster, type TestCluster } from '../support/cluster.js'

const HOUR_MS = 3_600_000
const BEHAVIOURS = { v2: RUNS, crashes: { ...RUNS, runMs: 4_000, end: TaskState.TASK_FAILED } }

/** Three replicas that run since ten seconds. The clock is still an hour ahead. */
async function ahead(): Promise<{ c: TestCluster; id: string }> {
  const c = await startCluster(2, { behaviours: BEHAVIOURS })
  c.clock.offsetMs = HOUR_MS
  const id = await c.createService('web', { replicas: 3 })
  await c.clock.advance(10_000)
  return { c, id }
}

const withImage =
  (image: string, order: UpdateOrder) =>
  (spec: ServiceSpec): ServiceSpec => ({
    ...spec,
    update: UpdateConfig.create({
      parallelism: 1,
      order,
      delay: 2_000 * MS,
      monitor: 5_000 * MS,
      failureAction: UpdateFailureAction.FAILURE_PAUSE,
    }),
    task: { ...spec.task!, container: { ...spec.task!.container!, image } },
  })
const images = (c: TestCluster, id: string): string[] => c.running(id).map((task) => task.spec!.container!.image)

for (const [name, order] of [
  ['start-first', UpdateOrder.START_FIRST],
  ['stop-first', UpdateOrder.STOP_FIRST],
] as const)
  test(`a ${name} update completes, whenever the clock is set back during it`, async (t) => {
    for (let afterMs = 0; afterMs < 12_000; afterMs += 1_000) {
      const { c, id } = await ahead()
      await c.updateService(id, withImage('v2', order))
      await c.clock.advance(afterMs)
      c.clock.offsetMs = 0
      await c.clock.advance(60_000)
      t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED, `after ${afterMs} ms`)
      t.deepEqual(images(c, id), ['v2', 'v2', 'v2'])
    }
  })

test('a failing update pauses and keeps the old tasks, whenever the clock is set back', async (t) => {
  for (const afterMs of [-1, 0, 2_000]) {
    const { c, id } = await ahead()
    if (afterMs < 0) c.clock.offsetMs = 0
    await c.updateService(id, withImage('crashes', UpdateOrder.START_FIRST))
    await c.clock.advance(Math.max(0, afterMs))
    c.clock.offsetMs = 0
    await c.clock.advance(60_000)
    t.is(c.updateState(id), UpdateState.UPDATE_PAUSED, `after ${afterMs} ms`)
    t.deepEqual(images(c, id), ['nginx', 'nginx', 'nginx'])
  }
})

test('a restart delay ends although the clock is set back during it', async (t) => {
  const { c, id } = await ahead()
  const failed = c.running(id)[0]!
  await c.report(failed.id, TaskState.TASK_FAILED)
  await c.clock.advance(1_000)
  c.clock.offsetMs = 0
  await c.clock.advance(15_000)
  t.is(c.running(id).length, 3)
  const slot = c.tasks(id).filter((task) => task.slot === failed.slot)
  t.is(slot.sort(byCreation)[0]!.id, failed.id)
  t.true(c.tasks(id).every((task) => createdMs(task) <= c.clock.now()))
})

test('a start-first drain gives each task of the node one successor after the clock was set back', async (t) => {
  const { c, id } = await ahead()
  c.clock.offsetMs = 0
  const { nodeId } = c.running(id)[0]!
  const leaving = c.running(id).filter((task) => task.nodeId === nodeId).length
  await c.store.update((tx) => {
    const node = tx.get('node', nodeId)!
    const drained = { availability: NodeAvailability.DRAIN, drainOrder: UpdateOrder.START_FIRST }
    tx.update('node', { ...node, spec: { ...node.spec!, ...drained } })
  })
  await c.clock.advance(15_000)
  t.is(c.running(id).filter((task) => task.nodeId !== nodeId).length, 3)
  t.is(c.tasks(id).length, 3 + leaving)
})

const twoNodes = () => startCluster(2, { behaviours: BEHAVIOURS })

test('restart delays and windows ignore steps of the clock', (t) =>
  ignoresClockSteps(t, twoNodes, async (c) => {
    const id = await c.createService('web', { replicas: 0, image: 'crashes' })
    const condition = RestartCondition.RESTART_ANY
    const restart = RestartPolicy.create({ condition, delay: 8_000 * MS, maxAttempts: 2, window: 60_000 * MS })
    const { mode } = c.serviceSpec('web', { replicas: 1 })
    await c.updateService(id, (spec) => ({ ...spec, mode, task: { ...spec.task!, restart } }))
    await c.clock.advance(60_000)
    t.is(c.tasks(id).length, 3)
  }))

test('an update ignores steps of the clock, and shows wall times', (t) =>
  ignoresClockSteps(t, twoNodes, async (c) => {
    const id = await c.createService('web', { replicas: 3 })
    await c.clock.advance(10_000)
    await c.updateService(id, withImage('v2', UpdateOrder.START_FIRST))
    await c.clock.advance(200)
    t.true(Math.abs(millis(c.service(id).updateStatus!.startedAt) - c.clock.now()) <= 200)
    await c.clock.advance(60_000)
    t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
  }))
