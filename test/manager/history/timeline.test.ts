import test from 'ava'
import {
  BackupJob,
  BackupRun,
  ContainerSpec,
  Deployment,
  DeploymentState,
  JobResult,
  NodeAvailability,
  Placement,
  RestartCondition,
  RestartPolicy,
  RestoreSource,
  Secret,
  SecretSpec,
  ServiceAction,
  StackEnv,
  StoredVariable,
  TaskState,
  Volume,
  VolumeMove,
  VolumeOrigin,
  VolumeSpec,
} from '#proto'
import { stateOf } from '../../../src/manager/objects/index.js'
import { RUNS, startCluster } from '../support/cluster.js'
import { startMonitor } from '../support/monitor.js'
import { Managers, response } from './managers.js'

const CRASHES = { ...RUNS, runMs: 100, end: TaskState.TASK_FAILED }
const NO_RESTART = { restart: RestartPolicy.create({ condition: RestartCondition.RESTART_NONE }) }

async function start() {
  const c = await startCluster(4, { behaviours: { crash: CRASHES } })
  return { c, m: new Managers(c) }
}

test('a lost node is recorded with its tasks, and keeps its name after its removal', async (t) => {
  const { c, m } = await start()
  await c.addNode('n5', { hostname: 'db-host' })
  await c.createService('web', { replicas: 5 })
  await c.clock.advance(1000)
  await c.lose('n5')
  await c.clock.advance(30_000)
  await c.store.update((tx) => tx.remove('node', 'n5'))
  await c.clock.advance(15_000)
  t.deepEqual((await m.lines({ nodes: ['db-host'] }, 'n2')).sort(), [
    'db-host is down',
    'db-host joined as a worker',
    'db-host resolved after 30s (is down)',
    'db-host was removed',
    'web a task was lost with its node',
  ])
})

test('the filter for a node includes the problems that it has caused', async (t) => {
  const { c, m } = await start()
  await c.addNode('n5', { hostname: 'db-host' })
  await c.createService('db', { task: { placement: Placement.create({ constraints: ['node.id==n5'] }) } })
  await c.clock.advance(1000)
  await c.lose('n5')
  await c.clock.advance(30_000)
  const count = async (node: string) =>
    (await m.entries({ nodes: [node], services: ['db'], kinds: ['problem'] })).length
  t.deepEqual([await count('db-host'), await count('n5'), await count('n4')], [1, 1, 0])
  t.deepEqual([await count('DB-Host'), await count('db-*'), await count('db-')], [1, 1, 0])
})

test('deploys have their authors, and the names of changed fields without their values', async (t) => {
  const { c, m } = await start()
  const id = await c.createService('web')
  await c.clock.advance(1000)
  await c.store.update((tx) => tx.create('deployment', Deployment.create({ id: 'd', stack: 'shop', author: 'ann' })))
  await c.clock.advance(1000)
  await c.updateService(id, (spec) => ({
    ...spec,
    task: { ...spec.task!, container: { ...spec.task!.container!, env: ['KEY=hush'] } },
  }))
  await c.clock.advance(1000)
  await c.store.update((tx) =>
    tx.update('deployment', {
      ...tx.get('deployment', 'd')!,
      state: DeploymentState.DEPLOYMENT_FAILED,
      error: 'web crashes',
    }),
  )
  t.like(await m.entries({ kinds: ['deploy'] }), [
    { message: 'was created with the image nginx' },
    { message: 'deploy started', author: 'ann', stack: 'shop' },
    { message: 'was updated: env (KEY)', serviceId: id },
    { message: 'deploy failed: web crashes', author: 'ann', severity: 'warning' },
  ])
  for (const filter of [
    { severity: 'warning' as const },
    { search: 'ANN crashes' },
    { stacks: ['shop'], limit: 1 },
    { stacks: ['sh*'], limit: 1 },
    { sinceMs: c.clock.now() },
  ])
    t.deepEqual(await m.lines(filter), ['shop deploy failed: web crashes'])
})

test('moves and restores are recorded', async (t) => {
  const { c, m } = await start()
  await c.stop()
  const spec = VolumeSpec.create({ annotations: { name: 'data', labels: {} } })
  const run = BackupRun.create({ id: 'r', restore: RestoreSource.create({ volume: 'data' }) })
  const steps: Parameters<typeof c.store.update>[0][] = [
    (tx) => tx.create('volume', Volume.create({ id: 'v', spec, home: 'n1' })),
    (tx) => tx.update('volume', { ...tx.get('volume', 'v')!, move: VolumeMove.create({ id: 'm', target: 'n2' }) }),
    (tx) => tx.update('volume', { ...tx.get('volume', 'v')!, move: null, home: 'n2' }),
    (tx) => tx.create('backupJob', BackupJob.create({ id: 'volume/data', runs: [run] })),
    (tx) =>
      tx.update('backupJob', {
        ...tx.get('backupJob', 'volume/data')!,
        runs: [{ ...run, result: JobResult.RUN_COMPLETE }],
      }),
  ]
  for (const step of steps) {
    await c.store.update(step)
    await c.clock.advance(10)
  }
  t.deepEqual(await m.lines({ kinds: ['move', 'restore'] }), [
    'data is being moved from n1 to n2',
    'data was moved from n1 to n2',
    'data restore from a backup of data started',
    'data restore from a backup of data completed',
  ])
})

test('going back to a retired copy, and a restore on another node, are not recorded as moves', async (t) => {
  const { c, m } = await start()
  await c.stop()
  const spec = VolumeSpec.create({ annotations: { name: 'data', labels: {} } })
  await c.store.update((tx) => tx.create('volume', Volume.create({ id: 'v', spec, home: 'n1', generation: 1 })))
  for (const change of [
    { home: 'n2', generation: 2, origin: VolumeOrigin.ORIGIN_COPY },
    { move: VolumeMove.create({ id: 'r', target: 'n3', isStaged: true }) },
    { move: null, home: 'n3', generation: 3 },
  ]) {
    await c.store.update((tx) => tx.update('volume', { ...tx.get('volume', 'v')!, ...change }))
    await c.clock.advance(10)
  }
  t.deepEqual(await m.lines({ kinds: ['move'] }), [
    'data now has the data of the retired copy on n2, in place of what it had on n1',
    'data has its home on n3 after a restore, and no longer on n2',
  ])
})

test('a new leader records what it has not received, ends open problems, and repeats nothing', async (t) => {
  const { c, m } = await start()
  await c.lose('n4')
  await c.clock.advance(20_500)
  await c.createService('late')
  await m.stop('n1')
  await c.clock.advance(500)
  m.elect('n2')
  await c.clock.advance(19_000)
  await c.comeBack('n4')
  await c.clock.advance(15_000)
  m.start('n1')
  m.disks.n3.files.clear()
  await m.stop('n3')
  m.start('n3')
  await c.clock.advance(30_000)
  await m.stop('n2')
  for (const id of ['n1', 'n3'])
    t.deepEqual(await m.lines({}, id), [
      'n1 became the leader',
      'n4 is down',
      'late was created with the image nginx',
      'n2 became the leader',
      'n4 resolved after 40s (is down)',
    ])
})

test('a problem that has ended just before an election ends at the time that its incident has', async (t) => {
  const { c, m } = await start()
  await c.lose('n4')
  await c.clock.advance(20_000)
  await c.comeBack('n4')
  await c.clock.advance(5000)
  await m.stop('n1')
  m.elect('n2')
  await c.clock.advance(20_000)
  t.deepEqual(await m.lines({ kinds: ['problem'] }, 'n2'), ['n4 is down', 'n4 resolved after 20s (is down)'])
})

test('a leader without a copy gets the entries from a follower, and ends their problems', async (t) => {
  const { c, m } = await start()
  await m.stop('n3')
  await c.lose('n4')
  await c.clock.advance(10_000)
  await m.stop('n1')
  await c.comeBack('n4')
  m.start('n3')
  m.elect('n3')
  await c.clock.advance(20_000)
  t.deepEqual(
    (await m.entries({ kinds: ['problem'] })).map((e) => e.problem!.isResolved),
    [false, true],
  )
})

test('a manager without a quorum records that, and its end', async (t) => {
  const { c, m } = await start()
  await m.stop('n1')
  await m.stop('n2')
  m.raft.set(0, [3])
  await c.clock.advance(60_000)
  t.like(await m.entries({}, 'n3'), [{ severity: 'critical', problem: { kind: 'quorum_lost' } }])
  m.raft.set(3)
  await c.clock.advance(15_000)
  t.regex((await m.lines({}, 'n3'))[1]!, /resolved after 1m0s/)
})

test("a crash loop of 1,000 tasks is one entry, and leaves another service's entry and log", async (t) => {
  const { c, m } = await start()
  const quiet = await c.createService('quiet', { image: 'crash', task: NO_RESTART })
  const noisy = await c.createService('noisy', { image: 'crash', replicas: 1000 })
  await c.clock.advance(8000)
  t.deepEqual((await m.entries({ kinds: ['task'] })).map((e) => `${e.subjectName} ${e.count}`).sort(), [
    'noisy 2000',
    'quiet 1',
  ])
  await m.stop('n1')
  const keptOf = async (id: string) => [...(await m.running.get('n2')!.keptLogs([id], 0)).values()]
  t.is((await keptOf(noisy)).length, 10)
  t.is(Buffer.from((await keptOf(quiet))[0]!.lines[0]!.data).toString(), `last words of ${c.tasks(quiet)[0]!.id}\n`)
})

test('the kept lines of a failed task have the names of its variables, secrets and stored variables', async (t) => {
  const { c, m } = await start()
  m.tailOf = async function* () {
    yield response(`${'x'.repeat(1020)}k3y-0f-the-api`)
    yield response('error: cannot connect to postgres://app:swordfish@db/app with swordfish in debug mode')
  }
  await c.store.update((tx) => {
    tx.create('secret', Secret.create({ id: 's', spec: SecretSpec.create({ data: Buffer.from('k3y-0f-the-api\n') }) }))
    tx.create(
      'stackEnv',
      StackEnv.create({ id: 'shop', variables: [StoredVariable.create({ name: 'DB_PASSWORD', value: 'swordfish' })] }),
    )
  })
  const container = ContainerSpec.create({
    image: 'crash',
    env: ['DATABASE_URL=postgres://app:swordfish@db/app', 'MODE=debug'],
    secrets: [{ secretId: 's', secretName: 'api', target: null }],
  })
  const annotations = { name: 'shop_web', labels: { 'com.docker.stack.namespace': 'shop' } }
  const id = await c.createService('shop_web', { task: { ...NO_RESTART, container }, spec: { annotations } })
  await c.clock.advance(8000)
  const [log] = (await m.running.get('n2')!.keptLogs([id], 0)).values()
  const [cut, line] = log!.lines.map(({ data }) => Buffer.from(data).toString())
  t.regex(cut!, /x<api…\n$/)
  t.is(line, 'error: cannot connect to <DATABASE_URL> with <DB_PASSWORD> in debug mode\n')
})

test('when the tasks of many services fail at once, a hundred logs are read at once, and the others later', async (t) => {
  const { c, m } = await start()
  let reads = 0
  m.tailOf = async function* () {
    reads++
    yield response('last words')
  }
  const startMs = c.clock.monotonic()
  for (let i = 0; i < 20; i++) await c.createService(`s${i}`, { image: 'crash', replicas: 10, task: NO_RESTART })
  await c.clock.advance(5000)
  t.true(reads >= 100 && reads <= 100 + (c.clock.monotonic() - startMs) / 500 && reads < 200, `${reads}`)
  await c.clock.advance(60_000)
  t.is(reads, 200)
})

test('a node that changes without end has a bounded number of entries', async (t) => {
  const { c, m } = await start()
  for (let i = 0; i < 300; i++) {
    await c.setNode('n3', { availability: i % 2 ? NodeAvailability.ACTIVE : NodeAvailability.PAUSE })
    await c.store.update((tx) => {
      const node = tx.get('node', 'n4')!
      tx.update('node', { ...node, description: { ...node.description!, hostname: `${i}${'x'.repeat(5000)}` } })
    })
  }
  for (const [node, length] of [
    ['n3', 8],
    ['n4', 61],
  ] as const) {
    const entries = await m.entries({ nodes: [node] })
    t.is(entries.length, length)
    t.is(
      entries.reduce((sum, e) => sum + e.count, 0),
      300,
    )
    t.true(entries.every((e) => e.message.length <= 400 && e.subjectName.length <= 255))
  }
})

test('of a log without end, 4 KiB are kept, also if the first attempt to read it fails', async (t) => {
  const { c, m } = await start()
  let attempts = 0
  m.tailOf = async function* () {
    if (attempts++ === 0) throw new Error('no session')
    for (;;) yield response('x'.repeat(100_000))
  }
  await c.createService('web', { image: 'crash', task: NO_RESTART })
  await c.clock.advance(10_000)
  const { logs } = await m.running.get('n3')!.list({ limit: 10 }, { withLines: true })
  t.deepEqual(
    [...logs.values()].flat().flatMap((log) => log.lines.map((line) => line.data.length)),
    [1028, 1028, 1028],
  )
})

test('an entry keeps the first error of its tasks, also above a stack trace that does not fit', async (t) => {
  const { c, m } = await start()
  let exits = 0
  m.tailOf = async function* () {
    yield response(exits++ === 0 ? 'Error: duplicate entry' : 'Error: unknown column')
    for (let i = 0; i < 120; i++) yield response(`    at step (boot.js:${i})`)
  }
  await c.createService('web', { image: 'crash' })
  await c.clock.advance(60_000)
  const { logs } = await m.running.get('n3')!.list({ limit: 10, kinds: ['task'] }, { withLines: true })
  t.true(exits > 2)
  t.deepEqual(
    [...logs.values()].flat().map(({ lines }) => [Buffer.from(lines[0]!.data).toString(), lines.length]),
    [
      ['Error: duplicate entry\n', 50],
      ['Error: unknown column\n', 50],
    ],
  )
})

test("a job's failed runs stay within the history limit, and are no problem after a run that completes", async (t) => {
  const c = await startCluster(1, { history: 3, behaviours: { job: CRASHES } })
  const monitor = startMonitor(c)
  const id = await c.createService('job', {
    image: 'job',
    task: NO_RESTART,
    mode: { replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } },
  })
  for (let run = 1; run <= 4; run++) {
    await c.clock.advance(2000)
    if (run === 4) c.behaviours.set('job', { ...RUNS, runMs: 100 })
    await c.operate(id, ServiceAction.SERVICE_RESTART)
  }
  const states = async () => {
    await c.clock.advance(2000)
    return c
      .tasks(id)
      .map(stateOf)
      .sort((a, b) => a - b)
  }
  const expected = [TaskState.TASK_COMPLETE, TaskState.TASK_FAILED, TaskState.TASK_FAILED]
  t.deepEqual(await states(), expected)
  t.deepEqual(monitor.current().problems, [])
  await c.operate(id, ServiceAction.SERVICE_RESTART)
  t.deepEqual(await states(), expected)
})

for (const runMs of [1, 300])
  test(`a service that enters a crash loop after ${runMs} ms is not called resolved`, async (t) => {
    const { c, m } = await start()
    c.behaviours.set('crash', { ...CRASHES, runMs })
    await c.createService('web', { image: 'crash' })
    await c.clock.advance(40_000)
    const text = (await m.lines({ kinds: ['problem'] })).join('\n')
    t.regex(text, runMs === 1 ? /superseded by another problem/ : /crash loop/)
    t.notRegex(text, /resolved/)
  })

test('the last lines of a job that exceeds its time limit are kept', async (t) => {
  const { c, m } = await start()
  const spec = { annotations: { name: 'job', labels: { 'shoal.job.timeout': '1m' } } }
  const id = await c.createService('job', { spec, mode: { replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } } })
  await c.clock.advance(65_000)
  t.deepEqual(await m.lines({ kinds: ['task'] }), [
    'job a task was stopped: its run took longer than shoal.job.timeout',
  ])
  t.is((await m.running.get('n1')!.keptLogs([id], 0)).size, 1)
})
