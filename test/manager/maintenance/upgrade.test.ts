import { MoveVolumeRequest, OperationState, StepPhase } from '#proto'
import type { FeatureName } from '../../../src/common/rules/features.js'
import { FEATURES } from '../../../src/common/rules/features.js'
import { compareShoalVersions } from '../../../src/common/shoal-version.js'
import { requireManagers } from '../../../src/manager/objects/index.js'
import { DAY_MS, MINUTE_MS } from '../../simulation/cluster/scripted-cluster.js'
import { ROLLBACK, reboot, testOn, upgradeTo } from './script.js'

const { OPERATION_COMPLETED: COMPLETED, OPERATION_PAUSED: PAUSED, OPERATION_CANCELLED: CANCELLED } = OperationState
const NEXT = upgradeTo('0.2.1')

testOn(
  'm1 w1 m2 m3 w2',
  'with a new leader after every change, each node is upgraded and rolled back once, and no task is replaced',
  async (t, c) => {
    await c.createService('web', { replicas: 5 })
    const tasks = c.running('web').map((task) => task.id)
    t.is(await c.run(NEXT, { hasElections: true }), COMPLETED)
    t.deepEqual(c.did('install'), ['m2', 'm3', 'm1', 'w1', 'w2'])
    t.true(c.actions.slice(0, 5).every((action) => action.startsWith('download')))
    t.deepEqual(c.versions(), Array(5).fill('0.2.1'))

    c.actions.length = 0
    await c.elect('m1')
    await c.settle()
    t.is(await c.run(ROLLBACK, { hasElections: true }), COMPLETED)
    t.deepEqual(c.did('install'), ['w1', 'w2', 'm2', 'm3', 'm1'])
    t.deepEqual(c.versions(), Array(5).fill('0.2.0'))
    t.deepEqual(
      c.running('web').map((task) => task.id),
      tasks,
    )
    t.is((await c.api.status()).unfinalized, null)
    t.deepEqual(c.problems(), [])
  },
)

testOn('m1 w1 m2', 'a dry run changes nothing', async (t, c) => {
  const before = c.store.version
  const { operation, blockers } = await c.api.plan(NEXT)
  t.deepEqual(
    operation.steps.map((step) => `${step.hostname} ${step.fromVersion} ${step.toVersion}`),
    ['m2 0.2.0 0.2.1', 'm1 0.2.0 0.2.1', 'w1 0.2.0 0.2.1'],
  )
  t.deepEqual(blockers, [])
  t.is(c.store.version, before)
})

testOn(
  'm1',
  'only a version number is accepted, and none that is older than a node or skips a release',
  async (t, c) => {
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
    for (const version of ['0.4.0-rc.1', '0.10.0', '1.1.0'])
      await t.throwsAsync(c.api.start(upgradeTo(version)), { message: /m1 \(0\.2\.0\): upgrade one minor version/ })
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
  },
)

testOn('m1 w1 w2', 'if one node cannot download, nothing is installed, and the problem says why', async (t, c) => {
  c.failures.set('download w2', 'no apt source has version 0.2.1')
  t.is(await c.run(NEXT), PAUSED)
  await c.skip(60 * MINUTE_MS)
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

const FIFTEEN = ['m1', ...Array.from({ length: 14 }, (_, i) => `w${i}`)].join(' ')

testOn(FIFTEEN, 'at most ten nodes download at a time', async (t, c) => {
  await c.api.start(NEXT)
  await c.sim.clock.sleep(1000)
  t.is(c.did('download').length, 10)
  await c.until(() => c.did('install').length > 0)
  t.is(c.did('download').length, 15)
})

testOn(
  'm1 w1 w2',
  'a node that returns to its old package pauses the upgrade, and the same command resumes it',
  async (t, c) => {
    c.failures.set('install w1', 'it returned to 0.2.0')
    t.is(await c.run(NEXT, { hasElections: true }), PAUSED)
    await c.skip(60 * MINUTE_MS)
    t.deepEqual(c.versions(), ['0.2.1', '0.2.0', '0.2.0'])
    t.regex(c.problems()[0]!, /node w1: it returned to 0\.2\.0 .* or run: shoal swarm upgrade --rollback$/)
    await t.throwsAsync(c.api.finalize(), { message: /^0\.2\.1 is not on w1, w2 yet/ })
    c.failures.clear()
    t.is(await c.run(NEXT), COMPLETED)
    t.deepEqual(c.did('install'), ['m1', 'w1', 'w1', 'w2'])
  },
)

testOn(
  'm1 w1',
  'after a failed upgrade and one to a later version, a rollback returns to the first version',
  async (t, c) => {
    c.failures.set('install w1', 'it returned to 0.2.0')
    await c.run(NEXT)
    c.failures.clear()
    t.is(await c.run(upgradeTo('0.2.2')), COMPLETED)
    t.is(await c.run(ROLLBACK), COMPLETED)
    t.deepEqual(c.versions(), ['0.2.0', '0.2.0'])
  },
)

testOn(
  'm1 m2 m3',
  'a node that does not return pauses the upgrade after 15 minutes, and no second node is touched',
  async (t, c) => {
    c.failures.set('install m2', null)
    await c.api.start(NEXT)
    await c.until(() => c.node('m2').status!.unresponsive)
    await c.elect()
    await c.skip(14 * MINUTE_MS)
    const work = () => c.sim.problems().find(({ subject }) => subject.name === 'm2')!.work
    t.is(work()?.kind, 'upgrade')
    t.is(await c.finish({ hasElections: true }), PAUSED)
    t.is(work(), undefined)
    t.regex(c.operation.message, /^node m2: after 15 minutes, it has not returned.*dpkg --configure -a$/)
    await c.disconnect('m2')
    await t.throwsAsync(c.api.start(NEXT), { message: /node m2 is down/ })
    t.deepEqual(c.did('install'), ['m2'])
  },
)

testOn('m1 m2 m3', 'when another node fails, the current one finishes and no other begins', async (t, c) => {
  await c.api.start(NEXT)
  await c.until(() => c.did('install').length > 0)
  await c.disconnect('m1')
  t.is(await c.finish({ hasElections: true }), PAUSED)
  t.regex(c.operation.message, /^node m1 is down/)
  t.deepEqual(c.versions(), ['0.2.0', '0.2.1', '0.2.0'])
})

testOn('m1 m2 m3', 'without a quorum nothing begins, and the upgrade continues when it is back', async (t, c) => {
  await c.api.start(NEXT)
  await c.until(() => c.operation.steps[0]!.phase === StepPhase.STEP_VERIFYING)
  for (const name of ['m1', 'm2']) c.host(name).disconnect()
  await c.sim.clock.sleep(MINUTE_MS)
  t.deepEqual(c.did('install'), ['m2'])
  for (const name of ['m1', 'm2']) c.host(name).reconnect()
  t.is(await c.finish(), COMPLETED)
})

testOn('m1 w1', 'a service that does not recover on the upgraded node pauses the upgrade', async (t, c) => {
  await c.createService('web', { mode: { global: {} } })
  await c.api.start(NEXT)
  await c.until(() => c.did('install').length > 0)
  c.sim.images.set('app:1', { failure: 'start' })
  c.host('m1').running()[0]!.end(1)
  t.is(await c.finish(), PAUSED)
  t.regex(c.operation.message, /service web runs 1 of 2 tasks/)
  await t.throwsAsync(c.api.start(NEXT), { message: /^service web runs 1 of 2 tasks: .*upgrade --cancel/ })
  t.deepEqual((await c.api.plan(ROLLBACK)).blockers, [])
  t.deepEqual((await c.api.plan(upgradeTo('0.2.2'))).blockers, [])
  t.deepEqual(c.did('install'), ['m1'])
  c.sim.images.clear()
  await c.until(() => c.running('web').length === 2)
  t.is(await c.run(NEXT), COMPLETED)
})

testOn('m1 w1', 'a volume move, or a node that is still installing, prevents an upgrade', async (t, c) => {
  await c.createService('db', { volumes: ['data'] })
  await c.reportMaintenance('w1', { isBusy: true })
  await c.features.volumes.move(MoveVolumeRequest.create({ name: 'data' }))
  await t.throwsAsync(c.api.start(NEXT), { message: /node w1 is still busy.*; volume data is being moved/ })
})

testOn(
  'm1 w1',
  'a cancelled upgrade stops after the current node, and a second command joins the first',
  async (t, c) => {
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
  },
)

for (const state of ['running', 'paused'])
  testOn('m1', `cancelling a ${state} upgrade that has changed no node leaves nothing to finalize`, async (t, c) => {
    await c.reportMaintenance('m1', { upgradeUnsupported: 'the host does not run systemd' })
    await c.api.start(upgradeTo('0.3.9'))
    await c.until(() => c.operation.steps[0]!.phase === StepPhase.STEP_MANUAL)
    if (state === 'paused') t.is(await c.finish(), PAUSED)
    t.is((await c.api.cancel({ isReboot: false })).state, CANCELLED)
    t.is((await c.api.status()).unfinalized, null)
  })

testOn('m1 w1', 'a cancelled upgrade can be rolled back if an earlier run has changed a node', async (t, c) => {
  await c.reportMaintenance('w1', { upgradeUnsupported: 'the host does not run systemd' })
  t.is(await c.run(NEXT), PAUSED)
  await c.api.start(NEXT)
  await c.api.cancel({ isReboot: false })
  t.is(await c.run(ROLLBACK), COMPLETED)
  t.deepEqual(c.versions(), ['0.2.0', '0.2.0'])
})

testOn(
  'm1 m2 m3',
  'a cancelled upgrade stays unfinalized if a node has not returned from its installation',
  async (t, c) => {
    c.failures.set('install m2', null)
    t.is(await c.run(NEXT), PAUSED)
    await c.api.cancel({ isReboot: false })
    t.is((await c.api.status()).unfinalized?.version, '0.2.1')
  },
)

for (const how of ['the command', 'the end of a week'] as const)
  testOn('m1', `new features are refused until ${how} finalizes the upgrade`, async (t, c) => {
    await c.run(NEXT)
    await c.describe('m1', { features: [...FEATURES, 'new'] })
    const use = (feature: string) => (): void => requireManagers(c.sim.view(), feature as FeatureName, 'the option')
    t.notThrows(use('verified-updates'))
    await t.throwsAsync(c.api.start(upgradeTo('0.2.2')), { message: /--finalize first$/ })
    await c.skip(7 * DAY_MS - 2 * MINUTE_MS)
    await c.elect()
    t.throws(use('new'), { code: 'upgradeNotFinalized', message: /shoal swarm upgrade --finalize/ })
    if (how === 'the command') await c.api.finalize()
    else await c.skip(3 * MINUTE_MS)
    t.notThrows(use('new'))
    await t.throwsAsync(c.api.start(ROLLBACK), { code: 'noUpgrade' })
  })

testOn('m1', 'with --no-rollback, nodes get no version to return to, and nothing is held back', async (t, c) => {
  await c.api.start(upgradeTo('0.3.0', true))
  t.is(c.node('m1').maintenanceRequest!.rollbackVersion, '')
  t.is(await c.finish(), COMPLETED)
  t.is((await c.api.status()).unfinalized, null)
})

testOn(
  'm1 w1 w2 w3',
  'workers without systemd or apt come last, and the upgrade waits for the operator',
  async (t, c) => {
    await c.reportMaintenance('w1', { upgradeUnsupported: 'the host does not run systemd' })
    await c.reportMaintenance('w2', { upgradeUnsupported: 'Shoal was not installed by apt' })
    const { steps } = await c.api.start(NEXT)
    t.is(steps[1]!.note, 'the host does not run systemd: install 0.2.1 on it by hand')
    await c.until(() => c.operation.steps[1]!.phase === StepPhase.STEP_MANUAL)
    t.deepEqual(c.did('download').sort(), ['m1', 'w3'])
    t.deepEqual(c.actions.slice(2), ['install m1', 'install w3'])
    await c.installByHand('w1', '0.2.1')
    t.is(await c.finish(), PAUSED)
    t.regex(c.operation.message, /^node w2: .*still runs 0\.2\.0, and Shoal was not installed by apt/)
  },
)

testOn('m1 w1', 'a node that is removed meanwhile is skipped', async (t, c) => {
  await c.api.start(NEXT)
  await c.until(() => c.did('install').length > 0)
  await c.store.update((tx) => tx.remove('node', 'w1'))
  t.is(await c.finish(), COMPLETED)
  t.is(c.operation.steps[1]!.phase, StepPhase.STEP_SKIPPED)
})

testOn('m1', 'an upgrade is not finalized while its rollback is paused', async (t, c) => {
  await c.run(NEXT)
  c.failures.set('download m1', 'the disk is full')
  t.is(await c.run(ROLLBACK), PAUSED)
  await c.skip(8 * DAY_MS)
  await c.elect()
  await c.skip(MINUTE_MS)
  c.failures.clear()
  t.is(await c.run(ROLLBACK), COMPLETED)
  t.deepEqual(c.versions(), ['0.2.0'])
})

testOn('m1 m2 w1 w2', 'a rollback skips a worker that is down, and can be repeated for it', async (t, c) => {
  await c.run(NEXT)
  await c.disconnect('w1')
  t.is(await c.run(ROLLBACK), COMPLETED)
  t.deepEqual(c.versions(), ['0.2.0', '0.2.0', '0.2.1', '0.2.0'])
  t.like((await c.api.status()).unfinalized, { version: '0.2.1', finalizeMs: 0 })
  await c.reconnect('w1')
  t.is(await c.run(ROLLBACK), COMPLETED)
  t.deepEqual(c.versions(), Array(4).fill('0.2.0'))
  t.is((await c.api.status()).unfinalized, null)
})

testOn('m1 m2 m3 w1', 'an upgrade from which a manager has not returned is rolled back without it', async (t, c) => {
  c.failures.set('install m3', null)
  t.is(await c.run(NEXT), PAUSED)
  await t.throwsAsync(c.api.start(NEXT), { message: /node m3 is down/ })
  t.like((await c.api.plan(ROLLBACK)).operation.steps, [
    { hostname: 'm2', note: 'the swarm has no quorum while its daemon restarts' },
    { hostname: 'm3', note: 'it is down' },
  ])
  t.is(await c.run(ROLLBACK, { hasElections: true }), COMPLETED)
  c.failures.clear()
  await c.reconnect('m3')
  await c.until(() => !c.node('m3').description!.maintenance!.isBusy)
  t.deepEqual(c.versions(), ['0.2.0', '0.2.0', '0.2.1', '0.2.0'])
  t.is(await c.run(ROLLBACK), COMPLETED)
  t.deepEqual(c.versions(), Array(4).fill('0.2.0'))
  t.is((await c.api.status()).unfinalized, null)
})
