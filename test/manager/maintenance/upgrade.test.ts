import test from 'ava'
import { NodeMaintenance, OperationState, StepPhase, TaskState, Volume, VolumeMove, VolumeSpec } from '#proto'
import { FEATURES } from '../../../src/common/features.js'
import { compareShoalVersions } from '../../../src/common/shoal-version.js'
import { requireManagers } from '../../../src/manager/objects/index.js'
import { nodeProblems } from '../../../src/manager/problems/node-rules.js'
import { RUNS } from '../support/cluster.js'
import { DAY_MS, MaintenanceCluster, MINUTE_MS, ROLLBACK, reboot, upgradeTo } from './cluster.js'

const { OPERATION_COMPLETED: COMPLETED, OPERATION_PAUSED: PAUSED, OPERATION_CANCELLED: CANCELLED } = OperationState
const NEXT = upgradeTo('0.2.1')

test('with a new leader after every change, each node is upgraded and rolled back once, and no task is replaced', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1', 'm2', 'm3', 'w2')
  const web = await c.createService('web', { replicas: 5 })
  await c.clock.advance(1000)
  const tasks = c.running(web).map((task) => task.id)
  t.is(await c.run(NEXT, c.changingLeaders()), COMPLETED)
  t.deepEqual(c.did('install'), ['m2', 'm3', 'm1', 'w1', 'w2'])
  t.true(c.actions.slice(0, 5).every((action) => action.startsWith('download')))
  t.deepEqual(c.versions(), Array(5).fill('0.2.1'))

  c.actions.length = 0
  t.is(await c.run(ROLLBACK, c.changingLeaders()), COMPLETED)
  t.deepEqual(c.did('install'), ['w1', 'w2', 'm2', 'm3', 'm1'])
  t.deepEqual(c.versions(), Array(5).fill('0.2.0'))
  t.deepEqual(
    c.running(web).map((task) => task.id),
    tasks,
  )
  t.is((await c.api.status()).unfinalized, null)
  t.deepEqual(c.problems(), [])
})

test('a dry run changes nothing', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1', 'm2')
  const before = c.store.version
  const { operation, blockers } = await c.api.plan(NEXT)
  t.deepEqual(
    operation.steps.map((step) => `${step.hostname} ${step.fromVersion} ${step.toVersion}`),
    ['m2 0.2.0 0.2.1', 'm1 0.2.0 0.2.1', 'w1 0.2.0 0.2.1'],
  )
  t.deepEqual(blockers, [])
  t.is(c.store.version, before)
})

test('only a version number is accepted, and none that is older than a node', async (t) => {
  const c = await MaintenanceCluster.of('m1')
  for (const text of [
    '',
    'latest',
    '0.2',
    'v0.2.1',
    '0.2.1\n',
    '0.2.1 curl',
    './shoal.deb',
    'http://site/1.2.3',
    '01.2.3',
  ])
    await t.throwsAsync(c.api.start(upgradeTo(text)), { code: 'badVersion' }, text)
  await t.throwsAsync(c.api.start(upgradeTo('0.2.0-rc.1')), { message: /older than the version of m1 \(0\.2\.0\)/ })
  await t.throwsAsync(c.api.start(ROLLBACK), { code: 'noUpgrade' })
  t.is((await c.api.start(upgradeTo('0.2.0'))).state, COMPLETED)
  t.deepEqual(c.actions, [])
  const ascending = [
    '',
    '0.2.0-dev.9.gabc',
    '0.2.0-dev.10.gabc',
    '0.2.0-rc.1',
    '0.2.0',
    '0.2.9',
    '0.2.10',
    '0.10.0',
    '1.0.0',
  ]
  t.deepEqual([...ascending].reverse().sort(compareShoalVersions), ascending)
})

test('if one node cannot download, nothing is installed, and the problem says why', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1', 'w2')
  c.failures.set('download w2', 'no apt source has version 0.2.1')
  t.is(await c.run(NEXT), PAUSED)
  await c.clock.advance(60 * MINUTE_MS)
  t.deepEqual(c.did('install'), [])
  t.deepEqual(c.problems(), [
    'maintenance_paused: the upgrade is paused: node w2: nothing was installed: no apt source has version 0.2.1 | correct that and resume with: shoal swarm upgrade 0.2.1; or run: shoal swarm upgrade --cancel',
  ])
  t.is((await c.api.status()).unfinalized, null)
  await t.throwsAsync(c.api.start(reboot()), {
    message: /is paused: run it again, or run shoal swarm upgrade --cancel/,
  })
  c.failures.clear()
  t.is(await c.run(upgradeTo('0.2.2')), COMPLETED)
  t.deepEqual(c.problems(), [])
})

test('at most ten nodes download at a time', async (t) => {
  const c = await MaintenanceCluster.of('m1', ...Array.from({ length: 14 }, (_, i) => `w${i}`))
  await c.api.start(NEXT)
  await c.clock.advance(5000)
  t.is(c.did('download').length, 10)
  await c.until(() => c.did('install').length > 0)
  t.is(c.did('download').length, 15)
})

test('a node that returns to its old package pauses the upgrade, and the same command resumes it', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1', 'w2')
  c.failures.set('install w1', 'it returned to 0.2.0')
  t.is(await c.run(NEXT, c.changingLeaders()), PAUSED)
  await c.clock.advance(60 * MINUTE_MS)
  t.deepEqual(c.versions(), ['0.2.1', '0.2.0', '0.2.0'])
  t.regex(c.problems()[0]!, /node w1: it returned to 0\.2\.0 .* or run: shoal swarm upgrade --rollback$/)
  await t.throwsAsync(c.api.finalize(), { message: /^0\.2\.1 is not on w1, w2 yet/ })
  c.failures.clear()
  t.is(await c.run(NEXT), COMPLETED)
  t.deepEqual(c.did('install'), ['m1', 'w1', 'w1', 'w2'])
})

test('after a failed upgrade and one to a later version, a rollback returns to the first version', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1')
  c.failures.set('install w1', 'it returned to 0.2.0')
  await c.run(NEXT)
  c.failures.clear()
  t.is(await c.run(upgradeTo('0.2.2')), COMPLETED)
  t.is(await c.run(ROLLBACK), COMPLETED)
  t.deepEqual(c.versions(), ['0.2.0', '0.2.0'])
})

test('a node that does not return pauses the upgrade after 15 minutes, and no second node is touched', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'm2', 'm3')
  c.failures.set('install m2', null)
  await c.api.start(NEXT)
  await c.clock.advance(14 * MINUTE_MS)
  const alertDelayMs = (): number => (nodeProblems(c.node('m2'), () => 0)[0]!.progressMs ?? 0) - c.clock.now()
  t.true(alertDelayMs() > 0)
  t.is(await c.finish(c.changingLeaders()), PAUSED)
  t.true(alertDelayMs() < 0)
  t.regex(c.operation.message, /^node m2: after 15 minutes, it has not returned.*dpkg --configure -a$/)
  await t.throwsAsync(c.api.start(NEXT), { message: /node m2 is down/ })
  t.deepEqual(c.did('install'), ['m2'])
})

test('when another node fails, the current one finishes and no other begins', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'm2', 'm3')
  await c.api.start(NEXT)
  await c.until(() => c.did('install').length > 0)
  await c.lose('m1')
  t.is(await c.finish(c.changingLeaders()), PAUSED)
  t.regex(c.operation.message, /^node m1 is down/)
  t.deepEqual(c.versions(), ['0.2.0', '0.2.1', '0.2.0'])
})

test('without a quorum nothing begins, and the upgrade continues when it is back', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'm2', 'm3')
  await c.api.start(NEXT)
  await c.until(() => c.operation.steps[0]!.phase === StepPhase.STEP_VERIFYING)
  c.log.refuse = true
  await c.clock.advance(3 * MINUTE_MS)
  t.deepEqual(c.did('install'), ['m2'])
  c.log.refuse = false
  t.is(await c.finish(), COMPLETED)
})

test('a service that does not recover on the upgraded node pauses the upgrade', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1')
  const web = await c.createService('web', { mode: { global: {} } })
  await c.api.start(NEXT)
  await c.until(() => c.did('install').length > 0)
  c.behaviours.set('nginx', { ...RUNS, failsIn: TaskState.TASK_STARTING })
  await c.report(c.running(web).find((task) => task.nodeId === 'm1')!.id, TaskState.TASK_FAILED)
  t.is(await c.finish(), PAUSED)
  t.regex(c.operation.message, /service web runs 1 of 2 tasks/)
  await t.throwsAsync(c.api.start(NEXT), { message: /^service web runs 1 of 2 tasks: .*upgrade --cancel/ })
  t.deepEqual((await c.api.plan(ROLLBACK)).blockers, [])
  t.deepEqual((await c.api.plan(upgradeTo('0.2.2'))).blockers, [])
  t.deepEqual(c.did('install'), ['m1'])
  c.behaviours.set('nginx', RUNS)
  await c.until(() => c.running(web).length === 2)
  t.is(await c.run(NEXT), COMPLETED)
})

test('a volume move, or a node that is still installing, prevents an upgrade', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1')
  await c.stop()
  const spec = VolumeSpec.create({ annotations: { name: 'data', labels: {} } })
  await c.store.update((tx) =>
    tx.create('volume', Volume.create({ id: 'v', spec, move: VolumeMove.create({ target: 'w1' }) })),
  )
  await c.reportMaintenance('w1', { isBusy: true })
  await t.throwsAsync(c.api.start(NEXT), { message: /node w1 is still busy.*; volume data is being moved/ })
})

test('a cancelled upgrade stops after the current node, and a second command joins the first', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1')
  await t.throwsAsync(c.api.cancel({ isReboot: false }), { code: 'noOperation' })
  const { id } = await c.api.start(NEXT)
  await c.until(() => c.did('install').length > 0)
  t.is((await c.api.start(NEXT)).id, id)
  await t.throwsAsync(c.api.start(upgradeTo('0.2.2')), { message: /"shoal swarm upgrade 0\.2\.1" is in progress/ })
  await t.throwsAsync(c.api.finalize(), { code: 'upgradeIncomplete' })
  await t.throwsAsync(c.api.cancel({ isReboot: true }), { code: 'noOperation' })
  await c.api.cancel({ isReboot: false })
  t.is(await c.finish(), CANCELLED)
  t.deepEqual(c.versions(), ['0.2.1', '0.2.0'])
  t.deepEqual(c.problems(), [])
})

for (const state of ['running', 'paused'])
  test(`cancelling a ${state} upgrade that has changed no node leaves nothing to finalize`, async (t) => {
    const c = await MaintenanceCluster.of('m1')
    await c.reportMaintenance('m1', { upgradeUnsupported: 'the host does not run systemd' })
    await c.api.start(upgradeTo('9.9.9'))
    await c.until(() => c.operation.steps[0]!.phase === StepPhase.STEP_MANUAL)
    if (state === 'paused') t.is(await c.finish(), PAUSED)
    t.is((await c.api.cancel({ isReboot: false })).state, CANCELLED)
    t.is((await c.api.status()).unfinalized, null)
  })

test('a cancelled upgrade can be rolled back if an earlier run has changed a node', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1')
  await c.reportMaintenance('w1', { upgradeUnsupported: 'the host does not run systemd' })
  t.is(await c.run(NEXT), PAUSED)
  await c.api.start(NEXT)
  await c.api.cancel({ isReboot: false })
  t.is(await c.run(ROLLBACK), COMPLETED)
  t.deepEqual(c.versions(), ['0.2.0', '0.2.0'])
})

test('a cancelled upgrade stays unfinalized if a node has not returned from its installation', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'm2', 'm3')
  c.failures.set('install m2', null)
  t.is(await c.run(NEXT), PAUSED)
  await c.api.cancel({ isReboot: false })
  t.is((await c.api.status()).unfinalized?.version, '0.2.1')
})

for (const how of ['the command', 'the end of a week'] as const)
  test(`new features are refused until ${how} finalizes the upgrade`, async (t) => {
    const c = await MaintenanceCluster.of('m1')
    await c.run(NEXT)
    await c.changeNode('m1', ({ description }) => ({
      description: { ...description!, features: [...FEATURES, 'new'] },
    }))
    const use = (feature: string) => (): void => requireManagers(c.store.view(), feature, 'the option')
    t.notThrows(use('gateway'))
    await t.throwsAsync(c.api.start(upgradeTo('0.2.2')), { message: /--finalize first$/ })
    await c.stop()
    await c.clock.advance(7 * DAY_MS - 2 * MINUTE_MS)
    await c.changeLeader()
    t.throws(use('new'), { code: 'upgradeNotFinalized', message: /shoal swarm upgrade --finalize/ })
    if (how === 'the command') await c.api.finalize()
    else await c.clock.advance(3 * MINUTE_MS)
    t.notThrows(use('new'))
    await t.throwsAsync(c.api.start(ROLLBACK), { code: 'noUpgrade' })
  })

test('with --no-rollback, nodes get no version to return to, and nothing is held back', async (t) => {
  const c = await MaintenanceCluster.of('m1')
  await c.api.start(upgradeTo('0.3.0', true))
  t.is(c.node('m1').maintenanceRequest!.rollbackVersion, '')
  t.is(await c.finish(), COMPLETED)
  t.is((await c.api.status()).unfinalized, null)
})

test('a manager of 0.1.0 prevents the upgrade, and the plan has the manual steps', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'm2')
  await c.makeOld('m2')
  const message = /needs Shoal 0\.2\.0 or later on all managers\. Upgrade m2 by hand: .*apt install shoal=0\.2\.1/
  t.regex((await c.api.plan(NEXT)).blockers[0]!, message)
  await t.throwsAsync(c.api.start(NEXT), { message })
  t.is(c.store.view().cluster()!.maintenance, null)
})

test('workers of 0.1.0 or without apt come last, and the upgrade waits for the operator', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1', 'w2', 'w3')
  await c.makeOld('w1')
  await c.reportMaintenance('w2', { upgradeUnsupported: 'Shoal was not installed by apt' })
  const { steps } = await c.api.start(NEXT)
  t.is(steps[1]!.note, 'this needs Shoal 0.2.0 or later on the node: install 0.2.1 on it by hand')
  await c.until(() => c.operation.steps[1]!.phase === StepPhase.STEP_MANUAL)
  t.deepEqual(c.actions, ['download m1', 'download w3', 'install m1', 'install w3'])
  const maintenance = NodeMaintenance.create({ version: '0.2.1' })
  await c.changeNode('w1', ({ description }) => ({ description: { ...description!, maintenance } }))
  t.is(await c.finish(), PAUSED)
  t.regex(c.operation.message, /^node w2: .*still runs 0\.2\.0, and Shoal was not installed by apt/)
})

test('a node that is removed meanwhile is skipped', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1')
  await c.api.start(NEXT)
  await c.until(() => c.did('install').length > 0)
  await c.store.update((tx) => tx.remove('node', 'w1'))
  t.is(await c.finish(), COMPLETED)
  t.is(c.operation.steps[1]!.phase, StepPhase.STEP_SKIPPED)
})

test('an upgrade is not finalized while its rollback is paused', async (t) => {
  const c = await MaintenanceCluster.of('m1')
  await c.run(NEXT)
  c.failures.set('download m1', 'the disk is full')
  t.is(await c.run(ROLLBACK), PAUSED)
  await c.stop()
  await c.clock.advance(8 * DAY_MS)
  await c.changeLeader()
  await c.clock.advance(MINUTE_MS)
  c.failures.clear()
  t.is(await c.run(ROLLBACK), COMPLETED)
  t.deepEqual(c.versions(), ['0.2.0'])
})

test('a worker that was upgraded from 0.1.0 by hand is also rolled back by hand', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'w1')
  await c.makeOld('w1')
  await c.api.start(NEXT)
  await c.until(() => c.operation.steps[1]!.phase === StepPhase.STEP_MANUAL)
  const maintenance = NodeMaintenance.create({ version: '0.2.1' })
  await c.changeNode('w1', ({ description }) => ({ description: { ...description!, maintenance } }))
  t.is(await c.finish(), COMPLETED)
  t.like(c.operation.steps[1], { hostname: 'w1', note: '' })
  t.like((await c.api.plan(ROLLBACK)).operation.steps[0], { hostname: 'w1', toVersion: '0.1.0', isManual: true })
})

test('a rollback skips a worker that is down, and can be repeated for it', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'm2', 'w1', 'w2')
  await c.run(NEXT)
  await c.lose('w1')
  t.is(await c.run(ROLLBACK), COMPLETED)
  t.deepEqual(c.versions(), ['0.2.0', '0.2.0', '0.2.1', '0.2.0'])
  t.like((await c.api.status()).unfinalized, { version: '0.2.1', finalizeMs: 0 })
  await c.comeBack('w1')
  t.is(await c.run(ROLLBACK), COMPLETED)
  t.deepEqual(c.versions(), Array(4).fill('0.2.0'))
  t.is((await c.api.status()).unfinalized, null)
})

test('an upgrade from which a manager has not returned is rolled back without it', async (t) => {
  const c = await MaintenanceCluster.of('m1', 'm2', 'm3', 'w1')
  c.failures.set('install m3', null)
  t.is(await c.run(NEXT), PAUSED)
  await t.throwsAsync(c.api.start(NEXT), { message: /node m3 is down/ })
  t.like((await c.api.plan(ROLLBACK)).operation.steps, [
    { hostname: 'm2', note: 'the swarm has no quorum while its daemon restarts' },
    { hostname: 'm3', note: 'it is down' },
  ])
  t.is(await c.run(ROLLBACK, c.changingLeaders()), COMPLETED)
  c.failures.clear()
  await c.comeBack('m3')
  await c.reportMaintenance('m3', { version: '0.2.1' })
  t.deepEqual(c.versions(), ['0.2.0', '0.2.0', '0.2.1', '0.2.0'])
  t.is(await c.run(ROLLBACK), COMPLETED)
  t.deepEqual(c.versions(), Array(4).fill('0.2.0'))
  t.is((await c.api.status()).unfinalized, null)
})
