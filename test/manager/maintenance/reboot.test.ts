import test from 'ava'
import {
  ContainerSpec,
  GatewayState,
  GatewayStatus,
  Mount,
  MountType,
  NodeAvailability,
  NodeNetworkStatus,
  OperationState,
  Placement,
  ResourceRequirements,
  Resources,
  RootCA,
  ServiceAction,
  StepPhase,
  TaskState,
  UpdateConfig,
  UpdateRequest,
} from '#proto'
import { ClusterControl } from '../../../src/manager/control/clusters.js'
import { ADMISSIONS } from '../../../src/manager/features.js'
import { holdsNode } from '../../../src/manager/objects/index.js'
import { MAJORITY, Members, ONE_PER_NODE, WITH_SLOT_VOLUME } from '../availability/members.js'
import { MS, RUNS, type ServiceOptions } from '../support/cluster.js'
import { DAY_MS, MaintenanceCluster, MINUTE_MS, reboot } from './cluster.js'

const { OPERATION_COMPLETED: COMPLETED, OPERATION_PAUSED: PAUSED, OPERATION_CANCELLED: CANCELLED } = OperationState

const mounting = (mount: Partial<Mount>): ServiceOptions['task'] => ({
  container: ContainerSpec.create({ image: 'nginx', mounts: [Mount.create({ target: '/data', ...mount })] }),
})
const onlyOn = (node: string): Placement => Placement.create({ constraints: [`node.hostname==${node}`] })

async function notes(c: MaintenanceCluster, request = reboot()): Promise<Record<string, string>> {
  await c.clock.advance(1000)
  return Object.fromEntries((await c.api.plan(request)).operation.steps.map((step) => [step.hostname, step.note]))
}

async function setSchedule(c: MaintenanceCluster, rebootSchedule: string | null): Promise<void> {
  const { id, meta, spec } = c.store.view().cluster()!
  const change = { cluster: { ...spec!, rebootSchedule } } as UpdateRequest['spec']
  await c.store.update((tx) =>
    tx.update('cluster', { ...tx.cluster()!, rootCa: tx.cluster()!.rootCa ?? RootCA.create() }),
  )
  await new ClusterControl(c.store, c.clock, null, ADMISSIONS).update(
    UpdateRequest.create({ id, version: meta!.version, spec: change }),
  )
  await c.clock.settle()
}

test('with a new leader after every change, each node is drained and rebooted once, and no replica is missing', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'm2', 'm3', 'w1')
  const web = await c.createService('web', { replicas: 3 })
  const agent = await c.createService('agent', { mode: { global: {} } })
  await c.setNode('w1', { availability: NodeAvailability.PAUSE })
  await c.clock.advance(1000)
  let fewest = 3
  c.checks.push(() => {
    const view = c.store.view()
    fewest = Math.min(fewest, c.running(web).length)
    for (const node of view.list('node'))
      if (node.maintenanceRequest) t.false(view.tasksOfNode(node.id).some(holdsNode))
  })
  t.is(await c.run(reboot({ nodes: ['m1', 'm2', 'm3'] }), c.changingLeaders()), COMPLETED)
  t.deepEqual(c.did('reboot'), ['m2', 'm3', 'm1'])
  t.is(fewest, 3)
  t.deepEqual(c.spread(agent), { m1: 1, m2: 1, m3: 1 })
  t.is(await c.run(reboot({ nodes: ['w1'] })), COMPLETED)
  t.deepEqual(
    ['m1', 'w1'].map((id) => c.node(id).spec!.availability),
    [NodeAvailability.ACTIVE, NodeAvailability.PAUSE],
  )
})

test('nodes whose reboot would stop something are skipped, and the plan says what', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1', 'w2', 'w3', 'w4', 'w5', 'w6')
  await c.createService('db', {
    task: { ...mounting({ type: MountType.VOLUME, source: 'data' }), placement: onlyOn('w1') },
  })
  await c.createService('pinned', { task: { placement: onlyOn('w2') } })
  await c.createService('files', {
    task: { ...mounting({ type: MountType.BIND, source: '/srv' }), placement: onlyOn('w3') },
  })
  await c.createService('agent', { mode: { global: {} }, task: { placement: onlyOn('w4') } })
  await c.createService('web', {
    replicas: 7,
    task: mounting({ type: MountType.BIND, source: '/etc/localtime', readonly: true }),
  })
  await c.makeOld('w5')
  const would = (what: string): string => `would stop ${what}: use --allow-downtime to include it`
  t.deepEqual(await notes(c), {
    m1: would('the management of the swarm (the quorum needs this manager)'),
    w1: would('service db (its volume data is on this node)'),
    w2: would('service pinned (no other node can run it)'),
    w3: would('service files (it writes to /srv on this node)'),
    w4: would('service agent (it runs on no other node)'),
    w5: 'this needs Shoal 0.2.0 or later on the node: drain it and reboot it by hand',
    w6: '',
  })
  t.is(await c.run(reboot()), COMPLETED)
  t.deepEqual(c.did('reboot'), ['w6'])
  await t.throwsAsync(c.api.start(reboot({ nodes: ['w9'] })), { code: 'nodeNotFound' })
})

test('tasks that fit on the other nodes one by one, but not together, prevent the reboot', async (t) => {
  const c = await MaintenanceCluster.of('w1', 'w2')
  const task = { resources: ResourceRequirements.create({ reservations: Resources.create({ nanoCpus: 3e9 }) }) }
  for (const name of ['a', 'b', 'c']) await c.createService(name, { task })
  t.regex((await notes(c)).w1!, /^would stop service . \(no other node can run it\):/)
})

test('the only gateway is skipped, and managers with autolock always are', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'm2', 'm3')
  await c.store.update((tx) =>
    tx.update('cluster', { ...tx.cluster()!, gateway: GatewayState.create({ enabled: true }) }),
  )
  await c.changeNode('m1', ({ description }) => ({ description: { ...description!, gateway: GatewayStatus.create() } }))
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

test('with --allow-downtime a task stays with its volume, and the others move first', async (t) => {
  const c = await MaintenanceCluster.of('w1')
  const db = await c.createService('db', { task: mounting({ type: MountType.VOLUME, source: 'data' }) })
  const web = await c.createService('web')
  await c.clock.advance(1000)
  await c.addNode('w2')
  const request = reboot({ nodes: ['w1'], allowDowntime: true })
  t.deepEqual(await notes(c, request), { w1: 'stops service db (its volume data is on this node)' })
  await c.api.start(request)
  await c.until(() => c.did('reboot').length > 0)
  t.deepEqual([c.spread(db), c.spread(web)], [{ w1: 1 }, { w2: 1 }])
  // As the node reports after its boot.
  await c.clock.advance(20_000)
  await c.report(c.running(db)[0]!.id, TaskState.TASK_FAILED)
  t.is(await c.finish(), COMPLETED)
  t.deepEqual(c.spread(db), { w1: 1 })
})

test('a replica that fits nowhere else stops while the other replicas serve', async (t) => {
  const c = await MaintenanceCluster.of('w1', 'w2')
  const web = await c.createService('web', { replicas: 2, task: { placement: Placement.create({ maxReplicas: 1 }) } })
  await c.clock.advance(1000)
  c.checks.push(() => t.true(c.running(web).length >= 1))
  t.is(await c.run(reboot()), COMPLETED)
  t.deepEqual(c.did('reboot'), ['w1', 'w2'])
  t.deepEqual(c.spread(web), { w1: 1, w2: 1 })
})

test('a node that has got a database since the plan is skipped', async (t) => {
  const c = await MaintenanceCluster.of('w1', 'w2')
  await c.api.start(reboot())
  await c.createService('db', { task: mounting({ type: MountType.VOLUME, source: 'data' }) })
  t.is(await c.finish(), COMPLETED)
  t.deepEqual(c.did('reboot'), ['w1'])
  t.is(c.operation.steps[1]!.phase, StepPhase.STEP_SKIPPED)
})

test('if the replacements do not start, the node is not rebooted and becomes active again', async (t) => {
  const c = await MaintenanceCluster.of('w1', 'w2')
  const web = await c.createService('web')
  await c.clock.advance(1000)
  c.behaviours.set('nginx', { ...RUNS, prepareMs: DAY_MS })
  t.is(await c.run(reboot()), PAUSED)
  t.is(c.operation.message, 'node w1: after 15 minutes, tasks of web have not left the node. It was not rebooted')
  t.deepEqual([c.actions, c.spread(web)], [[], { w1: 1 }])
  t.is(c.node('w1').spec!.availability, NodeAvailability.ACTIVE)
})

test('a node that does not return pauses the reboot, and a resumed one repeats no node', async (t) => {
  const c = await MaintenanceCluster.of('w1', 'w2', 'w3')
  c.failures.set('reboot w2', null)
  t.is(await c.run(reboot(), c.changingLeaders()), PAUSED)
  t.regex(c.problems()[0]!, /^maintenance_paused: the reboot is paused: node w2: after 15 minutes, it has not returned/)
  t.deepEqual(c.did('reboot'), ['w1', 'w2'])
  await c.reportMaintenance('w2', { bootId: 'late' })
  await c.comeBack('w2')
  t.is(await c.run(reboot()), COMPLETED)
  t.deepEqual(c.did('reboot'), ['w1', 'w2', 'w3'])
  t.is(c.node('w2').spec!.availability, NodeAvailability.ACTIVE)
})

test('a drained node is not rebooted while another one is down', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'm2', 'm3')
  await c.createService('web', { replicas: 3 })
  await c.clock.advance(1000)
  await c.api.start(reboot())
  await c.lose('m3')
  t.is(await c.finish(), PAUSED)
  t.deepEqual(c.actions, [])
})

test('a cancelled reboot finishes its node', async (t) => {
  const c = await MaintenanceCluster.of('w1', 'w2')
  await c.api.start(reboot())
  await c.api.cancel({ isReboot: true })
  t.is(await c.finish(), CANCELLED)
  t.deepEqual(c.did('reboot'), ['w1'])
  t.is(c.node('w1').spec!.availability, NodeAvailability.ACTIVE)
})

test('without a schedule nothing reboots, and a required reboot is a problem after a week', async (t) => {
  const c = await MaintenanceCluster.of('w1', 'w2')
  await c.reportMaintenance('w2', { rebootRequiredMs: c.clock.now() })
  await c.clock.advance(7 * DAY_MS - 1)
  t.deepEqual(c.problems(), [])
  await c.clock.advance(1)
  t.deepEqual(c.problems(), ['reboot_required: has required a reboot for more than a week | shoal swarm reboot w2'])
  t.deepEqual(c.actions, [])
  t.is(await c.run(reboot({ ifRequired: true })), COMPLETED)
  t.deepEqual([c.did('reboot'), c.problems()], [['w2'], []])
})

test('the schedule reboots the nodes that require it, at its time and not hours later', async (t) => {
  const c = await MaintenanceCluster.of('w1', 'w2')
  for (const text of ['weekly', '0 4 30 2 *', 'CRON_TZ=Mars 0 4 * * 0'])
    await t.throwsAsync(setSchedule(c, text), { code: 'badSchedule' })
  await setSchedule(c, 'CRON_TZ=Europe/Berlin 0 0 * * *')
  await setSchedule(c, null)
  const dueMs = (await c.api.status()).nextRebootMs
  t.is(new Date(dueMs).toISOString(), '2023-11-14T23:00:00.000Z')
  await c.reportMaintenance('w2', { rebootRequiredMs: 1 })
  await c.clock.advance(dueMs - c.clock.now() - 1000)
  t.deepEqual(c.actions, [])
  await c.changeLeader()
  await c.clock.advance(5 * MINUTE_MS)
  t.deepEqual(c.did('reboot'), ['w2'])

  await c.reportMaintenance('w1', { rebootRequiredMs: 1 })
  await c.stop()
  await c.clock.advance(DAY_MS + 120 * MINUTE_MS)
  await c.changeLeader()
  await c.clock.advance(5 * MINUTE_MS)
  t.deepEqual(c.did('reboot'), ['w2'])
  await setSchedule(c, '')
  t.is((await c.api.status()).nextRebootMs, 0)
})

test("the next reboot is on time when the leader's clock has been ahead", async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1')
  c.clock.offsetMs = 30 * DAY_MS
  await setSchedule(c, '0 4 * * *')
  c.clock.offsetMs = 0
  await c.changeLeader()
  t.is(new Date((await c.api.status()).nextRebootMs).toISOString(), '2023-11-15T04:00:00.000Z')
})

test('a schedule needs managers that keep it', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'm2')
  await c.makeOld('m2')
  await t.throwsAsync(setSchedule(c, '0 4 * * 0'), {
    message: '--reboot-schedule needs Shoal 0.2.0 or later on all managers: upgrade or demote m2',
  })
})

test('a database that is still starting is not drained, and the loss of an anonymous volume is named', async (t) => {
  const c = await MaintenanceCluster.of('w1', 'w2')
  c.behaviours.set('nginx', { ...RUNS, startMs: DAY_MS })
  await c.createService('db', {
    task: { ...mounting({ type: MountType.VOLUME, source: 'data' }), placement: onlyOn('w1') },
  })
  await c.createService('cache', { task: { ...mounting({ type: MountType.VOLUME }), placement: onlyOn('w2') } })
  t.deepEqual(await notes(c, reboot({ allowDowntime: true })), {
    w1: 'stops service db (its volume data is on this node)',
    w2: 'stops service cache (it loses the data of its anonymous volume /data)',
  })
  t.is(await c.run(reboot()), COMPLETED)
  t.deepEqual(c.actions, [])
})

for (const after of [{ reachesNoPeer: true }, { answersProbes: false }])
  test(`a node that returns with ${JSON.stringify(after)} pauses the reboot, unless it had no data path before`, async (t) => {
    const c = await MaintenanceCluster.of('w1', 'w2', 'w3')
    const report = (id: string, fields: Partial<NodeNetworkStatus>): Promise<void> =>
      c.changeNode(id, ({ description }) => ({
        description: { ...description!, networkStatus: NodeNetworkStatus.create({ answersProbes: true, ...fields }) },
      }))
    await report('w1', after)
    await report('w2', {})
    await c.api.start(reboot())
    await c.until(() => c.did('reboot').includes('w2'))
    await report('w2', after)
    t.is(await c.finish(), PAUSED)
    t.regex(c.operation.message, /node w2 exchanges no overlay traffic/)
    t.deepEqual(c.did('reboot'), ['w1', 'w2'])
  })

test('during a pause, a node that is named or requires another reboot does not count as rebooted', async (t) => {
  const c = await MaintenanceCluster.of('w1', 'w2')
  c.failures.set('reboot w2', 'systemctl failed')
  t.is(await c.run(reboot()), PAUSED)
  t.deepEqual(await notes(c), { w1: 'rebooted before the pause', w2: '' })
  t.deepEqual(await notes(c, reboot({ nodes: ['w1'] })), { w1: '' })
  await c.reportMaintenance('w1', { rebootRequiredMs: c.clock.now() })
  t.deepEqual(await notes(c, reboot({ ifRequired: true })), { w1: '' })
})

test('a boot id as large as a description may be does not stop the reboot', async (t) => {
  const c = await MaintenanceCluster.of('w1', 'w2')
  await c.reportMaintenance('w1', { bootId: 'b'.repeat(1_000_000) })
  t.is(await c.run(reboot()), COMPLETED)
  t.is(c.operation.steps[0]!.bootId.length, 64)
})

test('a task that keeps exiting within its monitor period after a reboot pauses the operation', async (t) => {
  const c = await MaintenanceCluster.of('w1', 'w2')
  const update = UpdateConfig.create({ monitor: 2 * MINUTE_MS * MS })
  await c.createService('agent', { mode: { global: {} }, spec: { update } })
  await c.clock.advance(3 * MINUTE_MS)
  c.behaviours.set('nginx', { ...RUNS, runMs: MINUTE_MS, end: TaskState.TASK_FAILED })
  t.is(await c.run(reboot()), OperationState.OPERATION_PAUSED)
  t.deepEqual(c.did('reboot'), ['w1'])
})

test('the nodes of members are rebooted in turn, but not while another member is missing', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'm2', 'm3')
  const task = { container: WITH_SLOT_VOLUME, placement: ONE_PER_NODE }
  const id = await c.createService('db', { replicas: 3, task, spec: { annotations: { name: 'db', labels: MAJORITY } } })
  await c.clock.advance(MINUTE_MS)
  const db = new Members(c, id)
  t.is(await c.run(reboot()), COMPLETED)
  await c.operate(id, ServiceAction.SERVICE_STOP, '1')
  t.is(await c.run(reboot({ nodes: [db.task(2).nodeId], allowDowntime: true })), PAUSED)
  t.regex(
    c.store.view().cluster()!.maintenance!.operation!.message,
    /cannot be rebooted: service db would have 1 available/,
  )
  t.deepEqual([c.did('reboot').length, db.fewest], [3, 2])
})
