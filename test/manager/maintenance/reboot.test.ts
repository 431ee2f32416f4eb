import {
  AnySpec,
  ContainerSpec,
  GatewayState,
  Mount,
  MountType,
  NodeAvailability,
  NodeNetworkStatus,
  ObjectKind,
  OperateRequest,
  OperationState,
  Placement,
  ResourceRequirements,
  Resources,
  ServiceAction,
  StepPhase,
  UpdateConfig,
  UpdateRequest,
} from '#proto'
import { holdsNode } from '../../../src/manager/objects/index.js'
import { SECOND, type ServiceOptions } from '../../simulation/cluster/commands.js'
import { DAY_MS, MINUTE_MS } from '../../simulation/cluster/scripted-cluster.js'
import { MAJORITY, ONE_PER_NODE } from '../availability/members.js'
import { type MaintenanceScript, reboot, testOn } from './script.js'

const { OPERATION_COMPLETED: COMPLETED, OPERATION_PAUSED: PAUSED, OPERATION_CANCELLED: CANCELLED } = OperationState

const mounting = (mount: Partial<Mount>): ServiceOptions['task'] => ({
  container: ContainerSpec.create({ image: 'app:1', mounts: [Mount.create({ target: '/data', ...mount })] }),
})
const onlyOn = (node: string): Placement => Placement.create({ constraints: [`node.hostname==${node}`] })

async function notes(c: MaintenanceScript, request = reboot()): Promise<Record<string, string>> {
  return Object.fromEntries((await c.api.plan(request)).operation.steps.map((step) => [step.hostname, step.note]))
}

async function setSchedule(c: MaintenanceScript, rebootSchedule: string | null): Promise<void> {
  const { id, meta, spec } = c.sim.view().cluster()!
  const change = AnySpec.create({ cluster: { ...spec!, rebootSchedule } })
  const request = UpdateRequest.create({ kind: ObjectKind.KIND_CLUSTER, id, version: meta!.version, spec: change })
  await c.sim.call(({ control }) => control.update(request))
  await c.settle()
}

testOn(
  'm1 m2 m3 w1',
  'with a new leader after every change, each node is drained and rebooted once, and no replica is missing',
  async (t, c) => {
    await c.setAvailability('w1', NodeAvailability.PAUSE)
    await c.createService('web', { replicas: 3 })
    await c.createService('agent', { mode: { global: {} } })
    let fewest = 3
    c.sim.onCommit(() => {
      const view = c.sim.view()
      fewest = Math.min(fewest, c.running('web').length)
      for (const node of view.list('node'))
        if (node.maintenanceRequest) t.false(view.tasksOfNode(node.id).some(holdsNode))
    })
    t.is(await c.run(reboot({ nodes: ['m1', 'm2', 'm3'] }), { hasElections: true }), COMPLETED)
    t.deepEqual(c.did('reboot'), ['m2', 'm3', 'm1'])
    t.is(fewest, 3)
    t.deepEqual(c.hostsOf('agent'), ['m1', 'm2', 'm3'])
    t.is(await c.run(reboot({ nodes: ['w1'] })), COMPLETED)
    t.deepEqual(
      ['m1', 'w1'].map((id) => c.node(id).spec!.availability),
      [NodeAvailability.ACTIVE, NodeAvailability.PAUSE],
    )
  },
)

testOn(
  'm1 w1 w2 w3 w4 w5 w6',
  'nodes whose reboot would stop something are skipped, and the plan says what',
  async (t, c) => {
    await c.createService('db', {
      task: { ...mounting({ type: MountType.VOLUME, source: 'data' }), placement: onlyOn('w1') },
    })
    await c.createService('pinned', { task: { placement: onlyOn('w2') } })
    await c.createService('files', {
      task: {
        ...mounting({ type: MountType.BIND, bindCreateMountpoint: true, source: '/srv' }),
        placement: onlyOn('w3'),
      },
    })
    await c.createService('agent', { mode: { global: {} }, task: { placement: onlyOn('w4') } })
    await c.createService('web', {
      replicas: 7,
      task: mounting({ type: MountType.BIND, bindCreateMountpoint: true, source: '/etc/localtime', readonly: true }),
    })
    await c.reportMaintenance('w5', { rebootUnsupported: 'the host does not run systemd' })
    const would = (what: string): string => `would stop ${what}: use --allow-downtime to include it`
    t.deepEqual(await notes(c), {
      m1: would('the management of the swarm (the quorum needs this manager)'),
      w1: would('service db (its volume data is on this node)'),
      w2: would('service pinned (no other node can run it)'),
      w3: would('service files (it writes to /srv on this node)'),
      w4: would('service agent (it runs on no other node)'),
      w5: 'the host does not run systemd: drain it and reboot it by hand',
      w6: '',
    })
    t.is(await c.run(reboot()), COMPLETED)
    t.deepEqual(c.did('reboot'), ['w6'])
    await t.throwsAsync(c.api.start(reboot({ nodes: ['w9'] })), { code: 'nodeNotFound' })
  },
)

testOn('w1 w2', 'tasks that fit on the other nodes one by one, but not together, prevent the reboot', async (t, c) => {
  const task = { resources: ResourceRequirements.create({ reservations: Resources.create({ nanoCpus: 3e9 }) }) }
  for (const name of ['a', 'b', 'c']) await c.createService(name, { task })
  t.regex((await notes(c)).w1!, /^would stop service . \(no other node can run it\):/)
})

testOn('m1 m2 m3', 'the only gateway is skipped, and managers with autolock always are', async (t, c) => {
  await c.store.update((tx) =>
    tx.update('cluster', { ...tx.cluster()!, gateway: GatewayState.create({ enabled: true }) }),
  )
  for (const name of ['m2', 'm3']) await c.describe(name, { gateway: null })
  t.like(await notes(c), {
    m2: '',
    m1: 'would stop all domains (no other gateway serves them): use --allow-downtime to include it',
  })
  await c.store.update((tx) =>
    tx.update('cluster', { ...tx.cluster()!, spec: { ...tx.cluster()!.spec!, autoLockManagers: true } }),
  )
  t.is(await c.run(reboot({ allowDowntime: true })), COMPLETED)
  t.deepEqual(c.actions, [])
  t.regex(c.operation.steps[0]!.note, /^autolock/)
})

testOn('w1', 'with --allow-downtime a task stays with its volume, and the others move first', async (t, c) => {
  await c.createService('db', { task: mounting({ type: MountType.VOLUME, source: 'data' }) })
  await c.createService('web')
  await c.sim.join('w2')
  await c.settle()
  const request = reboot({ nodes: ['w1'], allowDowntime: true })
  t.deepEqual(await notes(c, request), { w1: 'stops service db (its volume data is on this node)' })
  await c.api.start(request)
  await c.until(() => c.did('reboot').length > 0)
  t.deepEqual([c.running('db').map((task) => task.nodeId), c.hostsOf('web')], [['w1'], ['w2']])
  t.is(await c.finish(), COMPLETED)
  t.deepEqual(c.hostsOf('db'), ['w1'])
})

testOn('w1 w2', 'a replica that fits nowhere else stops while the other replicas serve', async (t, c) => {
  await c.createService('web', { replicas: 2, task: { placement: Placement.create({ maxReplicas: 1 }) } })
  c.sim.onCommit(() => t.true(c.running('web').length >= 1))
  t.is(await c.run(reboot()), COMPLETED)
  t.deepEqual(c.did('reboot'), ['w1', 'w2'])
  t.deepEqual(c.hostsOf('web'), ['w1', 'w2'])
})

testOn('w1 w2', 'a node that has got a database since the plan is skipped', async (t, c) => {
  await c.api.start(reboot())
  await c.createService('db', { task: mounting({ type: MountType.VOLUME, source: 'data' }) })
  t.is(await c.finish(), COMPLETED)
  t.deepEqual(c.did('reboot'), ['w1'])
  t.is(c.step('w2').phase, StepPhase.STEP_SKIPPED)
})

testOn('w1 w2', 'if the replacements do not start, the node is not rebooted and becomes active again', async (t, c) => {
  await c.createService('web')
  c.sim.images.set('app:1', { startMs: DAY_MS })
  t.is(await c.run(reboot()), PAUSED)
  t.is(c.operation.message, 'node w1: after 15 minutes, tasks of web have not left the node. It was not rebooted')
  t.deepEqual([c.actions, c.hostsOf('web')], [[], ['w1']])
  t.is(c.node('w1').spec!.availability, NodeAvailability.ACTIVE)
})

testOn('w1 w2 w3', 'a node that does not return pauses the reboot, and a resumed one repeats no node', async (t, c) => {
  c.failures.set('reboot w2', null)
  t.is(await c.run(reboot(), { hasElections: true }), PAUSED)
  t.regex(c.problems()[0]!, /^maintenance_paused: the reboot is paused: node w2: after 15 minutes, it has not returned/)
  t.deepEqual(c.did('reboot'), ['w1', 'w2'])
  await c.reconnect('w2')
  t.is(await c.run(reboot()), COMPLETED)
  t.deepEqual(c.did('reboot'), ['w1', 'w2', 'w3'])
  t.is(c.node('w2').spec!.availability, NodeAvailability.ACTIVE)
})

testOn('m1 m2 m3', 'a drained node is not rebooted while another one is down', async (t, c) => {
  await c.createService('web', { replicas: 3 })
  c.sim.images.set('app:1', { startMs: 20_000 })
  await c.api.start(reboot())
  await c.disconnect('m3')
  t.is(await c.finish(), PAUSED)
  t.deepEqual(c.actions, [])
})

testOn('w1 w2', 'a cancelled reboot finishes its node', async (t, c) => {
  await c.api.start(reboot())
  await c.api.cancel({ isReboot: true })
  t.is(await c.finish(), CANCELLED)
  t.deepEqual(c.did('reboot'), ['w1'])
  t.is(c.node('w1').spec!.availability, NodeAvailability.ACTIVE)
})

testOn('w1 w2', 'without a schedule nothing reboots, and a required reboot is a problem after a week', async (t, c) => {
  await c.requireReboot('w2')
  await c.skip(7 * DAY_MS - 2 * MINUTE_MS)
  t.deepEqual(c.problems(), [])
  await c.skip(MINUTE_MS)
  t.deepEqual(c.problems(), ['reboot_required: has required a reboot for more than a week | shoal swarm reboot w2'])
  t.deepEqual(c.actions, [])
  t.is(await c.run(reboot({ ifRequired: true })), COMPLETED)
  t.deepEqual([c.did('reboot'), c.problems()], [['w2'], []])
})

testOn('w1 w2', 'the schedule reboots the nodes that require it, at its time and not hours later', async (t, c) => {
  for (const text of ['weekly', '0 4 30 2 *', 'CRON_TZ=Mars 0 4 * * 0'])
    await t.throwsAsync(setSchedule(c, text), { code: 'badSchedule' })
  await setSchedule(c, 'CRON_TZ=Europe/Berlin 0 0 * * *')
  await setSchedule(c, null)
  const dueMs = (await c.api.status()).nextRebootMs
  t.is(new Date(dueMs).toISOString(), '2027-01-04T23:00:00.000Z')
  await c.requireReboot('w2')
  await c.skip(dueMs - c.now() - 10_000)
  t.deepEqual(c.actions, [])
  await c.elect()
  await c.skip(MINUTE_MS)
  t.is(await c.finish(), COMPLETED)
  t.deepEqual(c.did('reboot'), ['w2'])

  await c.requireReboot('w1')
  await c.skip(DAY_MS + 120 * MINUTE_MS)
  await c.elect()
  await c.skip(5 * MINUTE_MS)
  t.deepEqual(c.did('reboot'), ['w2'])
  await setSchedule(c, '')
  t.is((await c.api.status()).nextRebootMs, 0)
})

testOn('m1 w1', "the next reboot is on time when the leader's clock has been ahead", async (t, c) => {
  c.setClocks(30 * DAY_MS)
  await setSchedule(c, '0 4 * * *')
  c.setClocks(0)
  await c.elect()
  t.is(new Date((await c.api.status()).nextRebootMs).toISOString(), '2027-01-05T04:00:00.000Z')
})

testOn(
  'w1 w2',
  'a database that is still starting is not drained, and the loss of an anonymous volume is named',
  async (t, c) => {
    c.sim.images.set('app:1', { startMs: DAY_MS })
    await c.createService('db', {
      task: { ...mounting({ type: MountType.VOLUME, source: 'data' }), placement: onlyOn('w1') },
    })
    await c.createService('cache', { task: { ...mounting({ type: MountType.VOLUME }), placement: onlyOn('w2') } })
    t.like(await notes(c, reboot({ allowDowntime: true })), {
      w1: 'stops service db (its volume data is on this node)',
      w2: 'stops service cache (it loses the data of its anonymous volume /data)',
    })
    t.is(await c.run(reboot()), COMPLETED)
    t.deepEqual(c.actions, [])
  },
)

for (const after of [{ reachesNoPeer: true }, { answersProbes: false }])
  testOn(
    'w1 w2 w3',
    `a node that returns with ${JSON.stringify(after)} pauses the reboot, unless it had no data path before`,
    async (t, c) => {
      const report = (id: string, fields: Partial<NodeNetworkStatus>): Promise<void> =>
        c.describe(id, { networkStatus: NodeNetworkStatus.create({ answersProbes: true, ...fields }) })
      await report('w1', after)
      await report('w2', {})
      await c.api.start(reboot())
      await c.until(() => c.did('reboot').includes('w2'))
      await report('w2', after)
      t.is(await c.finish(), PAUSED)
      t.regex(c.operation.message, /node w2 exchanges no overlay traffic/)
      t.deepEqual(c.did('reboot'), ['w1', 'w2'])
    },
  )

testOn(
  'w1 w2',
  'during a pause, a node that is named or requires another reboot does not count as rebooted',
  async (t, c) => {
    c.failures.set('reboot w2', 'systemctl failed')
    t.is(await c.run(reboot()), PAUSED)
    t.like(await notes(c), { w1: 'rebooted before the pause', w2: '' })
    t.deepEqual(await notes(c, reboot({ nodes: ['w1'] })), { w1: '' })
    await c.requireReboot('w1')
    t.deepEqual(await notes(c, reboot({ ifRequired: true })), { w1: '' })
  },
)

testOn('w1 w2', 'a boot id as large as a description may be does not stop the reboot', async (t, c) => {
  await c.reportMaintenance('w1', { bootId: 'b'.repeat(1_000_000) })
  await c.api.start(reboot({ nodes: ['w1'] }))
  await c.describe('w1', {})
  t.is(await c.finish(), COMPLETED)
  t.is(c.operation.steps[0]!.bootId.length, 64)
})

testOn(
  'w1 w2',
  'a task that keeps exiting within its monitor period after a reboot pauses the operation',
  async (t, c) => {
    const update = UpdateConfig.create({ monitor: 120 * SECOND })
    await c.createService('agent', { mode: { global: {} }, spec: { update } })
    await c.skip(3 * MINUTE_MS)
    c.sim.images.set('app:1', { runMs: MINUTE_MS, exitCode: 1 })
    t.is(await c.run(reboot()), OperationState.OPERATION_PAUSED)
    t.deepEqual(c.did('reboot'), ['w1'])
  },
)

testOn(
  'm1 m2 m3',
  'the nodes of members are rebooted in turn, but not while another member is missing',
  async (t, c) => {
    await c.createService('db', {
      replicas: 3,
      volumes: ['db_{{.Task.Slot}}'],
      labels: MAJORITY,
      task: { placement: ONE_PER_NODE },
    })
    await c.skip(MINUTE_MS)
    let fewest = 3
    c.sim.onCommit(() => {
      fewest = Math.min(fewest, c.hostsOf('db').length)
    })
    t.is(await c.run(reboot()), COMPLETED)
    const { serviceId, nodeId } = c.running('db').find((task) => task.slot === 2)!
    const stop = OperateRequest.create({ serviceId, action: ServiceAction.SERVICE_STOP, places: ['1'] })
    await c.sim.call(({ control }) => control.operate(stop))
    await c.settle()
    t.is(await c.run(reboot({ nodes: [nodeId], allowDowntime: true })), PAUSED)
    t.regex(c.operation.message, /cannot be rebooted: service db would have 1 available/)
    t.deepEqual([c.did('reboot').length, fewest], [3, 2])
  },
)
