// What ends badly is reported, and `shoal check` says what would.

import test from 'ava'
import {
  AlertFormat,
  AlertReceiver,
  AlertSilenceRequest,
  BackupTarget,
  DeploymentOptions,
  DeploymentState,
  Mount,
  MountType,
  NodeState,
  StartBackupRequest,
  StartVerificationRequest,
  TunnelEndpoint,
  UpdateConfig,
  UpdateFailureAction,
} from '#proto'
import { STACK_LABEL } from '../../../src/common/rules/stack-label.js'
import { dataPath } from '../../../src/manager/checklist/cluster-checks.js'
import type { ApiModules } from '../../../src/manager/feature/index.js'
import { checklist } from '../../../src/manager/index.js'
import { createService, deployStack, serviceSpec, updateService, withImage } from './commands.js'
import { BackupOperations } from './model/backup-node.js'
import { HEARTBEAT_URL, WEBHOOK_URL } from './model/receiver.js'
import { Snapshots } from './model/snapshots.js'
import { Checkout } from './operator/checkout.js'
import { simulate } from './run.js'
import type { Simulation } from './simulation.js'
import { FAILOVER_LABELS } from './workloads/failover.js'

const MANAGERS = ['m1', 'm2', 'm3']
const CHAT_URL = 'https://receiver.test/chat'

const addReceiver = (sim: Simulation, fields: Partial<AlertReceiver>): Promise<void> =>
  sim.call(({ monitoring }) => monitoring.alerts.add(AlertReceiver.create({ name: 'ops', ...fields })))

const received = (sim: Simulation, kind: string): string[] =>
  sim.receiver.notifications.flatMap((n) => (n.kind === kind ? n.status : []))

function database(labels: Record<string, string>) {
  const volumeLabels = { [STACK_LABEL]: 'shop', 'shoal.size': '1G', ...labels }
  const mounts = [Mount.create({ type: MountType.VOLUME, source: 'shop_rows', target: '/rows', volumeLabels })]
  return serviceSpec('shop_db', { container: { mounts } })
}

test.serial('a deploy that is rolled back is one message, also across an election, unless it is silenced', (t) =>
  simulate({ hosts: MANAGERS }, async (sim) => {
    await addReceiver(sim, { webhookUrl: WEBHOOK_URL })
    await addReceiver(sim, { name: 'chat', webhookUrl: CHAT_URL, format: AlertFormat.ALERT_SLACK })
    const chat = (): string[] => sim.receiver.requests.flatMap(({ url, body }) => (url === CHAT_URL ? body! : []))
    sim.images.set('app:bad', { failure: 'health check' })
    const deploy = (image: string, rollbackOnFailure = true, update: UpdateConfig | null = null) =>
      deployStack(sim, 'shop', [serviceSpec('shop_web', { image, replicas: 2, spec: update ? { update } : {} })], {
        options: DeploymentOptions.create({ rollbackOnFailure }),
      })
    await deploy('app:1')
    t.like(await deploy('app:bad'), { state: DeploymentState.DEPLOYMENT_ROLLED_BACK })
    sim.raft.elect(sim.raft.leader)
    await sim.clock.sleep(60_000)
    t.is(chat().length, 1)
    t.regex(chat()[0]!, /stack shop.*failed and was rolled back: service shop_web: .*timeline --logs --stack shop/)
    t.deepEqual(received(sim, 'deploy_failed'), ['firing', 'resolved'])
    t.deepEqual(sim.problems(), [])

    const update = UpdateConfig.create({ parallelism: 1, failureAction: UpdateFailureAction.FAILURE_ROLLBACK })
    t.like(await deploy('app:bad', false, update), { state: DeploymentState.DEPLOYMENT_FAILED })
    await sim.clock.sleep(20_000)
    t.regex(chat()[1]!, /rolled back in part/)

    const silence = AlertSilenceRequest.create({ stacks: ['shop'], durationMs: 3_600_000 })
    await sim.call(({ monitoring }) => monitoring.alerts.silence(silence))
    await deploy('app:bad')
    await sim.clock.sleep(20_000)
    t.is(chat().length, 2)
  }),
)

test.serial('a volume that is too full for restore points is a problem until it gets one again', (t) =>
  simulate({ hosts: ['m1'] }, async (sim) => {
    await deployStack(sim, 'shop', [database({ 'shoal.restore-points': '1d' })])
    const kinds = (): string[] => sim.problems().map(({ kind }) => kind)
    t.deepEqual(kinds(), [])
    const { usage } = sim.state(Snapshots)
    usage.set('shop_rows', 79)
    await sim.until('it is reported', () => kinds().length > 0, 60_000)
    t.deepEqual(kinds(), ['restore_points_missing'])
    t.regex(sim.problems()[0]!.cause, /at least 78 % full/)
    const { warnings } = await updateService(sim, 'shop_db', (spec) => withImage(spec, 'db:2'))
    t.regex(warnings.join(), /volume shop_rows gets no restore points/)
    await sim.clock.sleep(30_000)
    usage.set('shop_rows', 50)
    await sim.clock.sleep(40_000)
    t.deepEqual(kinds(), [])
  }),
)

test.serial('a leader that commits nothing is shown by every manager, and alerted once without a commit', (t) =>
  simulate({ hosts: MANAGERS }, async (sim) => {
    await addReceiver(sim, { webhookUrl: WEBHOOK_URL })
    const shown = (): Promise<boolean[]> =>
      Promise.all(
        sim.hosts.map(async (host) => {
          const { problems } = await sim.call(({ monitoring }) => monitoring.status.read(), host)
          return problems.some(({ kind }) => kind === 'commits_failing')
        }),
      )
    const { disk } = sim.raft.leader!
    disk.stalled++
    const entries = sim.raft.log.length
    void createService(sim, 'web').catch(() => {})
    await sim.clock.sleep(50_000)
    t.deepEqual(await shown(), [true, true, true])
    t.deepEqual([received(sim, 'commits_failing'), sim.raft.log.length], [['firing'], entries])
    disk.stalled--
    sim.raft.changed()
    await sim.clock.sleep(25_000)
    t.deepEqual(await shown(), [false, false, false])
    t.deepEqual(received(sim, 'commits_failing'), ['firing', 'resolved'])
  }),
)

test.serial('a tunnel outlasts a node that is marked down and returns, and breaks if the node stays down', (t) =>
  simulate({ hosts: ['m1', 'w1'] }, async (sim) => {
    const w1 = sim.host('w1')!
    const { modules } = sim.leader()!.daemon!.manager!.features.forecast as unknown as { modules: ApiModules }
    const open = (endpoint: TunnelEndpoint) => modules.openTunnel(w1.nodeId, endpoint)
    const tunnel = await open(TunnelEndpoint.ENDPOINT_BACKUPS)
    const setState = (state: NodeState) =>
      sim.leaderStore().update((tx) => {
        const node = tx.get('node', w1.nodeId)!
        tx.update('node', { ...node, status: { ...node.status!, state } })
      })
    await setState(NodeState.NODE_DOWN)
    await setState(NodeState.NODE_READY)
    await sim.clock.sleep(6 * 60_000)
    t.false(tunnel.destroyed)

    const logs = await open(TunnelEndpoint.ENDPOINT_LOGS)
    void w1.powerOff(10 * 60_000)
    await sim.clock.sleep(15_000)
    t.regex(String(logs.errored), /node w1 is down/)
    t.false(tunnel.destroyed)
    await sim.clock.sleep(5 * 60_000)
    t.regex(String(tunnel.errored), /node w1 is down/)
  }),
)

/** Returns each check's result, with the causes of its findings. */
async function check(sim: Simulation): Promise<Record<string, string>> {
  const { Checks } = await sim.call(async ({ features, monitoring }) => {
    const status = await monitoring.status.read()
    const directories = await features.forecast.findDirectories()
    return checklist({
      ...status.store!,
      services: status.services.map(({ service }) => service),
      problems: [],
      forecast: await features.forecast.get({ nodes: [], directories }),
      imageHealthChecks: new Map(),
      memoryPeaks: new Map(),
      admin: { directories, receivers: await monitoring.alerts.list() },
    })
  })
  return Object.fromEntries(
    Checks.map(({ ID, Result, Findings }) => [ID, [Result, ...Findings.map(({ Cause }) => Cause)].join(' | ')]),
  )
}

test.serial('each check of the data and the alerts fails until its remedy is applied', (t) =>
  simulate({ hosts: MANAGERS }, async (sim) => {
    await deployStack(sim, 'shop', [database({})])
    const before = await check(sim)
    t.like(before, {
      managers: 'passed',
      address: 'skipped',
      failover: 'failed | volume shop_rows would not fail over automatically: it has no standby',
      backups: 'failed | volume shop_rows has no backup schedule',
      backup_targets: 'failed | there is no backup target to write to',
      alerts: 'failed | no receiver gets alerts',
      memory_limits: 'unknown | service shop_db has no memory limit, and less than a week of samples',
    })
    t.regex(before.recovery!, /^failed \| shop_db, if m\d fails: an operator is needed$/)
    t.regex(before.monitor!, /^failed/)
    t.regex(before.health_checks!, /^unknown/)

    await addReceiver(sim, { webhookUrl: WEBHOOK_URL, heartbeatUrl: HEARTBEAT_URL })
    await sim.call(({ features }) => features.backups.addTarget(BackupTarget.create({ id: 'main', url: '/mnt/b' })))
    const labels = { ...FAILOVER_LABELS, 'shoal.backup': '@daily' }
    await deployStack(sim, 'shop', [database(labels)])
    await sim.clock.sleep(90_000)
    t.is((await check(sim)).failover, 'passed')
    t.regex((await check(sim)).backups!, /has no backup that can be restored/)
    await sim.retry(() =>
      sim.call(({ features }) => features.backups.startBackup(StartBackupRequest.create({ volumes: ['shop_rows'] }))),
    )
    await sim.clock.sleep(40_000)
    t.regex((await check(sim)).backups!, /has been verified/)
    const verification = StartVerificationRequest.create({ volumes: ['shop_rows'] })
    await sim.call(({ features }) => features.backups.startVerification(verification))
    await sim.clock.sleep(20_000)
    const passed = ['failover', 'backups', 'backup_targets', 'alerts', 'monitor']
    const after = await check(sim)
    t.like(after, Object.fromEntries(passed.map((id) => [id, 'passed'])))
    t.regex(after.recovery!, /^failed \| shop_db, if m\d fails: image app:1 [^|]*$/)
    for (const id of ['restore', 'backup_key', 'alert_test']) t.regex(after[id]!, /^unknown/)
  }),
)

test.serial('the forecast and the checklist know whether the hosts share a backup directory', (t) =>
  simulate({ hosts: MANAGERS }, async (sim) => {
    await sim.call(({ features }) => features.backups.addTarget(BackupTarget.create({ id: 'main', url: '/mnt/b' })))
    const operations = sim.state(BackupOperations)
    const local = (fileId: string) => ({ isLocal: true, fileId })
    const missing = { isMissing: true }
    for (const [directories, expected, warned] of [
      [[{}, {}, {}], /^passed$/, ''],
      [[local('a'), local('a'), local('a')], /^passed$/, ''],
      [[local('a'), missing, missing], /^failed.*that exists only on m1 .*not mounted on m2 and m3/, 'm1'],
      [[{}, local('a'), {}], /^failed.*on the disk of m2$/, 'm2'],
      [[local('a'), local('b'), local('c')], /^failed.*a separate directory on each/, 'm1,m2,m3'],
    ] as const) {
      for (const [i, name] of MANAGERS.entries()) operations.directories[name] = directories[i]!
      t.regex((await check(sim)).backup_targets!, expected)
      const { Failures } = await sim.call(({ features }) => features.forecast.get({ nodes: [] }))
      t.is(Failures.flatMap(({ Nodes, Reasons }) => (Reasons.length > 0 ? Nodes[0]!.Hostname : [])).join(), warned)
    }
    for (const name of MANAGERS) operations.directories[name] = {}
    operations.unreachable = 'm3'
    t.regex((await check(sim)).backup_targets!, /^unknown.*mounted on m3$/)
  }),
)

test.serial('the checklist fails for clear text between public addresses, until the operator accepts it', (t) =>
  simulate({ hosts: MANAGERS }, async (sim) => {
    const checkWith = (address: string): Promise<string> =>
      sim.call(async ({ monitoring }) => {
        const { view } = (await monitoring.status.read()).store!
        const nodes = view
          .list('node')
          .map((node) => ({ ...node, description: { ...node.description!, dataPathAddress: address } }))
        const findings = dataPath({ view: { cluster: () => view.cluster(), list: () => nodes } } as never)
        return findings?.map(({ Cause }) => Cause).join() ?? 'skipped'
      })
    t.is(await checkWith('10.0.0.1'), '')
    t.regex(await checkWith('203.0.113.1'), /^container traffic reaches m1, m2 and m3 at a public address/)
    const operator = new Checkout(sim, 'shop', {})
    t.regex((await operator.run('swarm update --data-path wireguard')).stderr, /cannot be changed/)
    await operator.succeed('swarm update --data-path vxlan')
    await operator.succeed('swarm update --task-history-limit 3')
    t.is(await checkWith('203.0.113.1'), 'skipped')
  }),
)
