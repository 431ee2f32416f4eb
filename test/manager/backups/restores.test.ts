// Restores that are refused, are cancelled or fail, together with the plan that switches a volume to its new copy.
import {
  JobResult,
  type Mount,
  MoveVolumeRequest,
  OperateRequest,
  ServiceAction,
  ServiceMode,
  type Volume,
  VolumeRequest,
} from '#proto'
import { commandWarnings } from '../../../src/manager/backups/command-service.js'
import { unconfirmedBackupProblems } from '../../../src/manager/backups/confirmation.js'
import { backupProblems } from '../../../src/manager/backups/problems.js'
import { listVolumes } from '../../../src/manager/volume-model/listing.js'
import { findVolume } from '../../../src/manager/volume-model/lookup.js'
import { updateService } from '../../simulation/cluster/commands.js'
import { DAY_MS } from '../../simulation/cluster/scripted-cluster.js'
import { type BackupScript, HOURLY, MINUTE, SNAPSHOT, testBackups } from './script.js'

const DUMPED = { ...HOURLY, 'shoal.backup.command': 'dump', 'shoal.backup.restore-command': 'load' }

const volumeOf = (c: BackupScript): Volume | null => findVolume(c.store.view(), 'db')

/** A service whose volumes have their home on w1. With a dump, its later tasks do not become healthy. */
async function setUp(c: BackupScript, labels: Record<string, string>, names = ['db']): Promise<void> {
  await c.addTarget()
  await c.deploy({ 'shoal.home': 'one', ...labels }, [], names)
  for (const name of names) c.setBackups([{ ...SNAPSHOT, mode: labels === DUMPED ? 'command' : 'pause' }], name)
  if (labels === DUMPED) c.sim.images.set('app:1', { startMs: DAY_MS })
}

/** The managers learn nothing new about the node's volumes, until the returned function is called. */
function delayReports(c: BackupScript, name = 'w1'): () => Promise<void> {
  c.host(name).describe({ volumes: c.node(name).description!.volumes })
  return () => c.describe(name, {})
}

/** The volume is emptied for a dump, and the restore is cancelled before a task has started. */
async function partlyLoaded(c: BackupScript): Promise<void> {
  await setUp(c, DUMPED)
  await c.restore()
  await c.backups.cancelRun({ name: 'db' })
  await c.settle()
}

async function adoptRetired(c: BackupScript): Promise<void> {
  await c.features.volumes.adopt(VolumeRequest.create({ name: 'db', nodeId: 'w1', retired: true }))
  await c.settle()
}

const stepOf = async (c: BackupScript): Promise<string | undefined> =>
  (await c.backups.status()).jobs.find((job) => job.id === 'volume/db')?.runs.at(-1)?.progress?.step

testBackups("a restore that would part a task's volumes is refused, also by force", async (t, c) => {
  await setUp(c, {}, ['db', 'files'])
  const message = /on m1: service db also needs volume files, which is on w1. .*shoal volume move db m1/
  for (const more of [{}, { force: true }, { dryRun: true }])
    await t.throwsAsync(c.restore({ node: 'm1', ...more }), { code: 'restoreStrandsTasks', message })
  t.deepEqual(c.runs(), [])
  t.deepEqual((await c.restore({ node: 'm1', newName: 'copy', dryRun: true })).warnings, [])
  t.deepEqual((await c.restore({ node: 'w1' })).warnings, [])
})

testBackups(
  "a restore is refused if the task's other volume has no home, or if the service cannot run on the node",
  async (t, c) => {
    await setUp(c, {})
    await c.deploy({}, ['node.hostname==w1'])
    await t.throwsAsync(c.restore({ node: 'm1' }), {
      message: /the placement of service db does not allow m1. Restore it on w1, or first let its services run on m1$/,
    })
    await c.deploy({}, [], ['db', 'files'])
    await t.throwsAsync(c.restore({ node: 'm1' }), { message: /also needs volume files/ })
  },
)

testBackups(
  'after the loss of a node, the first restore names the volume that is missing, and the second follows it',
  async (t, c) => {
    await setUp(c, {}, ['db', 'files'])
    await c.sim.join('w2')
    await c.disconnect('w1')
    const first = await c.restore({ node: 'w2', force: true })
    t.regex(first.warnings.join(), /also needs volume files, which is on a node that is down: restore it too/)
    t.like(await c.restore({ volume: 'files', force: true }), { runs: [{ run: { nodeId: 'w2' } }], warnings: [] })
  },
)

for (const force of [false, true])
  testBackups(
    `a restore on another node ${force ? 'that is forced goes on' : 'fails'} if the home goes down meanwhile`,
    async (t, c) => {
      await setUp(c, {})
      const report = delayReports(c, 'm1')
      await c.restore({ node: 'm1', force })
      await c.disconnect('w1')
      await report()
      t.like(volumeOf(c), { home: force ? 'm1' : 'w1', move: null })
      t.regex(c.runs()[0]!.error, force ? /^$/ : /node w1 went down, and may still take writes: use --force/)
    },
  )

for (const [mode, labels] of Object.entries({ pause: HOURLY, command: DUMPED }))
  testBackups(
    `${mode}: a restore that is cancelled before the switch leaves the data, and its backups go on`,
    async (t, c) => {
      await setUp(c, labels)
      const { copyId } = volumeOf(c)!
      const report = delayReports(c)
      await c.restore()
      t.truthy(volumeOf(c)!.move)
      await c.backups.cancelRun({ name: 'db' })
      await report()
      t.like(volumeOf(c), { copyId, move: null })
      await c.wait(31 * MINUTE)
      t.like(c.runs(), [{ error: 'cancelled' }, { result: JobResult.RUN_COMPLETE }])
    },
  )

testBackups('a cancelled restore leaves no record without a home for a volume that had none', async (t, c) => {
  await c.addTarget()
  delayReports(c)
  await c.restore()
  t.truthy(volumeOf(c))
  await c.backups.cancelRun({ name: 'db' })
  t.is(volumeOf(c), null)
})

testBackups('once the files are replaced, a cancel is refused and the restore ends', async (t, c) => {
  await setUp(c, HOURLY)
  const stop = c.sim.onCommit(() => {
    if (c.sim.view().byName('volume', 'db')!.copyId === c.runs()[0]?.id) delayReports(c)
  })
  await c.restore()
  stop()
  await t.throwsAsync(c.backups.cancelRun({ name: 'db' }), { code: 'tooLate' })
  await c.describe('w1', {})
  t.is(c.runs()[0]!.result, JobResult.RUN_COMPLETE)
})

testBackups('a switch that never happens says what it waits for, times out, and is not made later', async (t, c) => {
  await setUp(c, HOURLY)
  await c.removeService()
  delayReports(c)
  await c.restore()
  t.is(await stepOf(c), 'Waiting for w1 to switch to the restored data')
  await c.wait(11 * MINUTE)
  t.regex(c.runs()[0]!.error, /^timed out \(Waiting for w1/)
  t.is(volumeOf(c)!.move, null)
})

testBackups('a restore command says that it waits for a task, and fails when the node goes down', async (t, c) => {
  await setUp(c, DUMPED)
  await c.restore()
  t.is(await stepOf(c), 'Waiting for a task of db to start')
  await c.disconnect('w1')
  t.regex(c.runs()[0]!.error, /^the node went down/)
})

testBackups('a restore command that waits for a stopped service says how to start it', async (t, c) => {
  await setUp(c, DUMPED)
  await c.restore()
  const operate = (action: ServiceAction) =>
    c.sim.call(({ control }) => control.operate(OperateRequest.create({ serviceId: c.service.id, action })))
  await operate(ServiceAction.SERVICE_STOP)
  t.is(await stepOf(c), 'Waiting for a task of db to start: it is stopped: run "shoal service start db"')
  await operate(ServiceAction.SERVICE_START)
  await updateService(c.sim, 'db', (spec) => ({ ...spec, mode: ServiceMode.create({ replicated: { replicas: 0 } }) }))
  t.regex((await stepOf(c))!, /it has 0 replicas: run "shoal service scale db=1"$/)
})

testBackups(
  'a schedule ends when the service is updated to a mount without labels, but not for another such service',
  async (t, c) => {
    await c.addVolume('w1', 'db', HOURLY)
    await setUp(c, HOURLY)
    const isScheduled = (): boolean => Boolean(c.store.view().get('backupJob', 'volume/db')?.next)
    await c.createService('other', { volumes: ['db'] })
    await c.removeService()
    t.true(isScheduled(), 'this service has never had the labels')
    await c.removeService('other')
    await c.deploy(HOURLY)
    await c.deploy({})
    t.false(isScheduled())
    t.deepEqual([...c.problems(), ...unconfirmedBackupProblems(c.store.view(), c.now())], [])
  },
)

testBackups("a command's output that cannot be read leaves the volume as it was", async (t, c) => {
  await setUp(c, DUMPED)
  const before = volumeOf(c)
  c.answers.stageVolume = { failure: { kind: 'unavailable', code: 'repositoryDamaged', message: 'damaged' } }
  await c.restore()
  const { stageVolume } = c.received.find(({ operation }) => operation.stageVolume)!.operation
  t.like(stageVolume, { snapshot: null, dump: { id: SNAPSHOT.id } })
  t.is(c.runs()[0]!.error, 'damaged')
  t.deepEqual(volumeOf(c), before)
})

testBackups('the remedy for a failed restore names the same backup again', async (t, c) => {
  const remedy = (): string => backupProblems(c.store.view(), c.now())[0]!.remedy
  await setUp(c, DUMPED)
  c.answers.stageVolume = { failure: { kind: 'unavailable', code: 'diskFull', message: 'no space left' } }
  await c.restore()
  t.regex(remedy(), /shoal volume restore --snapshot abcd db/)
  delete c.answers.stageVolume
  await c.restore()
  await c.backups.cancelRun({ name: 'db' })
  t.regex(remedy(), /shoal volume restore --snapshot abcd db/)
})

testBackups('a volume that a restore has emptied is backed up by no path, whatever runs follow', async (t, c) => {
  await partlyLoaded(c)
  t.regex(c.runs()[0]!.error, /^cancelled after the data was replaced/)
  c.answers.stageVolume = { failure: { kind: 'unavailable', code: 'diskFull', message: 'no space left' } }
  await c.restore()
  await t.throwsAsync(c.backUp(), { code: 'volumePartlyLoaded', message: /--resume db/ })
  for (let i = 0; i < 11; i++) t.regex((await c.backUp({})).runs[0]!.run!.error, /failed restore/)
  await c.wait(40 * MINUTE)
  t.deepEqual(c.volumeBackups(), [])
  t.deepEqual(c.problems(), [
    'restore_failed: was not restored; its tasks get no traffic, and its backups are suspended',
  ])
  await c.backUp({ volumes: ['db'], resume: true })
  t.is(c.runs().at(-1)!.result, JobResult.RUN_COMPLETE)
  t.deepEqual(c.problems(), [])
})

testBackups("an emptied volume stays so after a move, and by an older leader's record", async (t, c) => {
  await partlyLoaded(c)
  await c.store.update((tx) => tx.update('backupJob', { ...tx.get('backupJob', 'volume/db')!, partlyLoadedCopyId: '' }))
  await t.throwsAsync(c.backUp(), { code: 'volumePartlyLoaded' })
  await c.features.volumes.move(MoveVolumeRequest.create({ name: 'db', nodeId: 'm1' }))
  await c.sim.until('it has moved', () => volumeOf(c)!.home === 'm1', MINUTE)
  await c.settle()
  await t.throwsAsync(c.backUp(), { code: 'volumePartlyLoaded' })
})

testBackups('after going back to the retired copy, the volume is backed up again', async (t, c) => {
  await partlyLoaded(c)
  await adoptRetired(c)
  await c.backUp()
  t.is(c.runs().at(-1)!.result, JobResult.RUN_COMPLETE)
})

testBackups('after two failed restores, going back skips the copy that the first one has left', async (t, c) => {
  const inode = (): number => c.host('w1').disk.active.get('db')!.directory.number
  const former = inode()
  await partlyLoaded(c)
  await c.restore()
  await c.backups.cancelRun({ name: 'db' })
  t.is(c.host('w1').disk.inactive.size, 2)
  await adoptRetired(c)
  t.is(inode(), former)
})

testBackups('a volume is not listed as ready while its dump is loaded, nor after that has failed', async (t, c) => {
  await setUp(c, DUMPED)
  const status = (): string => listVolumes(c.store.view())[0]!.status
  t.is(status(), 'ready')
  await c.restore()
  t.is(status(), 'being restored')
  await c.backups.cancelRun({ name: 'db' })
  await c.settle()
  t.is(status(), 'incomplete after a failed restore')
  await c.backUp({ volumes: ['db'], resume: true })
  t.is(status(), 'ready')
})

testBackups(
  'a restore command that waits for a healthy task says that the health check fails on the empty volume',
  async (t, c) => {
    await setUp(c, DUMPED)
    c.sim.images.set('app:1', { failure: 'health check' })
    await c.restore()
    await c.sim.clock.sleep(15_000)
    const remedy = /unhealthy container; .* a health check that passes without data/
    t.regex((await stepOf(c))!, remedy)
    await c.wait(31 * MINUTE)
    t.regex(c.runs()[0]!.error, remedy)
  },
)

testBackups(
  'a command that could run in two different services is reported by deploys and backups, and restores refuse it',
  async (t, c) => {
    await setUp(c, DUMPED)
    const setSecond = async (mount: Partial<Mount>): Promise<string> => {
      if (c.sim.service('agent')) await c.removeService('agent')
      const mounts = [{ ...c.service.spec!.task!.container!.mounts[0]!, ...mount }]
      await c.createService('agent', { container: { mounts } })
      return commandWarnings(c.store.view(), c.service).join()
    }
    for (const mount of [{}, { target: '/other', readonly: true }, { target: '/other', volumeLabels: {} }]) {
      t.is(await setSecond(mount), '')
      await t.notThrowsAsync(c.restore({ dryRun: true }))
    }
    const message = /command may run in any of the services agent and db: give the label only to/
    t.regex(await setSecond({ target: '/other' }), message)
    await t.throwsAsync(c.restore(), { code: 'commandAmbiguous', message })
    await c.backUp()
    t.regex(c.problems().join(), message)
  },
)

testBackups("--into empties the destination for another volume's dump, on the destination's node", async (t, c) => {
  await setUp(c, DUMPED)
  await c.addVolume('w2', 'production')
  c.setBackups([{ ...SNAPSHOT, mode: 'command', nodeId: 'w2' }], 'production')
  const into = { volume: 'production', newName: 'db', mayReplace: true }
  await t.throwsAsync(c.restore({ ...into, mayReplace: false }), { message: /exists already.*--into/ })
  await t.throwsAsync(c.restore({ ...into, newName: 'typo' }), { message: /there is no volume typo/ })
  await t.throwsAsync(c.restore({ ...into, volume: 'db', newName: 'production' }), { code: 'noRestoreCommand' })
  await c.restore(into)
  t.like(c.runs().at(-1), { nodeId: 'w1', restore: { volume: 'production', isEmptied: true } })
  await c.backups.cancelRun({ name: 'db' })
  t.regex(backupProblems(c.store.view(), c.now())[0]!.remedy, /restore --snapshot abcd production --into db/)
})

testBackups('a dump that is not loaded after two minutes is a problem', async (t, c) => {
  await setUp(c, DUMPED)
  await c.restore()
  const after = (ms: number) => backupProblems(c.store.view(), c.now() + ms)
  t.deepEqual(after(MINUTE), [])
  const remedy = 'wait, or if the command hangs: shoal backup cancel db'
  t.like(after(3 * MINUTE), [{ kind: 'restore_waiting', remedy }])
})
