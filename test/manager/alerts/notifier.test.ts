import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import {
  ManagerStatus,
  NodeAvailability,
  Reachability,
  RestartCondition,
  RestartPolicy,
  TaskState,
  UpdateConfig,
  UpdateOrder,
  UpdateState,
} from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { readIfPresent } from '../../../src/common/state-files.js'
import { Sender } from '../../../src/manager/alerts/index.js'
import { QUEUE_MAX } from '../../../src/manager/alerts/options.js'
import { receiverProblems } from '../../../src/manager/alerts/problems.js'
import { alertState, changeState, withTransitions } from '../../../src/manager/alerts/state.js'
import type { ActiveProblem } from '../../../src/manager/problems/index.js'
import { until } from '../../support/until.js'
import { MS, RUNS } from '../support/cluster.js'
import { Alerting } from './alerting.js'

test('a problem is announced once after 30 s and once when it ends, also across leader changes', async (t) => {
  const a = await Alerting.start(t, 'ops')
  await a.c.lose('n3')
  await a.c.clock.advance(20_000)
  await a.c.comeBack('n3')
  await a.c.clock.advance(5000)
  await a.c.lose('n2')
  await a.c.clock.advance(29_000)
  t.deepEqual(a.received.ops, [], 'a short problem is not announced')
  await a.c.clock.advance(4000)
  t.deepEqual(a.received.ops, [['firing node_down n2']])
  a.elect(2)
  await a.c.clock.advance(60_000)
  await a.c.comeBack('n2')
  await a.c.clock.advance(5000)
  await a.c.lose('n2')
  await a.c.clock.advance(60_000)
  t.is(a.received.ops!.length, 1, 'neither a new leader nor a short recovery repeats it')
  await a.c.comeBack('n2')
  await a.c.clock.advance(5000)
  a.elect(3)
  await a.c.clock.advance(120_000)
  t.deepEqual(a.received.ops, [['firing node_down n2'], ['resolved node_down n2']])
  t.like(alertState(a.c.store.view()), { lastSequence: 2 })
  t.deepEqual(alertState(a.c.store.view()).queue, [])
})

test('problems that begin close together share a message, and a manager that is down is one alert', async (t) => {
  const a = await Alerting.start(t, 'ops')
  await a.c.store.update((tx) => {
    const managerStatus = ManagerStatus.create({ reachability: Reachability.UNREACHABLE })
    tx.update('node', { ...tx.get('node', 'n2')!, managerStatus })
  })
  await a.c.clock.advance(8000)
  await a.c.lose('n2')
  await a.c.clock.advance(4000)
  await a.c.lose('n3')
  await a.c.clock.advance(120_000)
  t.deepEqual(a.received.ops, [['firing node_down n2', 'firing node_down n3']])
})

test('a crash loop is one alert, and a long rolling update is none', async (t) => {
  const a = await Alerting.start(t, 'ops')
  const update = UpdateConfig.create({ parallelism: 1, monitor: 0 })
  const web = await a.c.createService('web', { replicas: 8, spec: { update } })
  const loop = await a.c.createService('loop', { image: 'crash' })
  await a.c.clock.advance(1000)
  await a.c.updateService(web, (spec) => ({ ...spec, task: a.c.serviceSpec('web', { image: 'slow' }).task }))
  await a.c.clock.advance(200_000)
  t.is(a.c.running(web).filter((x) => x.spec?.container?.image === 'slow').length, 8)
  await a.c.removeService(loop)
  await a.c.clock.advance(20_000)
  t.deepEqual(a.received.ops, [['firing crash_loop loop'], ['resolved crash_loop loop']])
})

test('a receiver that hangs or fails delays no other, and gets everything in order when it works again', async (t) => {
  const a = await Alerting.start(t, 'hangs', 'fails', 'ops')
  a.faults.set('hangs', 'hang').set('fails', 'fail')
  await a.c.lose('n2')
  await a.c.clock.advance(33_000)
  t.is(a.received.ops!.length, 1)
  await a.c.comeBack('n2')
  await a.c.clock.advance(600_000)
  t.true(a.attempts < 35, `${a.attempts} requests in ten minutes`)
  const [hangs, fails] = alertState(a.c.store.view()).receivers.map((r) => a.managers[0]!.sender.error(r, 'webhook'))
  t.deepEqual([hangs, fails], ['no response within 10 s', 'HTTP status 500'])
  a.elect(2)
  a.faults.clear()
  await a.c.clock.advance(30_000)
  for (const name of ['hangs', 'fails'])
    t.deepEqual(a.received[name], [['firing node_down n2', 'resolved node_down n2']])
})

test('a message in flight when the leader changes is not repeated, even if its acknowledgement fails first', async (t) => {
  const a = await Alerting.start(t, 'ops')
  a.faults.set('ops', 'slow')
  await a.c.lose('n3')
  while (a.attempts === 0) await a.c.clock.advance(100)
  a.elect(2)
  a.c.log.refuse = true
  await a.c.clock.advance(9000)
  a.c.log.refuse = false
  await a.c.clock.advance(120_000)
  t.deepEqual(a.received.ops, [['firing node_down n3']])
})

test('a new receiver is notified of what is firing, and the others are not notified again', async (t) => {
  const a = await Alerting.start(t, 'ops')
  await a.c.lose('n2')
  await a.c.clock.advance(40_000)
  await a.add('late')
  await a.c.clock.advance(10_000)
  t.deepEqual(a.received, { ops: [['firing node_down n2']], late: [['firing node_down n2']] })
})

test('only a leader sends the heartbeat, once a minute', async (t) => {
  const a = await Alerting.start(t)
  await a.add('ping', { webhookUrl: '', heartbeatUrl: 'ping' })
  await a.c.lose('n2')
  await a.c.clock.advance(150_000)
  t.deepEqual(a.received.ping, [[], [], []])
  a.elect(0, [])
  await a.c.clock.advance(150_000)
  t.is(a.received.ping!.length, 3)
})

test('of the managers without a quorum one reports it, and its end even after a restart', async (t) => {
  const a = await Alerting.start(t, 'ops')
  await a.managers[0]!.stop()
  a.elect(0, [2, 3])
  await a.c.clock.advance(28_000)
  t.deepEqual(a.received.ops, [])
  await a.c.clock.advance(60_000)
  t.deepEqual(a.received.ops, [['firing quorum_lost']])
  const saved = async (): Promise<string> => (await readIfPresent(join(a.dir, '2/quorum-alert.json'))) ?? ''
  await until('the alert is saved', async () => (await saved()).includes('quorum_lost'))
  await a.managers[1]!.stop()
  await a.startManager(2)
  a.elect(0, [2, 3])
  await a.c.clock.advance(60_000)
  a.elect(3)
  await a.c.clock.advance(60_000)
  t.deepEqual(a.received.ops, [['firing quorum_lost'], ['resolved quorum_lost']])
  await until('only the space for the next alert is left', async () => (await saved()) === '{}'.padEnd(4096))
})

test('a manager that is demoted resolves the alerts that it has sent on its own, when the receiver answers', async (t) => {
  const a = await Alerting.start(t, 'ops')
  const { raft, quorum, stop } = a.managers[2]!
  raft.set(0, [3])
  await a.c.clock.advance(60_000)
  await stop()
  a.faults.set('ops', 'fail')
  const resolved = quorum.resolveAll(new Sender({ clock: a.c.clock, logger: nullLogger, transport: a.transport }))
  await a.c.clock.advance(90_000)
  a.faults.clear()
  await a.c.clock.advance(60_000)
  await resolved
  t.deepEqual(a.received.ops, [['firing quorum_lost'], ['resolved quorum_lost']])
  t.deepEqual(readdirSync(join(a.dir, '3')), [])
})

test('a manager that is demoted, promoted and restarted while the receiver is down still resolves its alert', async (t) => {
  const a = await Alerting.start(t, 'ops')
  const { raft, quorum, stop } = a.managers[2]!
  raft.set(0, [3])
  await a.c.clock.advance(60_000)
  await stop()
  void quorum.resolveAll({ send: () => new Promise(() => {}) })
  await quorum.flush()
  await a.startManager(3)
  a.elect(1)
  await a.c.clock.advance(60_000)
  t.deepEqual(a.received.ops, [['firing quorum_lost'], ['resolved quorum_lost']])
})

test('a quorum alert that was not acknowledged before a restart is sent again, and resolved', async (t) => {
  const a = await Alerting.start(t, 'ops')
  const { raft, quorum, stop } = a.managers[2]!
  a.faults.set('ops', 'fail')
  raft.set(0, [3])
  await a.c.clock.advance(40_000)
  await stop()
  await quorum.flush()
  a.faults.clear()
  await a.startManager(3)
  a.elect(1)
  await until('the alert is resolved', async () => {
    await a.c.clock.advance(10_000)
    return a.received.ops!.length > 1
  })
  t.deepEqual(a.received.ops, [['firing quorum_lost'], ['resolved quorum_lost']])
})

test('the state stays within a Raft entry however many problems there are, and drops are counted', async (t) => {
  const a = await Alerting.start(t, 'ops')
  const long = '\u{1f600}'.repeat(5000)
  const problems = Array.from({ length: 1000 }, (_, i): ActiveProblem => {
    const subject = { type: 'node', name: long } as const
    return {
      key: `k${i}`,
      kind: 'node_down',
      subject,
      cause: long,
      remedy: long,
      sinceMs: 0,
      observedMs: 0,
      severity: 'warning',
      incidentKey: `k${i}`,
    }
  })
  const change = (begun: ActiveProblem[], ended: ActiveProblem[]): Promise<void> =>
    a.c.store.update((tx) =>
      changeState(tx, (state) => withTransitions(state, { begun, ended: ended.map(({ key }) => ({ key, atMs: 1 })) })),
    )
  await change(problems, [])
  await change([], problems)
  await change(problems, [])
  const { queue, receivers, lastSequence } = alertState(a.c.store.view())
  t.is(queue.length, QUEUE_MAX)
  t.is(receivers[0]!.dropped, lastSequence - QUEUE_MAX)
})

test('a service is announced whose task is lost with its node, and whose replacements are rejected', async (t) => {
  const a = await Alerting.start(t, 'ops')
  const web = await a.c.createService('web')
  await a.c.clock.advance(1000)
  const { nodeId } = a.c.running(web)[0]!
  a.c.behaviours.set('nginx', { ...RUNS, failsIn: TaskState.TASK_PREPARING })
  await a.c.lose(nodeId)
  await a.c.clock.advance(36_000)
  t.deepEqual(a.received.ops, [[`firing node_down ${nodeId}`, 'firing tasks_missing web']])
  t.regex(alertState(a.c.store.view()).firing[1]!.cause, /^0 of 1 tasks run: a task was rejected on n\d/)
})

test('a service is announced whose tasks are replaced again and again before they start', async (t) => {
  const a = await Alerting.start(t, 'ops')
  const web = await a.c.createService('web', { image: 'slow' })
  for (let i = 1; i <= 6; i++) {
    await a.c.clock.advance(6000)
    await a.c.updateService(web, (spec) => ({ ...spec, task: { ...spec.task!, forceUpdate: i } }))
  }
  t.deepEqual(a.received.ops, [['firing tasks_missing web']])
})

test('a service is announced that runs only for moments, also without a task history', async (t) => {
  const a = await Alerting.start(t, 'ops')
  await a.c.store.update((tx) => {
    const cluster = tx.cluster()!
    tx.update('cluster', { ...cluster, spec: { ...cluster.spec!, taskHistoryRetentionLimit: 1 } })
  })
  await a.c.createService('web', { image: 'crash' })
  await a.c.clock.advance(180_000)
  t.deepEqual(a.received.ops, [['firing crash_loop web']])
})

test('the 30 s of a service without tasks do not begin again when it turns out to be a crash loop', async (t) => {
  const a = await Alerting.start(t, 'ops')
  await a.c.clock.advance(15_000)
  a.c.behaviours.set('unhealthy', { ...RUNS, startMs: 3000, failsIn: TaskState.TASK_STARTING })
  await a.c.createService('web', { image: 'unhealthy' })
  await a.c.clock.advance(33_000)
  t.deepEqual(a.received.ops, [['firing crash_loop web']])
})

test('no alert of a service that is down is resolved because the kind of its problem has changed', async (t) => {
  const a = await Alerting.start(t, 'ops')
  a.c.behaviours.set('unhealthy', { ...RUNS, startMs: 20_000, failsIn: TaskState.TASK_STARTING })
  const web = await a.c.createService('web', { image: 'unhealthy' })
  await a.c.clock.advance(150_000)
  t.deepEqual(a.received.ops, [['firing tasks_missing web'], ['firing crash_loop web']])
  await a.c.removeService(web)
  await a.c.clock.advance(15_000)
  t.deepEqual(a.received.ops!.slice(2), [['resolved tasks_missing web', 'resolved crash_loop web']])
})

test('a global service is announced whose task has failed for good, until that node is drained', async (t) => {
  const a = await Alerting.start(t, 'ops')
  const restart = RestartPolicy.create({ condition: RestartCondition.RESTART_NONE })
  const agent = await a.c.createService('agent', { mode: { global: {} }, task: { restart } })
  await a.c.clock.advance(1000)
  await a.c.report(a.c.running(agent).find((x) => x.nodeId === 'n2')!.id, TaskState.TASK_FAILED)
  await a.c.clock.advance(35_000)
  t.regex(alertState(a.c.store.view()).firing[0]!.cause, /^2 of 3 tasks run: a task failed on n2/)
  await a.c.setNode('n2', { availability: NodeAvailability.DRAIN })
  await a.c.clock.advance(15_000)
  t.deepEqual(a.received.ops, [['firing tasks_missing agent'], ['resolved tasks_missing agent']])
})

test('rolling updates are no alert, whatever their pace and also one right after another', async (t) => {
  const a = await Alerting.start(t, 'ops')
  const services = await Promise.all(
    [
      { replicas: 1, update: { parallelism: 1 } },
      { replicas: 6, update: { parallelism: 2, delay: 3000 * MS } },
      { replicas: 4, update: { parallelism: 1, order: UpdateOrder.START_FIRST } },
      { mode: { global: {} }, update: { parallelism: 1 } },
    ].map(({ update, ...options }, i) =>
      a.c.createService(`s${i}`, { ...options, spec: { update: UpdateConfig.create({ ...update, monitor: 0 }) } }),
    ),
  )
  await a.c.clock.advance(20_000)
  a.c.behaviours.set('nginx', { ...RUNS, startMs: 20_000, stopMs: 3000 })
  const update = (id: string, forceUpdate: number): Promise<void> =>
    a.c.updateService(id, (spec) => ({ ...spec, task: { ...spec.task!, forceUpdate } }))
  for (const id of services.slice(1)) await update(id, 1)
  for (let i = 1; i <= 5; i++) {
    await update(services[0]!, i)
    await a.c.clock.advance(27_000)
  }
  for (const id of services) t.is(a.c.updateState(id), UpdateState.UPDATE_COMPLETED)
  t.deepEqual(a.received.ops, [])
})

test('a leader that cannot commit says so without a commit, and sends no heartbeat meanwhile', async (t) => {
  const a = await Alerting.start(t, 'ops')
  await a.add('ping', { webhookUrl: '', heartbeatUrl: 'ping' })
  await a.c.clock.advance(10_000)
  const setFull = (isFull: boolean): void => {
    a.c.log.refuse = isFull
    for (const { raft } of a.managers) raft.isLeaderDiskFull = isFull
  }
  setFull(true)
  await a.c.clock.advance(300_000)
  t.deepEqual(a.received, { ops: [['firing commits_failing']], ping: [[]] })
  setFull(false)
  await a.c.clock.advance(62_000)
  t.deepEqual(a.received, { ops: [['firing commits_failing'], ['resolved commits_failing']], ping: [[], []] })
})

test('a manager whose log has failed says so before it stops, and later that it runs again', async (t) => {
  const a = await Alerting.start(t, 'ops')
  a.managers[0]!.quorum.logFailed(new Error('No space left on device'))
  await a.managers[0]!.stop()
  await a.startManager(1)
  await a.c.clock.advance(20_000)
  t.deepEqual(a.received.ops, [['firing manager_stopped n1'], ['resolved manager_stopped n1']])
})

test('a receiver that refuses every message is a problem, until it accepts one', async (t) => {
  const a = await Alerting.start(t)
  await a.add('chat', { webhookUrl: 'http://chat.test/token' })
  a.received['http://chat.test/token'] = []
  a.faults.set('http://chat.test/token', 'fail')
  await a.c.lose('n2')
  await a.c.clock.advance(60_000)
  t.like(receiverProblems(a.c.store.view(), 0), [
    { cause: 'alerts are not delivered to the receiver chat at chat.test: HTTP status 500' },
  ])
  a.faults.clear()
  await a.c.clock.advance(60_000)
  t.deepEqual(receiverProblems(a.c.store.view(), 0), [])
})
