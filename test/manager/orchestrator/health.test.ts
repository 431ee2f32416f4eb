import test, { type ExecutionContext } from 'ava'
import {
  AnySpec,
  Caller,
  Mount,
  MountType,
  NodeMaintenance,
  Placement,
  RestartCondition,
  RestartPolicy,
  ServiceAction,
  type ServiceSpec,
  TaskState,
  UpdateConfig,
  UpdateFailureAction,
  UpdateRequest,
  UpdateState,
  UserRole,
} from '#proto'
import { runAtOnce } from '../../../src/common/index.js'
import { ServiceControl } from '../../../src/manager/control/services.js'
import { type ConditionScope, serviceCondition } from '../../../src/manager/derived-state/index.js'
import { MS, RUNS, type ServiceOptions, startCluster } from '../support/cluster.js'

const { FAILURE_PAUSE, FAILURE_ROLLBACK } = UpdateFailureAction
const BAD = { ...RUNS, runMs: 6000, end: TaskState.TASK_FAILED }
const withContainer = (s: ServiceSpec, change: object): ServiceSpec => ({
  ...s,
  task: { ...s.task!, container: { ...s.task!.container!, ...change } },
})

async function setup(
  t: ExecutionContext,
  options: ServiceOptions = {},
  failureAction: UpdateFailureAction = FAILURE_PAUSE,
  history = 5,
) {
  const c = await startCluster(2, { behaviours: { bad: BAD, worse: BAD, once: { ...RUNS, runMs: 1000 } }, history })
  t.teardown(() => c.stop())
  const update = UpdateConfig.create({ parallelism: 1, monitor: 10_000 * MS, failureAction })
  const id = await c.createService('web', { ...options, spec: { update, ...options.spec } })
  /** The condition after so many seconds. */
  const after = async (seconds: number, scope?: ConditionScope) => {
    await c.clock.advance(seconds * 1000)
    return runAtOnce(serviceCondition(c.store.view(), c.service(id), scope))
  }
  const deploy = (image: string) => c.updateService(id, (s) => withContainer(s, { image }))
  const images = () => [c.service(id).spec, c.service(id).stableSpec].map((s) => s?.task?.container?.image)
  return { c, id, after, deploy, images }
}

test('a new service is available, and its spec stable, after the monitor period', async (t) => {
  const { c, id, after, images } = await setup(t, { replicas: 2 })
  t.like(await after(0), { state: 'progressing', reason: 'starting', desired: 2, running: 0 })
  t.like(await after(9), { reason: 'monitoring', running: 2, stable: 0 })
  t.is(c.service(id).stableSpec, null)
  t.like(await after(2), { state: 'available', reason: 'stable', stable: 2, serving: 2 })
  t.deepEqual(images(), ['nginx', 'nginx'])
  await c.operate(id, ServiceAction.SERVICE_RESTART, '2')
  t.like(await after(1, { slot: '1' }), { reason: 'stable', desired: 1 })
  t.like(await after(0, { slot: '2' }), { reason: 'monitoring', desired: 1 })
  await c.operate(id, ServiceAction.SERVICE_STOP)
  t.like(await after(1), { reason: 'stopped', desired: 0 })
})

const nowhere = { placement: Placement.create({ constraints: ['node.hostname==none'] }) }
const CASES: [string, ServiceOptions, string][] = [
  ['tasks that keep exiting', { image: 'bad' }, 'crash_loop'],
  [
    'a task that is not restarted',
    { image: 'bad', task: { restart: RestartPolicy.create({ condition: RestartCondition.RESTART_NONE }) } },
    'task_failed',
  ],
  ['a task without a node', { task: nowhere }, 'unschedulable'],
  ['a global service without a node', { task: nowhere, mode: { global: {} } }, 'unschedulable'],
  ['a job', { image: 'once', mode: { replicatedJob: { totalCompletions: 3, maxConcurrent: 1 } } }, 'completed'],
]
for (const [name, options, reason] of CASES)
  test(`even without a task history, the condition of ${name} is ${reason}, and no spec is stable`, async (t) => {
    const { c, id, after } = await setup(t, options, FAILURE_PAUSE, 0)
    t.like(await after(30), { reason })
    t.is(c.service(id).stableSpec, null)
  })

test('tasks that keep exiting just after their monitor period are a crash loop', async (t) => {
  const { after } = await setup(t, { image: 'bad', spec: { update: null } }, FAILURE_PAUSE, 2)
  t.like(await after(30), { reason: 'crash_loop' })
})

test('after two failed updates, a plain rollback warns and one to the stable spec works', async (t) => {
  const { c, id, after, deploy, images } = await setup(t)
  await after(11)
  for (const image of ['bad', 'worse']) {
    await deploy(image)
    t.like(await after(30), { reason: 'update_paused' })
  }
  t.regex((await c.rollBack(id, false)).join(), /had failed .* rollback --stable web$/)
  t.like(await after(30), { reason: 'rollback_paused' })
  t.deepEqual(images(), ['bad', 'nginx'])
  t.deepEqual(await c.rollBack(id, true), [])
  t.like(await after(30), { reason: 'stable' })
  t.deepEqual(await c.rollBack(id, true), ['service web already has its stable spec'])
  t.deepEqual(images(), ['nginx', 'nginx'])
})

test('scaling during an automatic rollback keeps its status', async (t) => {
  const { c, id, after, deploy } = await setup(t, {}, FAILURE_ROLLBACK)
  await after(11)
  await deploy('bad')
  t.like(await after(7), { reason: 'rolling_back' })
  await c.updateService(id, (s) => ({ ...s, mode: { ...s.mode!, replicated: { replicas: 3 } } }))
  t.like(await after(30), { reason: 'rolled_back', stable: 3 })
  t.like(await after(0, { onlyTasks: true }), { reason: 'stable' })
})

test('a shorter monitor period also applies to the tasks that run', async (t) => {
  const { c, id, after } = await setup(t)
  await after(1)
  await c.updateService(id, (s) => ({ ...s, update: { ...s.update!, monitor: 1000 * MS } }))
  t.like(await after(3), { reason: 'stable' })
})

test("a deployer's failed update does not bring back a mount that an administrator has removed", async (t) => {
  const annotations = { name: 'shop_web', labels: { 'com.docker.stack.namespace': 'shop' } }
  const { c, id, after } = await setup(t, { spec: { annotations } }, FAILURE_ROLLBACK)
  await c.updateService(id, (s) =>
    withContainer(s, { mounts: [Mount.create({ type: MountType.BIND, source: '/etc', target: '/host' })] }),
  )
  t.like(await after(30), { reason: 'stable' })
  await c.updateService(id, (s) => withContainer(s, { mounts: [] }))
  const { meta, spec } = c.service(id)
  await new ServiceControl(c.store, c.clock, []).update(
    UpdateRequest.create({
      id,
      version: meta!.version,
      spec: AnySpec.create({ service: withContainer(spec!, { image: 'worse' }) }),
    }),
    Caller.create({ user: 'ci', role: UserRole.DEPLOYER, stacks: ['shop'] }),
  )
  await after(60)
  t.is(c.updateState(id), UpdateState.ROLLBACK_COMPLETED)
  t.deepEqual(c.service(id).spec, spec)
})

test('a slot that a scale-down is about to remove does not fail the service', async (t) => {
  const { c, id, after } = await setup(t, { image: 'bad' })
  for (let i = 0; i < 60 && (await after(1)).reason !== 'crash_loop'; i++);
  t.like(await after(0), { reason: 'crash_loop' })
  const service = c.service(id)
  const spec = { ...service.spec!, mode: { ...service.spec!.mode!, replicated: { replicas: 0 } } }
  t.like(runAtOnce(serviceCondition(c.store.view(), { ...service, spec })), { state: 'available', stopping: 1 })
})

test('a rollback to the stable spec is refused if that is the present one, and its tasks keep exiting', async (t) => {
  const { c, id, after } = await setup(t, {
    image: 'bad',
    spec: { update: UpdateConfig.create({ monitor: 1000 * MS }) },
  })
  await after(60)
  await t.throwsAsync(c.rollBack(id, true), { message: /its tasks keep exiting: .* leave out --stable/ })
})

test('a service whose tasks keep failing soon after their monitor period is not available until one lasts', async (t) => {
  const { c, after } = await setup(t, { image: 'bad', spec: { update: UpdateConfig.create({ monitor: 1000 * MS }) } })
  await after(40)
  const reasons = new Set<string>()
  for (let i = 0; i < 60; i++) reasons.add((await after(1)).reason)
  t.deepEqual([...reasons].sort(), ['crash_loop', 'monitoring'])
  c.behaviours.set('bad', RUNS)
  t.like(await after(60), { reason: 'stable' })
})

test('a forced update does not complete while tasks keep failing soon after their monitor period', async (t) => {
  for (const seconds of [45, 48, 51, 54]) {
    const { c, id, after } = await setup(t, {
      image: 'bad',
      spec: { update: UpdateConfig.create({ monitor: 1000 * MS }) },
    })
    await after(seconds)
    await c.updateService(id, (s) => ({ ...s, task: { ...s.task!, forceUpdate: 1 } }))
    t.like(await after(10), { reason: 'update_paused' })
  }
})

test('a task does not count once its host has rebooted, also before its end is reported', async (t) => {
  const { c, id, after } = await setup(t, { replicas: 1 })
  await after(20)
  const withBoot = (bootId: string) =>
    c.store.update((tx) => {
      const task = tx.tasksOfService(id)[0]!
      const node = tx.get('node', task.nodeId)!
      tx.update('task', { ...task, status: { ...task.status!, bootId: 'first' } })
      const maintenance = NodeMaintenance.create({ bootId })
      tx.update('node', { ...node, description: { ...node.description!, maintenance } })
      return runAtOnce(serviceCondition(tx, c.service(id)))
    })
  t.like(await withBoot('first'), { state: 'available', serving: 1 })
  t.like(await withBoot('second'), { state: 'progressing', serving: 0, stable: 0 })
})
