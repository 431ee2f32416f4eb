import test from 'ava'
import { type DeployRequest, NetworkSpec, Schedule, TaskState, UpdateFailureAction, UpdateOrder } from '#proto'
import { RUNS } from '../support/cluster.js'
import { annotations } from '../support/service-spec.js'
import { all, drained, lacks } from '../support/state.js'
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

test('a revision has no outcome while a manager would drop it', async (t) => {
  const s = await TestStack.create()
  await s.deploy({ web: {} })
  await s.store.update(all(lacks('m1', 'deployments'), drained('m1')))
  await s.change('web', { image: 'v2' })
  await s.clock.advance(15_000)
  t.deepEqual(s.history(), ['deploy: succeeded', 'update: unknown'])
})
