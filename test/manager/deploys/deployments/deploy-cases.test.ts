import test from 'ava'
import {
  ConfigSpec,
  ContainerSpec,
  type DeployRequest,
  NetworkSpec,
  PortConfig,
  PublishMode,
  RevisionOutcome,
  Schedule,
  type StackRevision,
  TaskState,
  UpdateFailureAction,
  UpdateOrder,
} from '#proto'
import { supersedeDeployment } from '../../../../src/manager/deploys/index.js'
import { RUNS } from '../../support/cluster.js'
import { annotations } from '../../support/service-spec.js'
import { mount } from '../../support/state.js'
import { TestStack } from './stack.js'

test('a malformed request for a deployment is refused, and changes nothing', async (t) => {
  const s = await TestStack.create()
  const request = s.request({ web: {} })
  for (const [fields, message] of [
    [{ id: 'current' }, /invalid deployment ID/],
    [{ stack: 'other' }, /s_web needs the label/],
    [{ services: [...request.services, ...s.request({ web: {} }).services] }, /s_web is listed twice/],
    [s.request({ db: {}, web: { needs: { db: 'ready' } } }), /invalid condition "service_ready"/],
  ] as [Partial<DeployRequest>, RegExp][])
    await t.throwsAsync(s.submit({ ...request, ...fields }), { message })
  t.throws(() => s.status(), { message: /stack s not found/ })
  await s.submit(request)
  await t.throwsAsync(s.submit({ ...request, stack: 'other' }), { message: /another stack has a deployment/ })
  t.throws(() => s.status('unknown'), { message: /has no deployment unknown/ })
})

test('a deploy replaces a service whose mode has changed', async (t) => {
  const s = await TestStack.create()
  await s.deploy({ web: {} })
  t.is(await s.deploy({ web: { mode: { global: {} } } }), 'succeeded')
  t.is(s.running(s.named('web')!.id).length, 3)
})

test('a rollback does not run the previous version of a global job again, but restores a scheduled one', async (t) => {
  const s = await TestStack.create()
  const deploy = async (image: string, web: string): Promise<void> => {
    const mode = { globalJob: {} }
    const request = s.request(
      {
        once: { image, mode },
        nightly: { image, mode, spec: { schedule: Schedule.create({ cron: '0 3 * * *' }) } },
        web: { image: web },
      },
      { rollbackOnFailure: true },
    )
    await s.submit({
      ...request,
      services: request.services.map((entry) => ({ ...entry, spec: { ...entry.spec!, update: null } })),
    })
    await s.finish()
  }
  await deploy('job1', 'v1')
  await deploy('job2', 'bad')
  t.deepEqual(s.images(), { once: 'job2', nightly: 'job1', web: 'v1' })
})

test('a rollback ends although another service uses a network that the deploy has created', async (t) => {
  const s = await TestStack.create()
  await s.deploy({ web: {} })
  const networks = ['used', 'unused'].map((name) => NetworkSpec.create({ annotations: annotations(`s_${name}`) }))
  await s.submit({ ...s.request({ web: { image: 'bad' } }, { rollbackOnFailure: true }), networks })
  await s.createService('other', { networks: [s.store.view().byName('network', 's_used')!.id] })
  t.regex(await s.finish(), /^rolled.back$/)
  t.truthy(s.store.view().byName('network', 's_used'))
  t.falsy(s.store.view().byName('network', 's_unused'))
})

test('a deploy of an unchanged file waits for a forced update in progress, and fails with it', async (t) => {
  const s = await TestStack.create()
  const file = {
    web: { image: 'v1', replicas: 2, update: { order: UpdateOrder.START_FIRST } },
    proxy: { needs: { web: 'healthy' } },
  }
  await s.deploy({ web: file.web })
  s.behaviours.set('v1', { ...RUNS, startMs: 5000, failsIn: TaskState.TASK_STARTING })
  await s.change('web', { ...file.web, task: { forceUpdate: 1 } })
  await s.clock.advance(1000)
  t.is(await s.deploy(file), 'failed')
  t.deepEqual(s.images(), { web: 'v1' })
})

test('scaling does not make a partly deployed release the target of a rollback', async (t) => {
  const s = await TestStack.create()
  const update = { failureAction: UpdateFailureAction.FAILURE_ROLLBACK }
  await s.deploy({ web: { image: 'v1' }, db: { image: 'v1', update } })
  t.is(await s.deploy({ web: { image: 'v2' }, db: { image: 'bad', update } }), 'failed')
  await s.change('web', { image: 'v2', replicas: 2 })
  await s.clock.advance(15_000)
  await s.deploy({ web: { image: 'bad' }, db: { image: 'v1', update } }, { rollbackOnFailure: true })
  t.deepEqual(s.images(), { web: 'v1', db: 'v1' })
})

for (const [title, change] of [
  [
    'creation',
    (s: TestStack) => s.store.update((tx) => supersedeDeployment(tx, { from: null, to: s.specOf('db', {}) }, null)),
  ],
  [
    'removal',
    (s: TestStack) => s.store.update((tx) => supersedeDeployment(tx, { from: s.specOf('db', {}), to: null }, null)),
  ],
] as const)
  test(`the ${title} of a service by another client supersedes a deployment`, async (t) => {
    const s = await TestStack.create()
    const id = await s.begin({ web: {} })
    await change(s)
    t.deepEqual([s.state(id), s.status(id).deployment.error], ['superseded', `the ${title} of service s_db`])
  })

test('a service that is refused after the deploy was accepted fails alone', async (t) => {
  const s = await TestStack.create()
  await s.begin({ db: {}, web: { needs: { db: 'healthy' } }, api: { needs: { db: 'healthy' } } })
  await s.createService('s_web')
  t.is(await s.finish(), 'failed')
  t.regex(s.status().deployment.error, /^service s_web: [^\n]*$/)
  t.deepEqual(Object.keys(s.images()).sort(), ['api', 'db'])
})

test('a deploy continues after the store has refused to write its services', async (t) => {
  const s = await TestStack.create()
  s.checks.push(({ events }) => {
    s.log.refuse ||= events.some(({ kind, action }) => kind === 'deployment' && action === 'create')
  })
  await s.begin({ web: {} })
  await s.clock.advance(2000)
  t.deepEqual(s.images(), {})
  s.log.refuse = false
  t.is(await s.finish(), 'succeeded')
})

test('a deploy stores a new registry login for an unchanged service, and a rollback keeps it', async (t) => {
  const s = await TestStack.create()
  const withLogin = (image: string, registryAuth: string) => ({
    web: { image, task: { container: ContainerSpec.create({ image, pullOptions: { registryAuth } }) } },
  })
  await s.deploy(withLogin('v1', 'first'))
  await s.deploy(withLogin('v1', 'second'))
  await s.deploy(withLogin('bad', 'third'), { rollbackOnFailure: true })
  t.like(s.named('web')!.spec!.task!.container, { image: 'v1', pullOptions: { registryAuth: 'second' } })
})

test('a rollback keeps the networks and configs that the stack had before', async (t) => {
  const s = await TestStack.create()
  const objects = {
    networks: [NetworkSpec.create({ annotations: annotations('s_net') })],
    configs: [ConfigSpec.create({ annotations: annotations('s_site'), data: Buffer.from('a') })],
  }
  for (const image of ['v1', 'bad']) {
    await s.submit({ ...s.request({ web: { image } }, { rollbackOnFailure: true }), ...objects })
    await s.finish()
  }
  t.truthy(s.store.view().byName('network', 's_net'))
  t.truthy(s.store.view().byName('config', 's_site'))
})

test('a stack keeps its history if a deploy is superseded between the removal and the creation of its only service', async (t) => {
  const s = await TestStack.create()
  const db = { task: { container: ContainerSpec.create({ image: 'db', mounts: [mount('s_data')] }) } }
  s.behaviours.set('db', { ...RUNS, stopMs: 5000 })
  await s.deploy({ old: db })
  await s.begin({ renamed: db })
  await s.clock.advance(1000)
  t.deepEqual(s.images(), {})
  await s.deploy({ renamed: { image: 'bad' } }, { rollbackOnFailure: true })
  t.deepEqual(s.images(), { old: 'db' })
})

test('while global services swap host ports, no task waits for a port', async (t) => {
  const s = await TestStack.create()
  const on = (publishedPort: number) => ({
    mode: { global: {} },
    endpoint: { ports: [PortConfig.create({ targetPort: 80, publishedPort, publishMode: PublishMode.HOST })] },
  })
  await s.deploy({ a: on(80), b: on(81) })
  const errors = new Set<string>()
  s.checks.push(({ events }) => {
    for (const { kind, object } of events) if (kind === 'task' && object.status?.err) errors.add(object.status.err)
  })
  t.is(await s.deploy({ a: on(81), b: on(80) }), 'succeeded')
  t.deepEqual([...errors], [])
})

test('the outcome of a revision does not overwrite a change of it that is still being committed', async (t) => {
  const s = await TestStack.create()
  await s.deploy({ web: {} })
  const write = (fields: Partial<StackRevision>) =>
    s.store.update((tx) => tx.update('stackRevision', { ...tx.list('stackRevision')[0]!, ...fields }))
  await write({ outcome: RevisionOutcome.OUTCOME_PENDING })
  s.log.hold()
  const replaced = write({ description: 'replaced' })
  await s.clock.advance(2000)
  s.log.release()
  await replaced
  await s.clock.advance(3000)
  t.deepEqual(s.history(), ['replaced: succeeded'])
})
