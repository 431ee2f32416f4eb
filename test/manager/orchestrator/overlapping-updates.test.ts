import test, { type ExecutionContext } from 'ava'
import {
  AnySpec,
  ContainerSpec,
  type ServiceSpec,
  TaskState,
  UpdateConfig,
  UpdateFailureAction,
  UpdateRequest,
  UpdateState,
} from '#proto'
import { ServiceControl } from '../../../src/manager/control/services.js'
import { RUNS, startCluster, type TestCluster } from '../support/cluster.js'

const { FAILURE_PAUSE, FAILURE_ROLLBACK } = UpdateFailureAction
const UNHEALTHY = { ...RUNS, startMs: 10_000, failsIn: TaskState.TASK_STARTING }

const withImage =
  (image: string) =>
  (spec: ServiceSpec): ServiceSpec => ({
    ...spec,
    task: { ...spec.task!, container: ContainerSpec.create({ image }) },
  })
const scaled = (spec: ServiceSpec): ServiceSpec => ({ ...spec, mode: { ...spec.mode!, replicated: { replicas: 4 } } })

async function submit(c: TestCluster, id: string, change: (spec: ServiceSpec) => ServiceSpec): Promise<void> {
  const { meta, spec } = c.service(id)
  const request = UpdateRequest.create({ id, version: meta!.version, spec: AnySpec.create({ service: change(spec!) }) })
  await new ServiceControl(c.store, c.clock, []).update(request)
  await c.clock.advance(2000)
}

/** A service of nginx, two seconds into an update to an image whose tasks fail after ten. */
async function updating(t: ExecutionContext, replicas: number, failureAction: UpdateFailureAction) {
  const c = await startCluster(2, { behaviours: { bad: UNHEALTHY, worse: UNHEALTHY } })
  t.teardown(() => c.stop())
  const update = UpdateConfig.create({ parallelism: 1, failureAction })
  const id = await c.createService('web', { replicas, spec: { update } })
  // The control API creates a service with this version.
  await c.store.update((tx) => tx.update('service', { ...tx.get('service', id)!, specVersion: { index: 0 } }))
  await c.clock.advance(10_000)
  await submit(c, id, withImage('bad'))
  t.is(c.updateState(id), UpdateState.UPDATE_UPDATING)
  return { c, id }
}

async function settledImages(c: TestCluster, id: string): Promise<string[]> {
  await c.clock.advance(120_000)
  return c.running(id).map((task) => task.spec!.container!.image)
}

test('a bad update that is scaled meanwhile is rolled back to the working version, with the new number', async (t) => {
  for (const replicas of [1, 3]) {
    const { c, id } = await updating(t, replicas, FAILURE_ROLLBACK)
    await submit(c, id, scaled)
    t.deepEqual(await settledImages(c, id), Array(4).fill('nginx'))
    t.is(c.updateState(id), UpdateState.ROLLBACK_COMPLETED)
  }
})

test('after a paused update was scaled, a rollback returns to the working version', async (t) => {
  const { c, id } = await updating(t, 3, FAILURE_PAUSE)
  await c.clock.advance(30_000)
  t.is(c.updateState(id), UpdateState.UPDATE_PAUSED)
  await submit(c, id, scaled)
  await c.rollBack(id)
  t.deepEqual(await settledImages(c, id), Array(4).fill('nginx'))
})

test('an automatic rollback skips a version whose update never completed, but not one that did', async (t) => {
  const { c, id } = await updating(t, 2, FAILURE_ROLLBACK)
  await submit(c, id, withImage('worse'))
  t.deepEqual(await settledImages(c, id), ['nginx', 'nginx'])
  await submit(c, id, withImage('v2'))
  await c.clock.advance(30_000)
  await submit(c, id, withImage('bad'))
  t.deepEqual(await settledImages(c, id), ['v2', 'v2'])
})
