import test from 'ava'
import {
  ManagerStatus,
  Placement,
  Reachability,
  RestartCondition,
  RestartPolicy,
  ServiceAction,
  TaskState,
  UpdateState,
  UpdateStatus,
} from '#proto'
import { runAtOnce, UNFINISHED_SWITCH_LABEL } from '../../../src/common/index.js'
import { managers } from '../../../src/manager/checklist/cluster-checks.js'
import type { ChecklistFacts } from '../../../src/manager/checklist/contract.js'
import { serviceStatuses } from '../../../src/manager/derived-state/index.js'
import { noLeader } from '../../../src/manager/objects/index.js'
import type { ProblemRule, StatusSource } from '../../../src/manager/problems/index.js'
import { RecentTasks } from '../../../src/manager/problems/recent-tasks.js'
import { RUNS, startCluster, type TestCluster } from '../support/cluster.js'
import { FakeRaft, startMonitor } from '../support/monitor.js'

const behaviours = {
  crash: { ...RUNS, runMs: 2000, end: TaskState.TASK_FAILED },
  absent: { ...RUNS, failsIn: TaskState.TASK_PREPARING },
}
const lines = (source: StatusSource): string[] =>
  source.current().problems.map((p) => `${p.kind} ${p.subject.name}: ${p.cause}`)
const makeManager = (c: TestCluster, id: string, reachability: Reachability): Promise<void> =>
  c.store.update((tx) => {
    const managerStatus = ManagerStatus.create({ address: `${id}:2377`, reachability })
    tx.update('node', { ...tx.get('node', id)!, managerStatus })
  })

test('lost nodes and managers, missing tasks and paused updates are problems; stopped services and jobs are not', async (t) => {
  const c = await startCluster(3, { behaviours })
  const monitor = startMonitor(c)
  await makeManager(c, 'n1', Reachability.REACHABLE)
  await makeManager(c, 'n2', Reachability.UNREACHABLE)
  await c.lose('n2')
  await c.createService('fine', { replicas: 2 })
  const placement = { constraints: [], preferences: [], platforms: [], maxReplicas: 1 }
  await c.createService('web', { replicas: 3, task: { placement } })
  await c.createService('job', { mode: { replicatedJob: { maxConcurrent: 1, totalCompletions: 2 } } })
  const [off, partly, api] = [
    await c.createService('off', { replicas: 2 }),
    await c.createService('partly', { replicas: 2 }),
    await c.createService('api'),
  ]
  await c.clock.advance(1000)
  await c.operate(off, ServiceAction.SERVICE_STOP)
  await c.operate(partly, ServiceAction.SERVICE_STOP, '2')
  await c.store.update((tx) => {
    const updateStatus = UpdateStatus.create({ state: UpdateState.UPDATE_PAUSED, message: 'paused' })
    tx.update('service', { ...tx.get('service', api)!, updateStatus })
  })
  await c.clock.advance(1000)
  const expected = [
    /^two_managers : Running Swarm in a two-manager configuration/,
    /^node_down n2: is down$/,
    /^manager_unreachable n2: the leader cannot reach it at n2:2377$/,
    /^tasks_missing web: 2 of 3 tasks run: no suitable node/,
    /^update_paused api: paused$/,
  ]
  t.is(lines(monitor).length, expected.length, lines(monitor).join('\n'))
  for (const [i, pattern] of expected.entries()) t.regex(lines(monitor)[i]!, pattern)
  for (const { service, status } of monitor.current().services)
    t.deepEqual([status], runAtOnce(serviceStatuses(c.store.view(), [service])))
})

test('a crash loop is one problem with one start, also while a task runs, until a task outlives the others', async (t) => {
  const c = await startCluster(1, { behaviours })
  const monitor = startMonitor(c)
  await c.createService('web', { image: 'crash' })
  await c.clock.advance(10_000)
  t.notRegex(lines(monitor).join(), /crash_loop/, 'two exits are no loop')
  await c.clock.advance(10_000)
  const [first] = monitor.current().problems
  const seen = new Set<string>()
  for (let i = 0; i < 30; i++) {
    await c.clock.advance(1000)
    t.like(monitor.current().problems, [{ key: 'crash_loop/service/web', sinceMs: first!.sinceMs }])
    seen.add(monitor.current().problems[0]!.cause.replace(/ exited \d times in the last \d+ seconds/, ''))
  }
  const loop = 'crash loop:, last on n1: exit status 0'
  t.deepEqual([...seen].sort(), [`0 of 1 tasks run: ${loop}`, loop])
  t.is(monitor.current().services[0]!.restarts, 7)
  c.behaviours.set('crash', RUNS)
  await c.clock.advance(20_000)
  t.is(lines(monitor).length, 1)
  await c.clock.advance(30_000)
  t.deepEqual(lines(monitor), [])
})

test('a task that has ended is reported with what follows it', async (t) => {
  const c = await startCluster(1, { behaviours })
  const monitor = startMonitor(c)
  const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_NONE })
  await c.createService('once', { image: 'crash', task: { restart } })
  await c.createService('absent', { image: 'absent' })
  await c.clock.advance(30_000)
  const [once, absent] = lines(monitor)
  t.regex(once!, /^tasks_missing once: 0 of 1 tasks run: a task failed on n1: .*not restarted: .* is "none"$/)
  t.regex(absent!, /^tasks_missing absent: 0 of 1 tasks run: a task was rejected on n1: .*it is being restarted$/)
  await c.clock.advance(60_000)
  t.true(monitor.current().problems.find((p) => p.subject.name === 'absent')!.needsOperator)
})

test('a crash loop is a problem whatever the task history limit', async (t) => {
  for (const history of [0, 1, 2]) {
    const c = await startCluster(1, { behaviours, history })
    const monitor = startMonitor(c)
    await c.createService('web', { image: 'crash' })
    await c.clock.advance(40_000)
    t.regex(lines(monitor).join(), /^crash_loop web: .*exited \d times in a row/)
    await c.stop()
  }
})

test('with an unlimited task history the rules read a bounded number of tasks, and only after a change', async (t) => {
  const c = await startCluster(1, { behaviours, history: -1 })
  const monitor = startMonitor(c)
  await c.createService('fine')
  const id = await c.createService('web', { image: 'crash' })
  await c.clock.advance(300_000)
  t.true(c.tasks(id).length > 40)
  const index = new RecentTasks()
  for (const task of c.tasks(id)) index.add(task)
  t.deepEqual(index.slots(), [c.tasks(id).slice(-11)])
  t.regex(lines(monitor)[0]!, /crash loop: exited 1[01] times/)
  const unchanged = monitor.current().services[0]
  await c.clock.advance(10_000)
  t.is(monitor.current().services[0], unchanged)
  await c.removeService(id)
  await c.clock.advance(10_000)
  t.deepEqual(lines(monitor), [])
})

test('an election is no problem; without a leader for ten seconds the lost quorum is the only one', async (t) => {
  const c = await startCluster(2)
  const raft = new FakeRaft()
  const monitor = startMonitor(c, raft)
  await c.lose('n2')
  const lostMs = c.clock.now()
  raft.set(0, [1])
  await c.clock.advance(3000)
  t.like(monitor.current(), { hasLeader: false, isCurrent: true, problems: [{ kind: 'node_down' }] })
  await c.clock.advance(7000)
  for (const status of [monitor.current(), await monitor.read()]) {
    t.like(status, { isCurrent: false, problems: [{ kind: 'quorum_lost', sinceMs: lostMs }] })
    t.deepEqual([status.nodes.length, status.problems.length], [0, 1])
  }
  t.regex(lines(monitor)[0]!, /has 3 managers and needs 2 of them; this one reaches only itself/)
  raft.set(1)
  t.like(monitor.current().problems, [{ kind: 'node_down', sinceMs: lostMs }])
})

test("components' rules are evaluated, listeners are notified, and a rule that throws keeps its last result", async (t) => {
  const c = await startCluster(1)
  let isBroken = false
  const rule: ProblemRule = () => {
    if (isBroken) throw new Error('bug')
    return [{ kind: 'backup_failed', subject: { type: 'volume', name: 'db' }, cause: 'failed', remedy: '' }]
  }
  const monitor = startMonitor(c, new FakeRaft(), [rule])
  let kinds: string[] = []
  monitor.onEvaluated((status) => {
    kinds = status.problems.map((p) => p.kind)
  })
  await c.clock.advance(100)
  t.deepEqual(kinds, ['backup_failed'])
  isBroken = true
  await c.lose('n1')
  await c.clock.advance(100)
  t.deepEqual(kinds, ['node_down', 'backup_failed'])
})

test('many changed services are evaluated in slices, and the result includes commits in between', async (t) => {
  const c = await startCluster(1)
  const monitor = startMonitor(c)
  const placement = { constraints: ['node.labels.none==1'], preferences: [], platforms: [], maxReplicas: 0 }
  const ids: string[] = []
  for (let i = 0; i < 5; i++) ids.push(await c.createService(`s${i}`, { replicas: 100, task: { placement } }))
  await c.clock.advance(50)
  // From here on, each slice is over at its first reading of the clock, and the next one begins 1 ms later.
  const [monotonic, after] = [c.clock.monotonic.bind(c.clock), c.clock.after.bind(c.clock)]
  let readings = 0
  let pauses = 0
  c.clock.monotonic = () => monotonic() + 10 * readings++
  c.clock.after = (ms, fn) => {
    if (ms === 0) pauses++
    return after(ms || 1, fn)
  }
  const evaluations: string[][] = []
  monitor.onEvaluated(({ services }) => evaluations.push(services.map((s) => s.service.id).sort()))
  await c.clock.advance(50)
  t.true(pauses > 0)
  t.deepEqual(evaluations, [])
  await c.removeService(ids.pop()!)
  await c.clock.advance(100)
  t.deepEqual(evaluations[0], ids.sort())
})

const REPLICATED_JOB = { replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } }

test('a job without a schedule is a problem from when it gives up until it is run again', async (t) => {
  for (const mode of [REPLICATED_JOB, { globalJob: {} }])
    for (const policy of [{ condition: RestartCondition.RESTART_NONE }, { maxAttempts: 1 }]) {
      const c = await startCluster(2, { behaviours })
      const monitor = startMonitor(c)
      const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_ANY, ...policy })
      const id = await c.createService('migrate', { image: 'crash', mode, task: { restart } })
      await c.clock.advance(policy.maxAttempts ? 5000 : 1000)
      t.deepEqual(lines(monitor), [])
      await c.clock.advance(20_000)
      t.regex(
        lines(monitor).join('\n'),
        /^job_failed migrate: the job has failed: a task failed on n\d.*not restarted.*$/,
      )
      c.behaviours.set('crash', { ...RUNS, runMs: 2000 })
      await c.operate(id, ServiceAction.SERVICE_RESTART)
      await c.clock.advance(20_000)
      t.deepEqual(lines(monitor), [])
    }
})

test('a job that loses its node has failed only if it is not restarted', async (t) => {
  for (const condition of [RestartCondition.RESTART_NONE, RestartCondition.RESTART_ANY]) {
    const c = await startCluster(2)
    const monitor = startMonitor(c)
    const restart = RestartPolicy.create({ condition, maxAttempts: 3 })
    const id = await c.createService('migrate', { mode: REPLICATED_JOB, task: { restart } })
    await c.clock.advance(1000)
    await c.lose(c.running(id)[0]!.nodeId)
    await c.clock.advance(20_000)
    const hasFailed = lines(monitor).some((line) => line.startsWith('job_failed'))
    t.is(hasFailed, condition === RestartCondition.RESTART_NONE)
  }
})

test('an unfinished switch from Docker is a problem of the node that runs it', async (t) => {
  const c = await startCluster(2)
  const monitor = startMonitor(c)
  await c.setNode('n2', { labels: { [UNFINISHED_SWITCH_LABEL]: 'true' } })
  await c.clock.advance(1000)
  t.regex(lines(monitor).join('\n'), /^migration_unfinished n2: .*services may be down$/)
})

test('a crash loop lasts while the clock steps ahead and back', async (t) => {
  const c = await startCluster(1, { behaviours })
  const monitor = startMonitor(c)
  await c.createService('web', { image: 'crash' })
  await c.clock.advance(20_000)
  for (let i = 0; i < 30; i++) {
    c.clock.offsetMs = ((i % 3) - 1) * 3_600_000
    await c.clock.advance(1000)
    t.regex(lines(monitor).join(), /^crash_loop web: .*in the last \d+ seconds/)
  }
})

test('the remedy is a rollback with --stable if the previous specification is not the one that worked', async (t) => {
  const c = await startCluster(1, { behaviours })
  const monitor = startMonitor(c)
  const id = await c.createService('web', { image: 'crash' })
  await c.clock.advance(20_000)
  const remedyWith = async (image: string) => {
    const specs = { stableSpec: c.serviceSpec('web', {}), previousSpec: c.serviceSpec('web', { image }) }
    await c.store.update((tx) => tx.update('service', { ...tx.get('service', id)!, ...specs }))
    return monitor.current().problems[0]!.remedy
  }
  t.like(
    monitor.current().problems,
    [{ remedy: 'see shoal service logs web', severity: 'critical' }],
    'it was never updated',
  )
  t.regex(await remedyWith('nginx'), /shoal service rollback web$/)
  t.regex(await remedyWith('absent'), /shoal service rollback --stable web$/)
})

test('a task that completes is missing unless it is meant to run once', async (t) => {
  const c = await startCluster(1, { behaviours: { exits: { ...RUNS, runMs: 1000 } } })
  const monitor = startMonitor(c)
  for (const [name, condition] of Object.entries({
    once: RestartCondition.RESTART_NONE,
    server: RestartCondition.RESTART_ON_FAILURE,
  }))
    await c.createService(name, { image: 'exits', task: { restart: RestartPolicy.create({ condition }) } })
  await c.clock.advance(10_000)
  t.regex(lines(monitor).join('\n'), /^tasks_missing server: 0 of 1 tasks run: a task exited.*$/)
})

test('a global service is down with its only node, and all slots of a large service are counted', async (t) => {
  const c = await startCluster(2)
  const monitor = startMonitor(c)
  await c.createService('agent', { mode: { global: {} } })
  await c.createService('proxy', {
    mode: { global: {} },
    task: { placement: Placement.create({ constraints: ['node.id==n2'] }) },
  })
  await c.createService('large', { replicas: 520, task: { placement: Placement.create({ maxReplicas: 510 }) } })
  await c.clock.advance(10_000)
  t.deepEqual(lines(monitor), [])
  await c.lose('n2')
  await c.clock.advance(20_000)
  t.deepEqual(
    monitor.current().problems.map((p) => `${p.incidentKey} ${p.severity} ${p.subject.name} ${p.cause.split(':')[0]}`),
    ['warning n2 is down', 'critical proxy 0 of 1 tasks run', 'warning large 510 of 520 tasks run'].map(
      (line) => `node_down/node/n2 ${line}`,
    ),
  )
})

test('a service that cron starts is a problem only after a run that has failed', async (t) => {
  const c = await startCluster(1)
  const monitor = startMonitor(c)
  const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_NONE })
  const id = await c.createService('nightly', { image: 'dump', replicas: 0, task: { restart } })
  const run = async (end: TaskState, runMs: number): Promise<string[]> => {
    c.behaviours.set('dump', { ...RUNS, runMs, end })
    await c.updateService(id, (spec) => ({
      ...spec,
      mode: { ...spec.mode!, replicated: { replicas: 1 } },
      task: { ...spec.task!, forceUpdate: Number(spec.task!.forceUpdate) + 1 },
    }))
    await c.clock.advance(20_000)
    const early = lines(monitor)
    await c.clock.advance(40_000)
    t.is(c.tasks(id).at(-1)!.status!.state, end)
    return [...early, ...lines(monitor)]
  }
  for (const runMs of [500, 500, 500, 500, 40_000]) t.deepEqual(await run(TaskState.TASK_COMPLETE, runMs), [])
  t.regex((await run(TaskState.TASK_FAILED, 500)).join(), /a task failed on n1/)
  t.deepEqual(await run(TaskState.TASK_COMPLETE, 500), [])
})

test('with autolock, each report of a manager that does not answer names swarm unlock first', async (t) => {
  const c = await startCluster(4)
  const raft = new FakeRaft()
  const monitor = startMonitor(c, raft)
  for (const id of ['n1', 'n2']) await makeManager(c, id, Reachability.REACHABLE)
  await makeManager(c, 'n3', Reachability.UNREACHABLE)
  for (const id of ['n3', 'n4']) await c.lose(id)
  const firstSteps = (): unknown[] =>
    monitor.current().problems.map(({ kind, subject, remedySteps }) => {
      const { command = [], host = '' } = remedySteps![0]!
      return [kind, subject.name, ...command, host].filter(Boolean).join(' ')
    })
  const check = () =>
    managers({ view: c.store.view(), forecast: { Failures: [] } } as unknown as ChecklistFacts)![0]!.Remedy
  t.deepEqual(firstSteps(), ['node_down n3', 'manager_unreachable n3', 'node_down n4'])
  t.notRegex(check(), /unlock/)
  await c.store.update((tx) => {
    const cluster = tx.cluster()!
    tx.update('cluster', { ...cluster, spec: { ...cluster.spec!, autoLockManagers: true } })
  })
  t.deepEqual(firstSteps(), ['node_down n3 swarm unlock n3', 'manager_unreachable n3 swarm unlock n3', 'node_down n4'])
  t.regex(check(), /n3 is locked by autolock: run `shoal swarm unlock` there; otherwise start shoald/)

  raft.set(0, [1])
  await c.clock.advance(15_000)
  t.regex(
    monitor.current().problems[0]!.remedy,
    /^those of n2, n3 .* locked .*swarm unlock.*; otherwise start .*recover/,
  )
  const members = raft.status().members.map((member) => ({ ...member, own: 1 }))
  t.regex(noLeader(members, true).message, /reaches only itself, .* "docker swarm unlock"/)
  t.notRegex(noLeader(members).message, /unlock/)
})
