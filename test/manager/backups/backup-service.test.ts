// Schedules, runs and their failures, as the managers see them.
import test from 'ava'
import {
  BackupTarget,
  JobResult,
  NodeState,
  StartBackupRequest,
  StartRestoreRequest,
  UpdateConfig,
  UpdateOrder,
} from '#proto'
import { newObjectId } from '../../../src/common/index.js'
import { activeRun, withoutStaleRun } from '../../../src/manager/backups/jobs.js'
import { planRebuild } from '../../../src/manager/backups/rebuild.js'
import { serviceSpec, updateNode, updateService } from '../../simulation/cluster/commands.js'
import { type BackupScript, HOURLY, MINUTE, SNAPSHOT, testBackups, withBackups } from './script.js'

testBackups(
  "at the scheduled time the volume's node backs it up, and then the leader saves the swarm's state",
  async (t, c) => {
    const key = await c.addTarget()
    await c.deploy(HOURLY)
    await c.wait(29 * MINUTE)
    t.deepEqual(c.runs(), [])
    await c.wait(2 * MINUTE)
    const [volume, state] = [c.last('backupVolume'), c.last('backupState')]
    t.like(volume, {
      nodeId: 'w1',
      operation: { backupVolume: { volume: 'db', mode: 'pause', retention: { keep: { daily: 7 }, isManual: false } } },
    })
    t.like(state, {
      nodeId: 'm1',
      operation: { backupState: { volumes: ['db'], retention: { keep: { daily: 7 }, isManual: false } } },
    })
    t.is(c.received.length, 7, 'list, init, the first state, these two, and the images of both states')
    t.deepEqual(c.problems(), [])
    t.false(
      JSON.stringify([c.received, await c.backups.status()]).includes(key),
      'neither nodes nor clients get the key',
    )

    await c.deploy({ 'shoal.backup': '' })
    await c.wait(70 * MINUTE)
    t.is(c.runs().length, 1)
  },
)

testBackups("backups and verifications go on when the leader's clock has been ahead", async (t, c) => {
  await c.addTarget()
  await c.deploy({ ...HOURLY, 'shoal.backup.verify': '@hourly' })
  c.setClocks(30 * 24 * 60 * MINUTE)
  await c.wait(3 * MINUTE)
  c.setClocks(0)
  await c.wait(2 * MINUTE)
  const { jobs } = await c.backups.status()
  const dues = jobs.flatMap((job) => [job.next, job.verification?.next ?? []].flat())
  t.deepEqual(dues.map((due) => Math.ceil((due!.seconds - c.now() / 1000) / 3600)).sort(), [1, 1, 24])
  await c.wait(30 * MINUTE)
  t.is(c.runs().length, 2)
})

testBackups('a schedule without a target is a problem until one is added', async (t, c) => {
  await c.deploy(HOURLY)
  t.regex(c.problems().join(), /^backup_misconfigured: .*no backup target: add one/)
  await c.addTarget()
  t.deepEqual(c.problems(), [])
})

testBackups(
  'a scheduled backup that fails is a problem, is tried three times, and is cleared by a success',
  async (t, c) => {
    await c.addTarget()
    await c.deploy(HOURLY)
    c.answers.backupVolume = { failure: { kind: 'unavailable', code: 'targetFull', message: 'no space left' } }
    await c.wait(85 * MINUTE)
    t.is(c.runs().length, 3)
    t.deepEqual(c.problems(), ['backup_failed: was not backed up to main on w1: no space left (it has no backup)'])
    t.is(c.runs('swarm/main').length, 1, 'only the daily one')
    delete c.answers.backupVolume
    await c.wait(6 * MINUTE)
    t.deepEqual(c.problems(), [])
  },
)

testBackups(
  'the next leader follows the same operation, and a run that blocks the next one makes it overdue',
  async (t, c) => {
    await c.addTarget()
    await c.deploy(HOURLY)
    c.answers.backupVolume = null
    await c.wait(110 * MINUTE)
    t.regex(c.problems().join(), /^backup_overdue: has a backup overdue since 2027-01-04T12:00:00Z/)
    t.is((await c.backups.status()).jobs.find((job) => job.id === 'volume/db')!.runs[0]!.progress?.step, 'Copying')
    await c.elect()
    delete c.answers.backupVolume
    await c.wait(MINUTE)
    t.is(c.volumeBackups().length, 2, 'the one that was followed, and the late one')
    t.deepEqual(
      c.runs().map((r) => r.result),
      [JobResult.RUN_COMPLETE, JobResult.RUN_COMPLETE],
    )
  },
)

testBackups('a node that stops answering fails its run, and a cancelled run ends on the node', async (t, c) => {
  await c.addTarget()
  const start = () => c.backups.startBackup(StartBackupRequest.create({ volumes: ['db'] }))
  c.operations.unreachable = 'w1'
  await start()
  await c.wait(2 * MINUTE)
  t.regex(c.runs()[0]!.error, /has not answered for 60 s/)
  c.operations.unreachable = ''
  c.answers.backupVolume = null
  const { runs } = await start()
  await c.settle()
  await t.throwsAsync(start(), { code: 'runInProgress' })
  await t.throwsAsync(c.backups.removeTarget({ name: 'main' }), { code: 'runInProgress' })
  await c.backups.cancelRun({ name: 'db' })
  await c.settle()
  t.true(c.received.some(({ operation }) => operation.cancel && operation.id === runs[0]!.run!.id))
})

testBackups('of two nodes with a volume of the same name, none is chosen without --node', async (t, c) => {
  await c.addTarget()
  await c.addVolume('w2', 'db')
  await c.backups.startBackup(StartBackupRequest.create({ volumes: ['db'] }))
  t.regex(c.runs()[0]!.error, /^volume db exists on w1 and w2: choose one/)
  await t.throwsAsync(c.backups.startRestore(StartRestoreRequest.create({ volume: 'db' })), { code: 'volumeAmbiguous' })
  await c.backups.startBackup(StartBackupRequest.create({ volumes: ['db'], node: 'w2' }))
  await c.settle()
  t.like(c.runs()[1], { nodeId: 'w2', result: JobResult.RUN_COMPLETE })
  await t.throwsAsync(c.backups.startBackup(StartBackupRequest.create({ volumes: ['../swarm'] })), {
    code: 'badVolumeName',
  })
})

testBackups('a volume on a node that is down is restored elsewhere only by force', async (t, c) => {
  await c.addTarget()
  await c.disconnect('w1')
  const restore = (more: Partial<StartRestoreRequest>) =>
    c.backups.startRestore(StartRestoreRequest.create({ volume: 'db', ...more }))
  await t.throwsAsync(restore({}), { code: 'homeDown' })
  t.is((await restore({ dryRun: true })).downHostname, 'w1')
  t.deepEqual(c.runs(), [])
  await restore({ force: true })
  await c.settle()
  t.like(c.store.view().byName('volume', 'db'), { home: 'm1', copyId: c.runs()[0]!.id })
})

test.serial(
  'after a rebuild, a volume waits for a node that meets the constraints, and old runs are not repeated',
  async (t) => {
    const label = (c: BackupScript, name: string) =>
      c.sim.retry(() => updateNode(c.sim, c.host(name), { annotations: { name: '', labels: { db: '1' } } }))
    const { key, saved } = await withBackups(async (old) => {
      const key = await old.addTarget()
      await label(old, 'w1')
      await old.deploy({}, ['node.labels.db==1'])
      await old.backUp()
      old.answers.backupVolume = null
      await old.backUp()
      return { key, saved: old.savedState() }
    })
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

    await withBackups(async (c) => {
      c.setBackups([SNAPSHOT], 'db', '/mnt/new')
      await c.disconnect('w1')
      await c.importState(state)
      t.regex(c.problems().join(), /^restore_waiting/)
      await c.sim.join('w9')
      await label(c, 'w9')
      await c.settle()
      t.like(c.last('stageVolume'), {
        nodeId: 'w9',
        operation: { repository: { url: '/mnt/new/volumes/db' }, stageVolume: { snapshot: SNAPSHOT } },
      })
    })
  },
)

testBackups("the swarm's state is saved daily without any volume, and hourly while that fails", async (t, c) => {
  await c.addTarget()
  const states = () => c.runs('swarm/main')
  await c.wait(2 * MINUTE)
  t.like(c.received.at(-1), { operation: { backupState: { retention: { keep: { daily: 7 }, isManual: false } } } })
  await c.skip(23 * 60 * MINUTE)
  await c.wait(MINUTE)
  t.is(states().length, 1)
  c.answers.backupState = { failure: { kind: 'unavailable', code: 'targetFull', message: 'no space left' } }
  await c.wait(90 * MINUTE)
  t.is(states().length, 4)
  t.regex(c.problems().join(), /^backup_failed: was not backed up to main on m1: no space left/)
  delete c.answers.backupState
  await c.wait(60 * MINUTE)
  t.is(states().length, 5)
  t.deepEqual(c.problems(), [])
})

testBackups('nothing is saved to a read-only target', async (t, c) => {
  await c.store.update((tx) =>
    tx.create('backupTarget', BackupTarget.create({ id: 'main', url: '/b', isReadOnly: true })),
  )
  await c.wait(5 * MINUTE)
  t.deepEqual(c.received, [])
})

testBackups('a request waits for the daily backup of the state, and is not refused because of it', async (t, c) => {
  await c.addTarget()
  c.operations.unreachable = 'm1'
  await c.wait(70_000)
  t.truthy(activeRun(c.store.view().get('backupJob', 'swarm/main')))
  const removed = c.backups.removeTarget({ name: 'main' })
  c.operations.unreachable = ''
  await t.notThrowsAsync(removed)
})

for (const [mode, labels] of Object.entries({ pause: HOURLY, command: { ...HOURLY, 'shoal.backup.command': 'dump' } }))
  testBackups(
    `${mode}: a schedule is suspended while its service is gone, and its failures are no problem`,
    async (t, c) => {
      await c.addTarget()
      await c.addVolume('w1', 'db', labels)
      await c.deploy(labels)
      c.answers.backupVolume = { failure: { kind: 'conflict', code: 'noRunningTask', message: 'start the service' } }
      await c.wait(31 * MINUTE)
      t.is(c.problems().length, 1)
      await c.removeService()
      await c.wait(120 * MINUTE)
      t.is(c.runs().length, 1)
      t.deepEqual(c.problems(), [])
      await c.deploy(labels)
      await c.wait(60 * MINUTE)
      t.true(c.runs().length > 1)
    },
  )

testBackups('a schedule is suspended also if its service is removed before the first backup', async (t, c) => {
  await c.addTarget()
  await c.addVolume('w1', 'db', HOURLY)
  await c.deploy(HOURLY)
  await c.removeService()
  await c.wait(40 * MINUTE)
  t.deepEqual(c.runs(), [])
})

testBackups(
  'a volume that was created with a schedule is backed up without a service, until it is removed',
  async (t, c) => {
    await c.addTarget()
    await c.addVolume('w1', 'db', HOURLY)
    await c.backUp()
    await c.deploy({})
    await c.removeService()
    c.answers.backupVolume = { failure: { kind: 'unavailable', code: 'targetFull', message: 'no space left' } }
    await c.wait(31 * MINUTE)
    t.regex(c.problems().join(), /^backup_failed/)
    await c.removeVolume('w1', 'db')
    t.deepEqual(c.problems(), [])
  },
)

testBackups(
  'a schedule goes on while a task of the old version mounts a volume that the service no longer names',
  async (t, c) => {
    await c.addTarget()
    await c.addVolume('w1', 'db', HOURLY)
    await c.deploy(HOURLY)
    c.sim.images.set('app:2', { failure: 'pull' })
    const update = UpdateConfig.create({ order: UpdateOrder.START_FIRST })
    await updateService(c.sim, 'db', () => serviceSpec('db', { image: 'app:2', volumes: ['other'], spec: { update } }))
    await c.wait(31 * MINUTE)
    t.like(c.runs(), [{ result: JobResult.RUN_COMPLETE }])
    await c.deploy({}, [], ['other'])
    await c.wait(60 * MINUTE)
    t.is(c.runs().length, 1)
  },
)
