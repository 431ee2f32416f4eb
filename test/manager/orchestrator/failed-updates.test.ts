// Updates whose new tasks fail or cannot start, slow predecessors, and the history of a crash loop.
import test from 'ava'
import {
  ContainerSpec,
  IPAMOptions,
  Placement,
  RestartCondition,
  RestartPolicy,
  ServiceAction,
  type ServiceSpec,
  type Task,
  type TaskSpec,
  TaskState,
  UpdateConfig,
  UpdateFailureAction,
  UpdateOrder,
  UpdateState,
} from '#proto'
import { isWanted, stateOf } from '../../../src/manager/objects/index.js'
import { MS, RUNS, type ServiceOptions, startCluster, type TestCluster } from '../support/cluster.js'

const BEHAVIOURS = {
  v2: RUNS,
  missing: { ...RUNS, failsIn: TaskState.TASK_PREPARING },
  unhealthy: { ...RUNS, failsIn: TaskState.TASK_STARTING },
  crashes: { ...RUNS, runMs: 4_000, end: TaskState.TASK_FAILED },
  exits: { ...RUNS, runMs: 4_000, end: TaskState.TASK_COMPLETE },
  slow: { ...RUNS, stopMs: 150_000 },
}
const { FAILURE_CONTINUE, FAILURE_PAUSE, FAILURE_ROLLBACK } = UpdateFailureAction
const START_FIRST = { parallelism: 1, order: UpdateOrder.START_FIRST }

const changed =
  (image: string, update: Partial<UpdateConfig>, task: Partial<TaskSpec> = {}) =>
  (spec: ServiceSpec): ServiceSpec => ({
    ...spec,
    update: UpdateConfig.create(update),
    task: { ...spec.task!, container: { ...spec.task!.container!, image }, ...task },
  })

async function serving(options: ServiceOptions, history = 5): Promise<{ c: TestCluster; id: string; old: Task[] }> {
  const c = await startCluster(2, { behaviours: BEHAVIOURS, history })
  const id = await c.createService('web', options)
  await c.clock.advance(10_000)
  return { c, id, old: [...c.running(id)] }
}

const ids = (tasks: readonly Task[]): string[] => tasks.map((x) => x.id).sort()
const stillRun = (c: TestCluster, id: string, old: readonly Task[]): boolean =>
  old.length > 0 && old.every((x) => ids(c.running(id)).includes(x.id))
const message = (c: TestCluster, id: string): string => c.service(id).updateStatus!.message

async function advance(c: TestCluster, seconds: number, changesLeader: boolean): Promise<void> {
  for (let i = 0; i < seconds; i += 3) {
    await c.clock.advance(3_000)
    if (changesLeader) await c.changeLeader()
  }
}

for (const [action, failureAction, end] of [
  ['pause', FAILURE_PAUSE, UpdateState.UPDATE_PAUSED],
  ['rollback', FAILURE_ROLLBACK, UpdateState.ROLLBACK_COMPLETED],
  ['continue', FAILURE_CONTINUE, UpdateState.UPDATE_UPDATING],
] as const)
  test(`start-first with ${action} keeps every old task, however the new ones fail and whoever leads`, async (t) => {
    for (const image of ['missing', 'unhealthy', 'crashes', 'exits'])
      for (const options of [{ replicas: 2 }, { mode: { global: {} } }])
        for (const changesLeader of [false, true]) {
          const what = JSON.stringify({ image, options, changesLeader })
          const { c, id, old } = await serving(options)
          await c.updateService(id, changed(image, { ...START_FIRST, failureAction }))
          await advance(c, 60, changesLeader)
          t.true(stillRun(c, id, old), what)
          t.is(c.updateState(id), end, what)
          if (failureAction === FAILURE_CONTINUE) t.regex(message(c, id), /; blocked: new tasks keep failing/, what)
          else {
            t.regex(message(c, id), /due to failure or early termination of task \w+/, what)
            t.deepEqual(ids(c.tasks(id).filter(isWanted)), ids(old), `no new task is restarted: ${what}`)
          }
          await c.updateService(id, changed('v2', START_FIRST))
          await advance(c, 30, changesLeader)
          t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED, what)
          t.deepEqual(
            c.running(id).map((x) => x.spec!.container!.image),
            ['v2', 'v2'],
            what,
          )
          await c.stop()
        }
  })

test('start-first stops the old task when the new one has run for the monitor period', async (t) => {
  const { c, id, old } = await serving({})
  await c.updateService(id, changed('v2', { ...START_FIRST, monitor: 30_000 * MS }))
  await advance(c, 27, true)
  t.is(c.running(id).length, 2)
  await c.clock.advance(4_000)
  t.false(stillRun(c, id, old))
  t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
  await c.stop()
})

test('with continue, an update pauses when the restart policy has given up on all new tasks', async (t) => {
  const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_NONE })
  const { c, id, old } = await serving({ replicas: 2, task: { restart } }, 100)
  await c.updateService(id, changed('exits', { ...START_FIRST, failureAction: FAILURE_CONTINUE }))
  await advance(c, 30, true)
  t.true(stillRun(c, id, old))
  t.is(c.tasks(id).length, 4, 'one attempt for each slot')
  t.regex(message(c, id), /^update paused due to .* task \w+: task: exited with status 0$/)
  await c.stop()
})

test('an update without room says so, keeps the old tasks, and proceeds when there is room', async (t) => {
  const { c, id, old } = await serving({ replicas: 2, task: { placement: Placement.create({ maxReplicas: 1 }) } })
  await c.updateService(id, changed('v2', START_FIRST))
  await advance(c, 60, true)
  t.true(stillRun(c, id, old))
  t.regex(message(c, id), /^update in progress; blocked: .*max replicas per node.*stop-first/)
  await c.addNode('n3')
  await c.clock.advance(1_000)
  t.is(message(c, id), 'update in progress')
  await c.clock.advance(20_000)
  t.is(c.updateState(id), UpdateState.UPDATE_COMPLETED)
  await c.stop()
})

test('an update without a free address says so and keeps the old tasks', async (t) => {
  const c = await startCluster(2, { behaviours: BEHAVIOURS })
  const configs = [{ subnet: '10.9.0.0/29', range: '', gateway: '', reserved: {} }]
  const network = await c.addNetwork('small', { ipam: IPAMOptions.create({ configs }) })
  const id = await c.createService('web', { replicas: 4, networks: [network] })
  await c.clock.advance(1_000)
  const old = c.running(id)
  await c.updateService(id, changed('v2', START_FIRST))
  await advance(c, 30, true)
  t.true(stillRun(c, id, old))
  t.regex(message(c, id), /; blocked: .*no free address in network small/)
  await c.stop()
})

test('a mistyped constraint stops no old task when the leader changes', async (t) => {
  const { c, id, old } = await serving({ replicas: 2 })
  const placement = Placement.create({ constraints: ['node.labels.zone==typo'] })
  await c.updateService(id, changed('nginx', START_FIRST, { placement }))
  await advance(c, 30, true)
  t.true(stillRun(c, id, old))
  t.regex(message(c, id), /; blocked: .*node\.labels\.zone==typo/)
  await c.stop()
})

const SLOW: ServiceOptions = {
  task: { container: ContainerSpec.create({ image: 'slow', stopGracePeriod: 180_000 * MS }) },
}
const scaled = (replicas: number) => (s: ServiceSpec) => ({ ...s, mode: { ...s.mode!, replicated: { replicas } } })
const REPLACEMENTS: Record<string, (c: TestCluster, id: string) => Promise<void>> = {
  'an update': (c, id) => c.updateService(id, changed('v2', {})),
  'a restart': (c, id) => c.operate(id, ServiceAction.SERVICE_RESTART, '1'),
  'a second update after a failed one': async (c, id) => {
    const restart = RestartPolicy.create({ delay: 0, maxAttempts: 2 })
    await c.updateService(id, changed('missing', {}, { restart }))
    await c.clock.advance(1_000)
    await c.updateService(id, changed('v2', {}))
  },
  'a stop and a start': async (c, id) => {
    await c.operate(id, ServiceAction.SERVICE_STOP)
    await c.operate(id, ServiceAction.SERVICE_START)
  },
  'scaling to 0 and back': async (c, id) => {
    await c.updateService(id, scaled(0))
    await c.updateService(id, scaled(1))
  },
  'a change to stop-first while the successor has no room': async (c, id) => {
    await c.setNode(c.running(id)[0]!.nodeId, { labels: { db: 'yes' } })
    const placement = Placement.create({ maxReplicas: 1, constraints: ['node.labels.db==yes'] })
    await c.updateService(id, changed('v2', START_FIRST, { placement }))
    await c.clock.advance(1_000)
    await c.updateService(id, changed('v2', {}))
  },
}
for (const [name, replace] of Object.entries(REPLACEMENTS))
  test(`after ${name}, the new task waits for the whole grace period of the old one`, async (t) => {
    const { c, id, old } = await serving(SLOW)
    let most = 0
    c.checks.push(() => {
      most = Math.max(most, c.tasks(id).filter((x) => stateOf(x) === TaskState.TASK_RUNNING).length)
    })
    await replace(c, id)
    await advance(c, 156, true)
    t.is(most, 1)
    t.is(c.running(id).length, 1)
    t.false(stillRun(c, id, old))
    await c.stop()
  })

test('a predecessor that never stops holds its slot for its grace period and a minute', async (t) => {
  const { c, id } = await serving(SLOW)
  c.behaviours.set('slow', { ...RUNS, stopMs: 3_600_000 })
  await c.updateService(id, changed('v2', {}))
  await c.clock.advance(239_000)
  t.is(c.running(id).length, 0)
  await c.clock.advance(2_000)
  t.is(c.running(id).length, 1)
  await c.stop()
})

/** How many tasks a crash loop of one a second makes in so many seconds, and the most that its slot has at a time. */
async function crashLoop(policy: Partial<RestartPolicy>, history: number, seconds: number) {
  const c = await startCluster(1, { behaviours: BEHAVIOURS, history })
  const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_ANY, delay: 1_000 * MS, ...policy })
  const made = new Set<string>()
  let most = 0
  let records = 0
  c.checks.push((commit) => {
    for (const e of commit.events) {
      if (e.kind !== 'task') continue
      made.add(e.object.id)
      records = Math.max(records, e.object.restartHistory?.records.length ?? 0)
    }
  })
  const id = await c.createService('web', { image: 'unhealthy', task: { restart } })
  for (let i = 0; i < seconds; i += 6) {
    await advance(c, 6, true)
    most = Math.max(most, c.tasks(id).length)
  }
  await c.stop()
  return { made: made.size, most, records }
}

test('the history limit holds in a crash loop, and restart attempts are still counted exactly', async (t) => {
  t.deepEqual(await crashLoop({ maxAttempts: 30 }, 5, 48), { made: 31, most: 5, records: 1 })
  for (const history of [0, 1]) t.like(await crashLoop({ maxAttempts: 10 }, history, 30), { made: 11, most: 1 })
  t.like(await crashLoop({ condition: RestartCondition.RESTART_NONE }, 0, 12), { made: 1, most: 1 })
})

test('only failures within the restart window count, in a bounded number of records', async (t) => {
  t.like(await crashLoop({ maxAttempts: 10, window: 20_000 * MS }, 2, 60), { made: 11, most: 2 })
  t.true((await crashLoop({ maxAttempts: 10, window: 5_000 * MS }, 2, 60)).made > 40)
  const long = await crashLoop({ maxAttempts: 200, window: 600_000 * MS }, 2, 300)
  t.is(long.made, 201)
  t.true(long.records < 130)
})

test('attempts of tasks that an older version made are counted from the slot', async (t) => {
  const c = await startCluster(1, { behaviours: BEHAVIOURS, history: 100 })
  const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_ANY, delay: 1_000 * MS, maxAttempts: 8 })
  const id = await c.createService('web', { image: 'unhealthy', task: { restart } })
  await c.clock.advance(4_500)
  await c.store.update((tx) => {
    for (const task of tx.tasksOfService(id)) tx.update('task', { ...task, restartHistory: null })
  })
  await c.clock.advance(60_000)
  t.is(c.tasks(id).length, 9)
  await c.stop()
})
