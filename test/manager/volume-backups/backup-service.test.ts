// The managers' side of backups, on a store in memory, with a fake clock and nodes that answer as the test says.
import { Duplex, PassThrough } from 'node:stream'
import test, { type ExecutionContext } from 'ava'
import {
  BackupOperation,
  BackupOperationStatus,
  BackupResult,
  type BackupRun,
  BackupSnapshot,
  BackupTarget,
  ContainerSpec,
  JobResult,
  Mount,
  MountType,
  Node,
  NodeDescription,
  NodeRole,
  NodeSpec,
  NodeState,
  NodeStatus,
  Placement,
  Service,
  ServiceMode,
  ServiceSpec,
  StartBackupRequest,
  StartRestoreRequest,
  StoreSnapshot,
  TaskSpec,
  VolumeCopy,
} from '#proto'
import { FEATURES } from '../../../src/common/features.js'
import { readMessages, writeMessage } from '../../../src/common/grpc/messages.js'
import { Emitter, newObjectId, nullLogger, unavailable } from '../../../src/common/index.js'
import { BackupService, createStore } from '../../../src/manager/index.js'
import { activeRun, withoutStaleRun } from '../../../src/manager/volume-backups/jobs.js'
import { backupProblems } from '../../../src/manager/volume-backups/problems.js'
import { planRebuild } from '../../../src/manager/volume-backups/rebuild.js'
import { MemoryLog } from '../memory-log.js'
import { FakeClock } from '../support/fake-clock.js'

const MINUTE = 60_000
const SNAPSHOT = BackupSnapshot.create({ id: 'abcd', timeMs: 1000, mode: 'pause' })
const HOURLY = { 'shoal.backup': '0 * * * *', 'shoal.backup.keep': 'daily=7' }

class Cluster {
  readonly clock = new FakeClock(Date.UTC(2026, 0, 1, 0, 30))
  readonly store = createStore({ clock: this.clock })
  readonly received: { nodeId: string; operation: BackupOperation }[] = []
  /** What nodes answer to the backup of a volume; null: it goes on. */
  answer: Partial<BackupOperationStatus> | null = { result: BackupResult.create({ snapshots: [SNAPSHOT] }) }
  unreachable = ''
  backups!: BackupService

  static async create(t: ExecutionContext): Promise<Cluster> {
    const c = new Cluster()
    c.store.connect(new MemoryLog().proposer(c.store))
    c.store.setLeading(true)
    await c.addNode('m1', { role: NodeRole.MANAGER })
    await c.addNode('w1', { volumes: ['db'] })
    c.elect()
    t.teardown(() => c.backups.stop())
    return c
  }

  elect(): void {
    const changed = new Emitter<void>()
    const local = <T>(call: () => Promise<T>): Promise<T> => call()
    this.backups = new BackupService({
      ...{ store: this.store, clock: this.clock, logger: nullLogger, selfId: () => 'm1' },
      link: { leading: true, onChange: (listener) => changed.on(listener), call: local, read: local },
      authorise: (peer) => peer!,
      swarmState: async () => [Buffer.from('state')],
      connect: async (nodeId) => {
        if (nodeId === this.unreachable) throw unavailable('nodeDown', 'not connected')
        const [requests, answers] = [new PassThrough(), new PassThrough()]
        this.#serve(nodeId, requests, answers).catch(() => {})
        return Duplex.from({ readable: answers, writable: requests }).on('error', () => {})
      },
    })
    changed.emit()
  }

  async #serve(nodeId: string, requests: PassThrough, answers: PassThrough): Promise<void> {
    for await (const operation of readMessages(requests, BackupOperation, 1e6)) {
      this.received.push({ nodeId, operation })
      const isMissing = operation.list !== null && this.store.view().list('backupTarget').length === 0
      const other = { result: BackupResult.create({ isMissing, snapshots: [SNAPSHOT] }) }
      const answer = operation.backupVolume ? this.answer : other
      const send = (status: Partial<BackupOperationStatus>): void =>
        writeMessage(answers, BackupOperationStatus, BackupOperationStatus.create(status))
      if (answer) send(answer)
      else {
        const timer = this.clock.every(10_000, () =>
          send({ progress: { step: 'Copying', doneBytes: 1, totalBytes: 2 } }),
        )
        answers.on('close', () => timer.cancel())
      }
    }
  }

  addNode(
    id: string,
    o: { role?: NodeRole; volumes?: string[]; features?: string[]; labels?: Record<string, string> },
  ): Promise<void> {
    const volumes = (o.volumes ?? []).map((name) => VolumeCopy.create({ name }))
    const node = Node.create({
      ...{ id, role: o.role ?? NodeRole.WORKER, status: NodeStatus.create({ state: NodeState.NODE_READY }) },
      spec: NodeSpec.create({ annotations: { name: '', labels: o.labels ?? {} } }),
      description: NodeDescription.create({ hostname: id, volumes, features: o.features ?? [...FEATURES] }),
    })
    return this.store.update((tx) => tx.create('node', node))
  }

  async deploy(volumeLabels: Record<string, string>, constraints: string[] = []): Promise<void> {
    const mounts = [Mount.create({ type: MountType.VOLUME, source: 'db', target: '/d', volumeLabels })]
    const spec = ServiceSpec.create({
      annotations: { name: 'db', labels: {} },
      mode: ServiceMode.create({ replicated: { replicas: 1 } }),
      task: TaskSpec.create({
        container: ContainerSpec.create({ mounts }),
        placement: Placement.create({ constraints }),
      }),
    })
    await this.store.update((tx) => {
      const stored = tx.get('service', 's')
      if (stored) tx.update('service', { ...stored, spec })
      else tx.create('service', Service.create({ id: 's', spec }))
    })
    await this.wait(0)
  }

  async addTarget(): Promise<string> {
    const { key } = await this.backups.addTarget(BackupTarget.create({ id: 'main', url: '/mnt/b' }))
    await this.wait(0)
    return key
  }

  async wait(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= 10_000) {
      await this.clock.settle(10)
      await this.clock.advance(Math.min(left, 10_000))
    }
    await this.clock.settle(50)
  }

  runs = (id = 'volume/db'): readonly BackupRun[] => this.store.view().get('backupJob', id)?.runs ?? []
  problems = (): string[] => backupProblems(this.store.view(), this.clock.now()).map((p) => `${p.kind}: ${p.cause}`)
  volumeBackups = (): BackupOperation[] =>
    this.received.flatMap(({ operation }) => (operation.backupVolume ? [operation] : []))
}

test("at the scheduled time the volume's node backs it up, and then the leader saves the swarm's state", async (t) => {
  const c = await Cluster.create(t)
  const key = await c.addTarget()
  await c.deploy(HOURLY)
  await c.wait(29 * MINUTE)
  t.deepEqual(c.runs(), [])
  await c.wait(2 * MINUTE)
  const [volume, state] = c.received.slice(2)
  t.like(volume, { nodeId: 'w1', operation: { backupVolume: { volume: 'db', mode: 'pause', keep: { daily: 7 } } } })
  t.like(state, { nodeId: 'm1', operation: { backupState: { volumes: ['db'], keep: { daily: 7 } } } })
  t.is(c.received.length, 4)
  t.deepEqual(c.problems(), [])
  t.false(JSON.stringify([c.received, await c.backups.status()]).includes(key), 'neither nodes nor clients get the key')

  await c.deploy({ 'shoal.backup': '' })
  await c.wait(70 * MINUTE)
  t.is(c.runs().length, 1)
})

test('a schedule without a target is a problem until one is added', async (t) => {
  const c = await Cluster.create(t)
  await c.deploy(HOURLY)
  t.regex(c.problems().join(), /^backup_misconfigured: .*no backup target: add one/)
  await c.addTarget()
  t.deepEqual(c.problems(), [])
})

test('a scheduled backup that fails is a problem, is tried three times, and is cleared by a success', async (t) => {
  const c = await Cluster.create(t)
  await c.addTarget()
  await c.deploy(HOURLY)
  const success = c.answer
  c.answer = { failure: { kind: 'unavailable', code: 'targetFull', message: 'no space left' } }
  await c.wait(85 * MINUTE)
  t.is(c.runs().length, 3)
  t.deepEqual(c.problems(), ['backup_failed: was not backed up to main on w1: no space left (it has no backup)'])
  t.deepEqual(c.runs('swarm/main'), [])
  c.answer = success
  await c.wait(6 * MINUTE)
  t.deepEqual(c.problems(), [])
})

test('the next leader follows the same operation, and a run that blocks the next one makes it overdue', async (t) => {
  const c = await Cluster.create(t)
  await c.addTarget()
  await c.deploy(HOURLY)
  const success = c.answer
  c.answer = null
  await c.wait(110 * MINUTE)
  t.regex(c.problems().join(), /^backup_overdue: has a backup overdue since 2026-01-01T02:00:00Z/)
  t.is((await c.backups.status()).jobs[0]!.runs[0]!.progress?.step, 'Copying')
  await c.backups.stop()
  c.answer = success
  c.elect()
  await c.wait(MINUTE)
  const [first, followed, late] = c.volumeBackups().map((o) => o.id)
  t.is(followed, first)
  t.not(late, first)
  t.deepEqual(
    c.runs().map((r) => r.result),
    [JobResult.RUN_COMPLETE, JobResult.RUN_COMPLETE],
  )
})

test('a node that stops answering fails its run, and a cancelled run ends on the node', async (t) => {
  const c = await Cluster.create(t)
  await c.addTarget()
  const start = () => c.backups.startBackup(StartBackupRequest.create({ volumes: ['db'] }))
  c.unreachable = 'w1'
  await start()
  await c.wait(2 * MINUTE)
  t.regex(c.runs()[0]!.error, /has not answered for 60 s/)
  c.unreachable = ''
  c.answer = null
  const { runs } = await start()
  await c.wait(0)
  await t.throwsAsync(start(), { code: 'runInProgress' })
  await t.throwsAsync(c.backups.removeTarget({ name: 'main' }), { code: 'runInProgress' })
  await c.backups.cancelRun({ name: 'db' })
  await c.wait(0)
  t.true(c.received.some(({ operation }) => operation.cancel && operation.id === runs[0]!.run!.id))
})

test('of two nodes with a volume of the same name, none is chosen without --node', async (t) => {
  const c = await Cluster.create(t)
  await c.addTarget()
  await c.addNode('w2', { volumes: ['db'] })
  await c.backups.startBackup(StartBackupRequest.create({ volumes: ['db'] }))
  t.regex(c.runs()[0]!.error, /^volume db exists on w1 and w2: choose one/)
  await t.throwsAsync(c.backups.startRestore(StartRestoreRequest.create({ volume: 'db' })), { code: 'volumeAmbiguous' })
  await c.backups.startBackup(StartBackupRequest.create({ volumes: ['db'], node: 'w2' }))
  await c.wait(0)
  t.like(c.runs()[1], { nodeId: 'w2', result: JobResult.RUN_COMPLETE })
  await t.throwsAsync(c.backups.startBackup(StartBackupRequest.create({ volumes: ['../swarm'] })), {
    code: 'badVolumeName',
  })
})

test('older managers prevent a target, and an older worker fails the backup of its volumes', async (t) => {
  const c = await Cluster.create(t)
  await c.addNode('old', { role: NodeRole.MANAGER, features: [] })
  await t.throwsAsync(c.addTarget(), { code: 'managersTooOld' })
  t.deepEqual(c.received, [])
  await c.store.update((tx) => tx.update('node', { ...tx.get('node', 'old')!, role: NodeRole.WORKER }))
  await c.addTarget()
  await c.backups.startBackup(StartBackupRequest.create({ volumes: ['db'], node: 'old' }))
  t.is(c.runs()[0]!.error, 'node old runs a Shoal without backups: upgrade it')
})

test('a volume on a node that is down is restored elsewhere only by force', async (t) => {
  const c = await Cluster.create(t)
  await c.addTarget()
  const status = NodeStatus.create({ state: NodeState.NODE_DOWN })
  await c.store.update((tx) => tx.update('node', { ...tx.get('node', 'w1')!, status }))
  const restore = (more: Partial<StartRestoreRequest>) =>
    c.backups.startRestore(StartRestoreRequest.create({ volume: 'db', ...more }))
  await t.throwsAsync(restore({}), { code: 'homeDown' })
  t.is((await restore({ dryRun: true })).downHostname, 'w1')
  t.deepEqual(c.runs(), [])
  await restore({ force: true })
  await c.wait(0)
  t.like(c.store.view().byName('volume', 'db'), { move: { target: 'm1', isStaged: true } })
})

test('after a rebuild, a volume waits for a node that meets the constraints, and old runs are not repeated', async (t) => {
  const old = await Cluster.create(t)
  const key = await old.addTarget()
  await old.deploy(HOURLY, ['node.labels.db==1'])
  await old.wait(31 * MINUTE)
  old.answer = null
  await old.backups.startBackup(StartBackupRequest.create())
  const saved = StoreSnapshot.decode(Buffer.concat([...old.store.snapshot()]))
  t.false(saved.backupJobs.map(withoutStaleRun).some(activeRun))

  const options = {
    access: { url: '/mnt/new', key, credentials: {} },
    atMs: 0,
    isReadOnly: false,
    nowMs: 0,
    newId: newObjectId,
  }
  t.deepEqual(planRebuild(saved, { ...options, restoresVolumes: false }).state.volumes, [])
  const { state } = planRebuild(saved, { ...options, restoresVolumes: true })
  t.like(state.volumes, [{ home: 'w1' }])
  t.true(state.nodes.every((n) => n.status?.state === NodeState.NODE_DOWN))

  const c = await Cluster.create(t)
  await c.store.update((tx) => {
    tx.update('node', { ...state.nodes[1]!, meta: tx.get('node', 'w1')!.meta })
    for (const kind of ['service', 'volume', 'backupTarget'] as const) tx.create(kind, state[`${kind}s`][0]!)
    for (const job of state.backupJobs) tx.create('backupJob', withoutStaleRun(job))
  })
  await c.wait(MINUTE)
  t.regex(c.problems().join(), /^restore_waiting/)
  await c.addNode('w9', { labels: { db: '1' } })
  await c.wait(0)
  t.like(c.received.at(-1), {
    nodeId: 'w9',
    operation: { repository: { url: '/mnt/new/volumes/db' }, stageVolume: { snapshot: SNAPSHOT } },
  })
})
