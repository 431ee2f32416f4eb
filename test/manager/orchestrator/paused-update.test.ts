import test, { type ExecutionContext } from 'ava'
import {
  AnySpec,
  ContainerSpec,
  EndpointSpec,
  NodeAvailability,
  PortConfig,
  PublishMode,
  Secret,
  SecretReference,
  ServiceAction,
  type ServiceSpec,
  type Task,
  TaskState,
  UpdateConfig,
  UpdateFailureAction,
  UpdateOrder,
  UpdateRequest,
  UpdateState,
} from '#proto'
import { ServiceControl } from '../../../src/manager/control/services.js'
import { isWanted } from '../../../src/manager/objects/index.js'
import { RUNS, type ServiceOptions, startCluster, type TestCluster } from '../support/cluster.js'

const { START_FIRST, STOP_FIRST } = UpdateOrder
const GLOBAL = { mode: { global: {} } }

const withImage =
  (image: string, order: UpdateOrder = START_FIRST) =>
  (spec: ServiceSpec): ServiceSpec => ({
    ...spec,
    update: UpdateConfig.create({ parallelism: 1, order }),
    task: { ...spec.task!, container: ContainerSpec.create({ image }) },
  })

/** A service of the image nginx, whose update to the image "bad" has paused. */
async function paused(t: ExecutionContext, options: ServiceOptions, update = withImage('bad')) {
  const c = await startCluster(2, { behaviours: { bad: { ...RUNS, failsIn: TaskState.TASK_STARTING } } })
  t.teardown(() => c.stop())
  await c.store.update((tx) => tx.create('secret', Secret.create({ id: 'password' })))
  const id = await c.createService('web', options)
  await c.clock.advance(10_000)
  await c.updateService(id, update)
  await c.clock.advance(20_000)
  t.is(c.updateState(id), UpdateState.UPDATE_PAUSED)
  return { c, id }
}

const imageOf = (task: Task): string => task.spec!.container!.image

async function settledImages(c: TestCluster, id: string): Promise<string[]> {
  await c.clock.advance(20_000)
  return c.running(id).map(imageOf)
}

const EVENTS: Record<string, (c: TestCluster, task: Task) => Promise<void>> = {
  exits: (c, task) => c.report(task.id, TaskState.TASK_FAILED),
  'loses its node for a while': async (c, task) => {
    await c.lose(task.nodeId)
    await c.clock.advance(1000)
    await c.comeBack(task.nodeId)
  },
  'is drained start-first': async (c, task) => {
    await c.setNode(task.nodeId, { availability: NodeAvailability.DRAIN, drainOrder: START_FIRST })
    await c.clock.advance(6000)
    await c.setNode(task.nodeId, { availability: NodeAvailability.ACTIVE })
  },
  'is stopped and started': async (c, task) => {
    await c.operate(task.serviceId, ServiceAction.SERVICE_STOP)
    await c.clock.advance(1000)
    await c.operate(task.serviceId, ServiceAction.SERVICE_START)
  },
}
for (const [name, happen] of Object.entries(EVENTS))
  test(`while an update is paused, an old task that ${name} is replaced by the old version`, async (t) => {
    for (const options of [{ replicas: 2 }, GLOBAL]) {
      const { c, id } = await paused(t, options)
      for (let round = 0; round < 7; round++)
        for (const { id: taskId } of c.running(id)) {
          const task = c.running(id).find((x) => x.id === taskId) ?? c.running(id)[0]!
          await happen(c, task)
          t.deepEqual(await settledImages(c, id), ['nginx', 'nginx'])
          t.false(c.running(id).some((x) => x.id === task.id))
          await c.changeLeader()
        }
      t.is(c.updateState(id), UpdateState.UPDATE_PAUSED)
    }
  })

test('a rollback keeps a restarted old task, and a corrected update replaces it', async (t) => {
  const { c, id } = await paused(t, {})
  await c.report(c.running(id)[0]!.id, TaskState.TASK_FAILED)
  await c.clock.advance(10_000)
  const restarted = c.running(id)[0]!.id
  await c.rollBack(id)
  await c.clock.advance(10_000)
  t.is(c.running(id)[0]!.id, restarted)
  await c.updateService(id, withImage('v2'))
  t.deepEqual(await settledImages(c, id), ['v2'])
})

test('a node that joins while an update is paused gets the old version of a global service', async (t) => {
  const { c, id } = await paused(t, GLOBAL)
  await c.addNode('n3')
  t.deepEqual(await settledImages(c, id), ['nginx', 'nginx', 'nginx'])
})

test('with stop-first, the updated slot keeps the new version, and the others keep their host port', async (t) => {
  const endpointOf = (publishedPort: number): EndpointSpec =>
    EndpointSpec.create({
      ports: [PortConfig.create({ publishMode: PublishMode.HOST, targetPort: 80, publishedPort })],
    })
  const update = (spec: ServiceSpec): ServiceSpec => ({
    ...withImage('bad', STOP_FIRST)(spec),
    endpoint: endpointOf(81),
  })
  const { c, id } = await paused(t, { replicas: 2, endpoint: endpointOf(80) }, update)
  await c.report(c.running(id)[0]!.id, TaskState.TASK_FAILED)
  await c.clock.advance(20_000)
  const wanted = c.tasks(id).filter(isWanted)
  t.deepEqual(wanted.map((task) => `${imageOf(task)} ${task.endpoint!.ports[0]!.publishedPort}`).sort(), [
    'bad 81',
    'nginx 80',
  ])
})

test('an old task whose secret was removed is replaced by the new version', async (t) => {
  const secrets = [SecretReference.create({ secretId: 'password' })]
  const { c, id } = await paused(t, { task: { container: ContainerSpec.create({ image: 'nginx', secrets }) } })
  await c.store.update((tx) => tx.remove('secret', 'password'))
  await c.report(c.running(id)[0]!.id, TaskState.TASK_FAILED)
  await c.clock.advance(1000)
  t.deepEqual(c.tasks(id).filter(isWanted).map(imageOf), ['bad'])
})

/** Sends an update through the control API. */
async function submit(c: TestCluster, id: string, change = (spec: ServiceSpec) => spec): Promise<void> {
  const { meta, spec } = c.service(id)
  const request = UpdateRequest.create({ id, version: meta!.version, spec: AnySpec.create({ service: change(spec!) }) })
  await new ServiceControl(c.store, c.clock, []).update(request)
}

test('a broken update that is repeated pauses again, stops no other task, and completes once its cause is gone', async (t) => {
  for (const order of [STOP_FIRST, START_FIRST])
    for (const options of [{ replicas: 1 }, { replicas: 3 }, GLOBAL]) {
      const { c, id } = await paused(t, options, withImage('bad', order))
      const old = c.running(id).map((task) => task.id)
      for (const requests of [1, 2]) {
        for (let i = 0; i < requests; i++) await submit(c, id)
        t.is(c.updateState(id), UpdateState.UPDATE_UPDATING)
        await c.clock.advance(20_000)
        t.is(c.updateState(id), UpdateState.UPDATE_PAUSED)
      }
      t.deepEqual(
        c.running(id).map((task) => task.id),
        old,
      )
      t.is(c.service(id).previousSpec!.task!.container!.image, 'nginx')
      c.behaviours.set('bad', RUNS)
      await submit(c, id)
      await c.clock.advance(60_000)
      t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
      t.deepEqual(c.running(id).map(imageOf), Array('replicas' in options ? options.replicas : 2).fill('bad'))
    }
})

test('scaling, or a repeat while the failing task runs for a moment, does not hide a paused update', async (t) => {
  const scale = (spec: ServiceSpec): ServiceSpec => ({ ...spec, mode: { ...spec.mode!, replicated: { replicas: 2 } } })
  for (const change of [scale, undefined]) {
    const { c, id } = await paused(t, {}, withImage('bad', STOP_FIRST))
    c.behaviours.set('bad', { ...RUNS, runMs: 2000, end: TaskState.TASK_FAILED })
    while (c.running(id).length === 0) await c.clock.advance(500)
    await submit(c, id, change)
    await c.clock.advance(20_000)
    t.is(c.updateState(id), UpdateState.UPDATE_PAUSED)
  }
})

test('an update pauses instead of rolling back to a version whose secret is gone', async (t) => {
  const secrets = [SecretReference.create({ secretId: 'removed', secretName: 'key' })]
  const update = UpdateConfig.create({ parallelism: 1, failureAction: UpdateFailureAction.FAILURE_ROLLBACK })
  const options = { task: { container: ContainerSpec.create({ image: 'nginx', secrets }) } }
  const { c, id } = await paused(t, options, (spec) => ({ ...withImage('bad')(spec), update }))
  t.regex(c.service(id).updateStatus!.message, /not rolled back, since this has been removed: secret key$/)
})
