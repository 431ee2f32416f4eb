import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { AlertReceiver, ManagerStatus, Reachability, TaskState, UpdateConfig } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { AlertNotifier, QuorumAlert, Sender } from '../../../src/manager/alerts/index.js'
import { QUEUE_MAX } from '../../../src/manager/alerts/options.js'
import {
  alertState,
  changeState,
  withAcknowledgement,
  withReceiver,
  withTransitions,
} from '../../../src/manager/alerts/state.js'
import type { Transport } from '../../../src/manager/alerts/webhook.js'
import type { ActiveProblem } from '../../../src/manager/problems/index.js'
import { until } from '../../support/until.js'
import { RUNS, startCluster, type TestCluster } from '../support/cluster.js'
import { FakeRaft, startMonitor } from '../support/monitor.js'

const behaviours = {
  crash: { ...RUNS, runMs: 2000, end: TaskState.TASK_FAILED },
  slow: { ...RUNS, startMs: 8000 },
}

interface Manager {
  readonly raft: FakeRaft
  readonly sender: Sender
  stop(): Promise<void>
}

/** Managers that share one store, and receivers that note what they accept. */
class Alerting {
  /** By URL: for each message, its alerts as "firing node_down n2". A heartbeat has none. */
  readonly received: Record<string, string[][]> = {}
  /** By URL: how it responds if not with success. */
  readonly faults = new Map<string, 'fail' | 'hang' | 'slow'>()
  readonly managers: Manager[] = []
  attempts = 0

  constructor(
    readonly c: TestCluster,
    readonly dir: string,
  ) {}

  static async start(t: ExecutionContext, ...receivers: string[]): Promise<Alerting> {
    const a = new Alerting(await startCluster(3, { behaviours }), mkdtempSync(join(tmpdir(), 'shoal-alerts-')))
    t.teardown(() => rmSync(a.dir, { recursive: true, force: true }))
    for (const raftId of [1, 2, 3]) await a.startManager(raftId)
    for (const name of receivers) await a.add(name)
    return a
  }

  add(name: string, more: Partial<AlertReceiver> = {}): Promise<void> {
    this.received[name] = []
    const receiver = AlertReceiver.create({ id: name, name, webhookUrl: name, ...more })
    return this.c.store.update((tx) => changeState(tx, (state) => withReceiver(state, receiver)))
  }

  elect(leader: number, reachable?: readonly number[]): void {
    for (const { raft } of this.managers) raft.set(leader, reachable)
  }

  async startManager(raftId: number): Promise<void> {
    const { store, clock } = this.c
    const raft = new FakeRaft(raftId)
    const monitor = startMonitor(this.c, raft)
    const sender = new Sender({ clock, logger: nullLogger, transport: this.#transport })
    const origin = () => ({ clusterId: 'cluster', manager: `n${raftId}` })
    const shared = { store, clock, logger: nullLogger, sender, origin }
    const notifier = new AlertNotifier({
      ...shared,
      isLeader: () => raft.status().leading,
      acknowledge: (ack) => store.update((tx) => changeState(tx, (state) => withAcknowledgement(state, ack))),
    })
    const quorum = new QuorumAlert({ ...shared, raft, dir: join(this.dir, String(raftId)) })
    await quorum.load()
    monitor.onEvaluated((status) => {
      notifier.observe(status)
      quorum.observe(status)
    })
    const stop = (): Promise<void> => {
      monitor.stop()
      return sender.stop()
    }
    this.managers[raftId - 1] = { raft, sender, stop }
  }

  readonly #transport: Transport = async ({ url, body }, signal) => {
    this.attempts++
    const fault = this.faults.get(url)
    if (fault === 'fail') throw new Error('HTTP status 500')
    if (fault === 'hang') await this.c.clock.sleep(1e9, signal)
    const { alerts } = JSON.parse(body ?? '{"alerts":[]}') as {
      alerts: { status: string; kind: string; subject: { name: string } }[]
    }
    this.received[url]!.push(alerts.map((x) => `${x.status} ${x.kind} ${x.subject.name}`.trim()))
    if (fault === 'slow') await this.c.clock.sleep(8000, signal)
  }
}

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
  const files = (): string[] => readdirSync(join(a.dir, '2'))
  await until('the alert is saved', async () => readdirSync(a.dir).length > 0 && files().includes('quorum-alert.json'))
  await a.managers[1]!.stop()
  await a.startManager(2)
  a.elect(0, [2, 3])
  await a.c.clock.advance(60_000)
  a.elect(3)
  await a.c.clock.advance(60_000)
  t.deepEqual(a.received.ops, [['firing quorum_lost'], ['resolved quorum_lost']])
  await until('the file is removed', async () => files().length === 0)
})

test('the state stays within a Raft entry however many problems there are, and drops are counted', async (t) => {
  const a = await Alerting.start(t, 'ops')
  const long = '\u{1f600}'.repeat(5000)
  const problems = Array.from({ length: 1000 }, (_, i): ActiveProblem => {
    const subject = { type: 'node', name: long } as const
    return { key: `k${i}`, kind: 'node_down', subject, cause: long, remedy: long, sinceMs: 0, observedMs: 0 }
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
