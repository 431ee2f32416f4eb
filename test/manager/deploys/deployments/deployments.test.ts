import test from 'ava'
import {
  AccessState,
  Caller,
  ContainerSpec,
  Mount,
  MountType,
  NetworkSpec,
  NodeAvailability,
  Placement,
  PortConfig,
  PublishMode,
  SecretSpec,
  StoreSnapshot,
  TaskState,
  UpdateFailureAction,
  User,
  UserRole,
} from '#proto'
import type { Admission } from '../../../../src/manager/feature/index.js'
import { ADMISSIONS } from '../../../../src/manager/features.js'
import { RoutingTable } from '../../../../src/manager/gateway/routing-table.js'
import {
  badSpec,
  isDeploying,
  rollbackRevision,
  withDeploymentsCancelled,
} from '../../../../src/manager/objects/index.js'
import { RUNS } from '../../support/cluster.js'
import { readOnly } from '../../support/state.js'
import { annotations, type StackFile, TestStack } from './stack.js'

const ROLLBACK = { rollbackOnFailure: true }
const release = (api: string, web = api): StackFile => ({
  api: { image: api },
  web: { image: web, needs: { api: 'healthy' } },
})
const port = (publishedPort: number, publishMode: PublishMode = PublishMode.INGRESS) => ({
  endpoint: { ports: [PortConfig.create({ publishedPort, targetPort: 80, publishMode })] },
})
const resources = {
  networks: [NetworkSpec.create({ annotations: annotations('net') })],
  secrets: [SecretSpec.create({ annotations: annotations('key'), data: Buffer.from('x') })],
}

async function deployed(file = release('v1')): Promise<TestStack> {
  const s = await TestStack.create()
  if ((await s.deploy(file)) !== 'succeeded') throw new Error(JSON.stringify(s.status().steps))
  return s
}

test('services follow their dependencies, and an election does not split the revision', async (t) => {
  const s = await deployed()
  const mode = { replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } }
  await s.begin({
    ...release('v2'),
    migrate: { image: 'job', mode },
    api: { image: 'v2', needs: { migrate: 'completed_successfully' } },
  })
  await s.clock.advance(2000)
  t.deepEqual(s.images(), { api: 'v1', web: 'v1', migrate: 'job' })
  await s.clock.advance(2000)
  t.deepEqual(s.images(), { api: 'v2', web: 'v1', migrate: 'job' })
  await s.changeLeader()
  t.is(await s.finish(), 'succeeded')
  await s.clock.advance(20_000)
  t.deepEqual(s.history(), ['deploy: succeeded', 'deploy: succeeded'])
})

test('a check across services sees the result of the deployment, at acceptance and while services wait', async (t) => {
  const sameColour: Admission = {
    validateService(_, { next, otherServices }) {
      const colours = new Set([next, ...otherServices(['shared'])].map(({ spec }) => spec!.annotations!.labels.colour))
      if (colours.size > 1) throw badSpec('the colours differ')
    },
  }
  const withVolume = (image: string) => ({
    image,
    task: { container: ContainerSpec.create({ image, mounts: [readOnly('shared')] }) },
  })
  const file = (api: string, web = api, image = 'v1'): StackFile => ({
    api: { ...withVolume(api), labels: { colour: api } },
    web: { ...withVolume(image), labels: { colour: web }, needs: { api: 'healthy' } },
  })
  const s = await TestStack.create(1, [...ADMISSIONS, sameColour])
  await t.throwsAsync(s.begin(file('red', 'blue')), { message: 'service s_api: the colours differ' })
  t.is(await s.deploy({ ...file('red'), pruned: { ...withVolume('v1'), labels: { colour: 'red' } } }), 'succeeded')
  t.is(await s.deploy(file('blue')), 'succeeded')
  // The service web is unchanged.
  await t.throwsAsync(s.begin(file('green', 'blue')), { message: /the colours differ/ })
  t.is(await s.deploy(file('green', 'green', 'bad'), ROLLBACK), 'rolled_back')
  t.deepEqual(s.images(), { api: 'blue', web: 'v1' })
})

test('a request that is invalid anywhere writes nothing, and neither does a repeated one', async (t) => {
  const s = await deployed()
  const { version } = s.store
  const refused = (file: StackFile, message: RegExp) =>
    t.throwsAsync(s.submit({ ...s.request(file), ...resources }), { message })
  await refused({ a: port(81), b: port(81) }, /^service s_b: port '81' is already in use by service 's_a'/)
  await refused({ a: { networks: ['s_net'] }, b: { networks: ['other'] } }, /^service s_b: network other not found/)
  await refused({ a: { needs: { b: 'started' } }, b: { needs: { a: 'started' } } }, /depends on itself/)
  await refused({ a: { needs: { b: 'started' } } }, /which the deployment does not have/)
  await refused(
    Object.fromEntries(Array.from({ length: 10_001 }, (_, i) => [i, {}])),
    /10001 services, more than the limit/,
  )
  await s.submit({ ...s.request(release('v2')), id: s.status().deployment.id })
  t.is(s.store.version, version)
})

test('a rollback goes to the last revision that worked, which is never trimmed', async (t) => {
  const s = await deployed()
  for (let i = 0; i < 12; i++) t.is(await s.deploy(release(`bad${i}`, 'v2')), 'failed')
  t.regex(s.status().deployment.error, /^service s_api: update paused[^\n]*$/)
  t.deepEqual(s.images(), { api: 'bad11', web: 'v1' })
  t.is(s.revisions().length, 10)
  t.is(rollbackRevision(s.revisions())!.number, 1)
  await s.submit({ ...s.request({ api: { image: 'bad' }, added: { networks: ['s_net'] } }, ROLLBACK), ...resources })
  t.is(await s.finish(), 'rolled_back')
  t.deepEqual(s.images(), { api: 'v1', web: 'v1' })
  const view = s.store.view()
  t.deepEqual([view.byName('network', 's_net'), view.byName('secret', 's_key')], [null, null])
  t.is(view.list('deployment').length, 10)
  t.false(view.list('deploymentStep').some((step) => step.spec || step.previousSpec))
})

test('a first deploy is rolled back to nothing', async (t) => {
  const s = await TestStack.create()
  t.is(await s.deploy(release('v1', 'bad'), ROLLBACK), 'rolled_back')
  t.deepEqual([s.images(), s.history()], [{}, []])
})

test("another client's change supersedes a deployment without a rollback, and scaling does not", async (t) => {
  const s = await deployed()
  const id = await s.begin(release('bad'), ROLLBACK)
  await s.change('web', { image: 'v1', replicas: 2 })
  t.is(s.state(id), 'running')
  await s.change('api', { image: 'v3' })
  await s.clock.advance(30_000)
  t.deepEqual([s.state(id), s.state()], ['superseded', 'succeeded'])
  t.deepEqual(s.images(), { api: 'v3', web: 'v1' })
  t.deepEqual(s.history(), ['deploy: succeeded', 'deploy (unfinished): pending', 'update: succeeded'])
})

test('a service that an older deployment has updated since the client read it is not kept', async (t) => {
  const s = await deployed()
  const request = s.request(release('v1'))
  await s.deploy(release('v2'))
  await s.submit(request)
  t.is(await s.finish(), 'succeeded')
  t.deepEqual(s.images(), { api: 'v1', web: 'v1' })
})

test("another client's revision has an outcome, also if the service rolls itself back", async (t) => {
  for (const failureAction of [UpdateFailureAction.FAILURE_PAUSE, UpdateFailureAction.FAILURE_ROLLBACK]) {
    const s = await deployed()
    await s.change('api', { image: 'bad', update: { failureAction } })
    t.is(s.state(), 'running')
    await s.clock.advance(30_000)
    t.is(s.state(), 'failed')
    t.is(s.history()[1], 'update: failed')
    t.is(rollbackRevision(s.revisions())!.number, 1)
  }
})

test('an unchanged dependency that serves does not block, nor does an optional one that fails', async (t) => {
  const db = { replicas: 3, task: { placement: Placement.create({ maxReplicas: 1 }) } }
  const s = await deployed({ db, web: { image: 'v1' } })
  await s.setNode('n1', { availability: NodeAvailability.DRAIN })
  await s.clock.advance(20_000)
  t.is(await s.deploy({ db, web: { image: 'v2', needs: { db: 'healthy' } } }), 'succeeded')
  t.regex(s.status().steps[0]!.message, /s_db is unchanged, and has 2 of 3 tasks/)
  t.is(await s.deploy({ db: { ...db, replicas: 4 }, web: { image: 'v3', needs: { db: 'healthy?' } } }), 'failed')
  t.regex(s.status().deployment.error, /^service s_db: no suitable node/)
  t.is(s.images().web, 'v3')
  t.is(await s.deploy({ db: { ...db, replicas: 4 } }), 'failed', 'four replicas have never run')
})

test('the timeout outlasts an election, and a revision that converges later has worked', async (t) => {
  const s = await deployed()
  s.behaviours.set('slow', { ...RUNS, startMs: 60_000 })
  await s.begin(release('v1', 'slow'), { timeoutMs: 20_000 })
  await s.clock.advance(15_000)
  await s.changeLeader()
  await s.clock.advance(10_000)
  t.regex(s.status().deployment.error, /^service s_web: timeout: 0 of 1 tasks are up/)
  await s.clock.advance(60_000)
  t.is(s.history()[1], 'deploy (failed): succeeded')
})

test('a port and a domain have exactly one service after every commit, in any order of dependencies', async (t) => {
  const front = { ...port(81), labels: { 'shoal.domain': 'a.test:80' } }
  const s = await deployed({ a: front, b: port(82) })
  const counts = new Set<string>()
  s.checks.push(() => {
    const view = s.store.view()
    const { domains, errors } = new RoutingTable(view)
    const publishers = view.servicesPublishing(0, 81).filter((x) => !x.pendingDelete)
    counts.add(`${publishers.length} service with the port, ${domains.size} domain, ${errors.size} errors`)
  })
  const files: StackFile[] = [
    { a: port(82), b: front },
    { a: { ...front, needs: { b: 'healthy' } }, b: { image: 'v2' } },
    { a: { needs: { b: 'healthy' } }, b: front },
    { a: { image: 'v3' }, renamed: { ...front, needs: { a: 'healthy' } } },
  ]
  for (const file of files) {
    t.is(await s.deploy(file), 'succeeded')
    t.true(s.request(file).services.every((service) => service.unchangedAt))
  }
  t.is(await s.deploy({ a: { ...front, image: 'bad' }, renamed: {} }, ROLLBACK), 'rolled_back')
  t.is(await s.deploy({ a: { image: 'bad' }, b: { ...front, needs: { a: 'healthy' } } }), 'failed')
  t.deepEqual([...counts], ['1 service with the port, 1 domain, 0 errors'])
})

test('global services swap host ports', async (t) => {
  const on = (number: number) => ({ ...port(number, PublishMode.HOST), mode: { global: {} } })
  const s = await deployed({ a: on(81), b: on(82) })
  t.is(await s.deploy({ a: on(82), b: on(81) }), 'succeeded')
})

test('a renamed service with a volume is created when the old one has stopped', async (t) => {
  const mounts = [Mount.create({ type: MountType.VOLUME, source: 'data', target: '/data' })]
  const db = { task: { container: ContainerSpec.create({ image: 'db', mounts }) } }
  const s = await deployed({ db })
  s.behaviours.set('db', { ...RUNS, stopMs: 10_000 })
  await s.begin({ renamed: db })
  await s.clock.advance(9000)
  t.deepEqual(s.images(), {})
  t.is(await s.finish(), 'succeeded')
  t.is(s.revisions().length, 2)
})

test('the leader writes nothing for a deployer who has lost the right meanwhile', async (t) => {
  for (const change of [{ stacks: ['other'] }, { isDisabled: true }]) {
    const s = await deployed()
    const rights = { role: UserRole.DEPLOYER, stacks: ['s'] }
    const setUser = (more: object) => {
      const access = AccessState.create({ isEnabled: true, users: [User.create({ name: 'ci', ...rights, ...more })] })
      return s.store.update((tx) => tx.update('cluster', { ...tx.cluster()!, access }))
    }
    await setUser({})
    const caller = Caller.create({ user: 'ci', ...rights })
    await t.throwsAsync(s.begin({ api: port(81) }, {}, caller), { message: /--port 81/ })
    await s.begin(release('v2'), ROLLBACK, caller)
    await setUser(change)
    t.is(await s.finish(), 'rollback_failed')
    t.regex(s.status().deployment.error, /^service s_web: user ci is (disabled|not a deployer)/)
    t.deepEqual(s.images(), { api: 'v2', web: 'v1' })
  }
})

test('a restored swarm does not resume a deployment', async (t) => {
  const s = await deployed()
  await s.begin(release('v2'))
  const state = StoreSnapshot.decode(Buffer.concat([...s.store.snapshot()]))
  t.true(state.deployments.some(isDeploying))
  t.false(withDeploymentsCancelled(state).deployments.some(isDeploying))
})

test('500 services that do not fit into one Raft entry are deployed and rolled back', async (t) => {
  t.timeout(300_000)
  const labels = { text: 'x'.repeat(4000) }
  const file = (image: string) =>
    Object.fromEntries(Array.from({ length: 500 }, (_, i) => [`w${i}`, { image, labels, replicas: i < 5 ? 1 : 0 }]))
  const s = await deployed(file('v1'))
  t.is(await s.deploy(file('bad'), ROLLBACK), 'rolled_back')
  t.deepEqual(Object.values(s.images()), Array(500).fill('v1'))
})

test('a revision whose job has failed does not succeed by the rollback of the other services', async (t) => {
  const mode = { replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } }
  const s = await deployed({ ...release('v1'), migrate: { image: 'job', mode } })
  t.is(await s.deploy({ ...release('v2'), migrate: { image: 'bad', mode } }, ROLLBACK), 'rolled_back')
  await s.clock.advance(20_000)
  t.deepEqual(s.history(), ['deploy: succeeded', 'deploy (rolled back): failed'])
})

test('an update of a service that a deployment does not change neither prevents its rollback nor is undone', async (t) => {
  const s = await deployed()
  const id = await s.begin(release('v1', 'bad'), ROLLBACK)
  await s.change('api', { image: 'v3' })
  await s.clock.advance(90_000)
  t.deepEqual([s.state(id), s.state()], ['rolled_back', 'rolled_back'])
  t.deepEqual(s.images(), { api: 'v3', web: 'v1' })
})

test("a deployment's success does not cover another client's bad update", async (t) => {
  const s = await deployed()
  const id = await s.begin(release('v1', 'v2'), ROLLBACK)
  await s.clock.advance(1000)
  await s.change('api', { image: 'bad' })
  await s.clock.advance(90_000)
  t.deepEqual([s.state(id), s.state()], ['succeeded', 'failed'])
  t.deepEqual(s.history(), ['deploy: succeeded', 'deploy: failed'])
})

test('a stack that has begun to crash after its deployment is not reported as a success', async (t) => {
  const s = await TestStack.create()
  s.behaviours.set('late', { ...RUNS, runMs: 15_000, end: TaskState.TASK_FAILED })
  const file = { web: { image: 'late' } }
  t.is(await s.deploy(file), 'succeeded')
  await s.clock.advance(70_000)
  const states = new Set<string>()
  for (let i = 0; i < 30; i++) {
    await s.clock.advance(1000)
    states.add(s.state())
  }
  t.deepEqual([...states].sort(), ['failed', 'running'])
  t.is(await s.deploy(file), 'failed')
})
