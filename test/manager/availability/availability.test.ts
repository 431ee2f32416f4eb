import test from 'ava'
import {
  BackupJob,
  BackupRun,
  JobResult,
  NodeAvailability,
  Placement,
  ServiceAction,
  TaskState,
  UpdateConfig,
  UpdateFailureAction,
  UpdateOrder,
  UpdateState,
} from '#proto'
import { blockedStopProblems, readinessProblems } from '../../../src/manager/availability/problems.js'
import { clusterMs } from '../../../src/manager/objects/index.js'
import { RUNS, type ServiceOptions, type TestCluster } from '../support/cluster.js'
import { create, explained, relabel } from '../support/placement.js'
import { MAJORITY, Members, READINESS, threeNodes, WITH_SLOT_VOLUME } from './members.js'

const DRAIN = { availability: NodeAvailability.DRAIN }
const SHORT = 'service db would have 1 available task, and shoal.min-available requires 2'
const updating = (config: Partial<UpdateConfig>): ServiceOptions => ({
  spec: { update: UpdateConfig.create({ parallelism: 1, ...config }) },
})
const problems = (c: TestCluster): string[] =>
  [blockedStopProblems, readinessProblems]
    .flatMap((rule) => rule(c.store.view(), c.clock.now(), clusterMs(c.store.now())))
    .map((p) => p.cause)

test('with a member down, an update waits, is a problem after five minutes, and continues when it is back', async (t) => {
  const db = await Members.start(MAJORITY)
  const { c, id } = db
  await c.lose('n2')
  await db.update('v2')
  t.is(c.service(id).updateStatus?.blockedReason, 'min_available')
  t.true(explained(c, id).includes(SHORT))
  t.deepEqual(problems(c), [])
  await c.changeLeader()
  await c.clock.advance(250_000)
  t.deepEqual(problems(c), [`the update waits: ${SHORT}`])
  await c.comeBack('n2')
  await c.clock.advance(60_000)
  t.deepEqual([db.images(), db.fewest, problems(c)], [['v2', 'v2', 'v2'], 2, []])
  t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
})

test('a restart of one task, or a lower minimum, overrides the wait and keeps the target of a rollback', async (t) => {
  const db = await Members.start(MAJORITY)
  await db.c.lose(db.task(3).nodeId)
  await db.update('v2')
  await db.c.operate(db.id, ServiceAction.SERVICE_RESTART, '1')
  await db.c.clock.advance(60_000)
  t.deepEqual(db.images(), ['nginx', 'v2'])
  const { startedAt } = db.c.service(db.id).updateStatus!
  await relabel(db.c, db.id, { 'shoal.min-available': '1' })
  await db.c.clock.advance(60_000)
  t.deepEqual([db.images(), db.c.service(db.id).updateStatus?.startedAt], [['v2', 'v2'], startedAt])
  await db.c.rollBack(db.id)
  await db.c.clock.advance(60_000)
  t.deepEqual(db.images(), ['nginx', 'nginx'])
})

test('the minimum limits the parallelism, and a new task counts only after its monitor period', async (t) => {
  const db = await Members.start(
    MAJORITY,
    updating({ parallelism: 0, failureAction: UpdateFailureAction.FAILURE_ROLLBACK }),
  )
  db.c.checks.push(() => t.falsy(db.c.service(db.id).updateStatus?.blockedReason))
  await db.update('v2')
  db.c.behaviours.set('bad', { ...RUNS, runMs: 3000, end: TaskState.TASK_FAILED })
  await db.update('bad')
  t.deepEqual([db.images(), db.fewest], [['v2', 'v2', 'v2'], 2])
})

for (const [mode, options] of Object.entries({ replicated: {}, global: { mode: { global: {} }, task: {} } }))
  test(`of two drains of a ${mode} service's nodes, the second waits for the first node`, async (t) => {
    const db = await Members.start(MAJORITY, options)
    const { c } = db
    await c.setNode('n1', DRAIN)
    await c.clock.settle()
    await c.setNode('n2', DRAIN)
    await c.clock.advance(310_000)
    t.deepEqual(problems(c), [`the drain of node n2 waits: ${SHORT}`])
    await c.setNode('n1', { availability: NodeAvailability.ACTIVE })
    await c.clock.advance(10_000)
    t.deepEqual([c.spread(db.id), db.fewest, problems(c)], [{ n1: 1, n3: 1 }, 2, []])
  })

test('when all nodes stop meeting the constraints, the minimum keeps running', async (t) => {
  const db = await Members.start(MAJORITY, {
    task: { placement: Placement.create({ constraints: ['node.labels.db!=no'] }) },
  })
  for (const id of ['n1', 'n2', 'n3']) await db.c.setNode(id, { labels: { db: 'no' } })
  await db.c.clock.advance(60_000)
  t.deepEqual([db.ready().length, db.fewest], [2, 2])
})

test('a drain waits for the backup of another member', async (t) => {
  const db = await Members.start(MAJORITY)
  const run = BackupRun.create({ result: JobResult.RUN_UNDER_WAY, disruptedTaskIds: [db.task(1).id] })
  await db.c.store.update((tx) => tx.create('backupJob', BackupJob.create({ id: 'volume/db_1', runs: [run] })))
  await db.c.setNode(db.task(2).nodeId, DRAIN)
  await db.c.clock.advance(60_000)
  t.is(db.fewest, 3)
  await db.c.store.update((tx) => tx.remove('backupJob', 'volume/db_1'))
  await db.c.clock.advance(1000)
  t.is(db.fewest, 2)
})

test('a service that needs all its replicas is also rolled back and drained start-first', async (t) => {
  const db = await Members.start(
    { 'shoal.min-available': '3' },
    { ...updating({ order: UpdateOrder.START_FIRST }), task: {} },
  )
  await db.update('v2')
  await db.c.rollBack(db.id)
  await db.c.setNode('n1', DRAIN)
  await db.c.clock.advance(60_000)
  t.deepEqual([db.images(), db.fewest, db.c.spread(db.id).n1], [['nginx', 'nginx', 'nginx'], 3, undefined])
})

test('without the label too, a rollback begins with the member that has failed', async (t) => {
  const db = await Members.start({}, updating({ failureAction: UpdateFailureAction.FAILURE_ROLLBACK }))
  db.c.behaviourOf = ({ slot, spec }) =>
    slot === 2 && spec?.container?.image === 'v2' ? { ...RUNS, failsIn: TaskState.TASK_STARTING } : RUNS
  await db.update('v2')
  t.deepEqual([db.c.updateState(db.id), db.fewest], [UpdateState.ROLLBACK_COMPLETED, 2])
})

test('below the minimum, members that are not ready are kept by a drain, and replaced first by an update', async (t) => {
  const db = await Members.start({ ...MAJORITY, ...READINESS })
  const { id, nodeId } = db.task(3)
  for (const slot of [2, 3]) await db.setReady(slot, false)
  t.regex(problems(db.c).join(), /^1 of 3 running tasks get requests: db.[23] is not ready: rewinding$/)
  await db.c.setNode(nodeId, DRAIN)
  await db.c.clock.advance(10_000)
  t.is(db.task(3).id, id)
  await db.c.setNode(nodeId, { availability: NodeAvailability.ACTIVE })
  await db.update('v2')
  t.deepEqual([db.images(), db.fewest], [['v2', 'v2', 'v2'], 1])
})

test('an update that waits for a member repairs it when it is not ready', async (t) => {
  const db = await Members.start({ ...MAJORITY, ...READINESS })
  await db.update('v2', 0)
  await db.setReady(3, false)
  await db.c.clock.advance(60_000)
  t.deepEqual([db.images(), db.fewest], [['v2', 'v2', 'v2'], 2])
})

test('a new task that is not ready holds up the update', async (t) => {
  const db = await Members.start(READINESS, updating({ delay: 2e9 }))
  await db.update('v2', 1000)
  await db.setReady(1, false)
  await db.c.clock.advance(60_000)
  t.deepEqual([db.images(), db.c.service(db.id).updateStatus?.blockedReason], [['nginx', 'nginx'], 'not_ready'])
  await db.setReady(1, true)
  await db.c.clock.advance(60_000)
  t.is(db.c.updateState(db.id), UpdateState.UPDATE_COMPLETED)
})

test('adding shoal.health replaces the tasks, whose nodes read it', async (t) => {
  const db = await Members.start({})
  await relabel(db.c, db.id, READINESS)
  await db.c.clock.advance(60_000)
  t.deepEqual(
    db.ready().map((task) => task.serviceAnnotations?.labels),
    [READINESS, READINESS, READINESS],
  )
})

test('labels that cannot work are refused with their numbers, and a volume for each slot gets a suggestion', async (t) => {
  const c = await threeNodes()
  const refuses = (value: string, options: ServiceOptions, message: RegExp) =>
    t.throwsAsync(create(c, 'db', { 'shoal.min-available': value }, options), { message })
  await refuses('4', { replicas: 3 }, /minimum of 4 with 3 replicas can never be met/)
  await refuses('majority', { replicas: 2 }, /minimum of 2 with 2 replicas would block every update/)
  await refuses('3', { mode: { global: {} } }, /minimum of 3 with 3 nodes would block/)
  await refuses('1', { mode: { globalJob: {} } }, /does not apply to jobs/)
  for (const value of ['', '-1', '1.5', '50%'])
    await t.throwsAsync(create(c, 'db', { 'shoal.min-available': value, 'shoal.health': 'liveness' }), {
      message: /use a number of replicas, or majority/,
    })
  await t.throwsAsync(create(c, 'db', { 'shoal.health': 'ready', 'shoal.min-available': '0' }), {
    message: /=ready: use liveness or readiness/,
  })
  const { id } = await create(c, 'db', { 'shoal.min-available': '2' }, { replicas: 3 })
  const scaled = c.updateService(id, (s) => ({ ...s, mode: { ...s.mode!, replicated: { replicas: 1 } } }))
  await t.throwsAsync(scaled, { message: /minimum of 2 with 1 replica can/ })
  const { warnings } = await create(c, 'mq', {}, { replicas: 3, task: { container: WITH_SLOT_VOLUME } })
  t.regex(warnings.join(), /set the label shoal.min-available=majority/)
})
