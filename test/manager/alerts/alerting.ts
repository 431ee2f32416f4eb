import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { AlertReceiver, TaskState } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { AlertNotifier, QuorumAlert, Sender } from '../../../src/manager/alerts/index.js'
import { changeState, withAcknowledgement, withReceiver } from '../../../src/manager/alerts/state.js'
import type { Transport } from '../../../src/manager/alerts/webhook.js'
import { IncidentWriter, type Problem, type StatusSource } from '../../../src/manager/problems/index.js'
import { RUNS, startCluster, type TestCluster } from '../support/cluster.js'
import { FakeRaft, startMonitor } from '../support/monitor.js'

const behaviours = {
  crash: { ...RUNS, runMs: 2000, end: TaskState.TASK_FAILED },
  slow: { ...RUNS, startMs: 8000 },
}

interface Manager {
  readonly raft: FakeRaft
  readonly monitor: StatusSource
  readonly sender: Sender
  readonly quorum: QuorumAlert
  stop(): Promise<void>
}

/** Managers that share one store, and receivers that note what they accept. */
export class Alerting {
  /** By URL: for each message, its alerts as "firing node_down n2". A heartbeat has none. */
  readonly received: Record<string, string[][]> = {}
  /** By URL: how it responds if not with success. */
  readonly faults = new Map<string, 'fail' | 'hang' | 'slow' | 'connecting'>()
  /** By URL: the text of each message. */
  readonly texts: Record<string, string[]> = {}
  /** Reported besides those of nodes and services. */
  problems: Problem[] = []
  readonly managers: Manager[] = []
  attempts = 0

  constructor(
    readonly c: TestCluster,
    readonly dir: string,
  ) {}

  static async start(t: ExecutionContext, ...receivers: string[]): Promise<Alerting> {
    const a = new Alerting(await startCluster(3, { behaviours }), mkdtempSync(join(tmpdir(), 'shoal-alerts-')))
    t.teardown(async () => {
      for (const { quorum } of a.managers) await quorum.flush()
      rmSync(a.dir, { recursive: true, force: true })
    })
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
    const monitor = startMonitor(this.c, raft, [() => this.problems])
    const sender = new Sender({ clock, logger: nullLogger, transport: this.transport })
    const origin = () => ({ clusterId: 'cluster', manager: `n${raftId}` })
    const shared = { store, clock, logger: nullLogger, sender, origin }
    const notifier = new AlertNotifier({
      ...shared,
      isLeader: () => raft.status().leading,
      probeCommit: async () => !this.c.log.refuse,
      acknowledge: (ack) => store.update((tx) => changeState(tx, (state) => withAcknowledgement(state, ack))),
    })
    const quorum = new QuorumAlert({ ...shared, raft, dir: join(this.dir, String(raftId)) })
    await quorum.load()
    const writer = new IncidentWriter({ ...shared, isLeader: () => raft.status().leading })
    monitor.onEvaluated((status) => {
      writer.observe(status)
      notifier.observe(status)
      quorum.observe(status)
    })
    const stop = async (): Promise<void> => {
      monitor.stop()
      await sender.stop()
      await quorum.flush()
    }
    this.managers[raftId - 1] = { raft, monitor, sender, quorum, stop }
  }

  readonly transport: Transport = async (request, signal) => {
    const { url, body } = request
    this.attempts++
    const fault = this.faults.get(url)
    if (fault === 'fail') throw new Error('HTTP status 500')
    if (fault === 'hang') await this.c.clock.sleep(1e9, signal)
    if (fault === 'connecting') await this.c.clock.sleep(7000, signal)
    const { alerts = [], text = '' } = ('email' in request ? { text: body } : JSON.parse(body ?? '{}')) as {
      text?: string
      alerts?: { status: string; kind: string; subject: { name: string } }[]
    }
    this.received[url]!.push(alerts.map((x) => `${x.status} ${x.kind} ${x.subject.name}`.trim()))
    this.texts[url] = [...(this.texts[url] ?? []), text]
    if (fault === 'slow') await this.c.clock.sleep(8000, signal)
  }
}
