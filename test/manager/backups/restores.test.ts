// Restores that are refused, are cancelled or fail, together with the plan that switches a volume to its new copy.
import test, { type ExecutionContext } from 'ava'
import {
  CopyState,
  Halt,
  JobResult,
  type Mount,
  Service,
  ServiceMode,
  TaskState,
  TaskStatus,
  TaskVolume,
  type Volume,
  VolumeRequest,
  VolumeState,
} from '#proto'
import { newObjectId } from '../../../src/common/index.js'
import { UNHEALTHY_ERROR } from '../../../src/common/unhealthy.js'
import { commandWarnings } from '../../../src/manager/backups/command-service.js'
import { unconfirmedBackupProblems } from '../../../src/manager/backups/confirmation.js'
import { backupProblems } from '../../../src/manager/backups/problems.js'
import { adoptVolume } from '../../../src/manager/volumes/commands.js'
import { ensureHome, findVolume } from '../../../src/manager/volumes/homes.js'
import { listVolumes } from '../../../src/manager/volumes/listing.js'
import { planVolumes } from '../../../src/manager/volumes/plan.js'
import { Cluster, HOURLY, MINUTE, SNAPSHOT } from './cluster.js'

const DUMPED = { ...HOURLY, 'shoal.backup.command': 'dump', 'shoal.backup.restore-command': 'load' }

const volumeOf = (c: Cluster): Volume | null => findVolume(c.store.view(), 'db')

async function reconcileVolumes(c: Cluster): Promise<void> {
  for (const write of planVolumes(c.store.view(), c.clock.now(), newObjectId)) await c.store.update(write)
  await c.wait(0)
}

/** A service whose volumes have their home on w1. */
async function setUp(t: ExecutionContext, labels: Record<string, string>, names = ['db']): Promise<Cluster> {
  const c = await Cluster.create(t)
  await c.addTarget()
  await c.deploy(labels, [], names)
  await c.report(
    'w1',
    names.map((name) => ({ name })),
  )
  const volumes = await c.store.update((tx) => names.map((name) => ensureHome(tx, name, newObjectId)))
  await c.report(
    'w1',
    names.map((name, i) => ({ name, id: volumes[i]!.copyId })),
  )
  await reconcileVolumes(c)
  if (labels === DUMPED) c.snapshots = [{ ...SNAPSHOT, mode: 'command' }]
  return c
}

/** Does what w1 does with the staged copy of the last restore. */
async function stageAndSwitch(c: Cluster): Promise<void> {
  const { id } = c.runs().at(-1)!
  const former = { name: 'db', id: volumeOf(c)?.copyId ?? '' }
  await c.report('w1', [former, { name: 'db', id, state: CopyState.COPY_STAGED }])
  await reconcileVolumes(c)
  if (volumeOf(c)?.copyId !== id) return
  await c.report('w1', [
    { name: 'db', id },
    { name: 'db', id: 'retired', state: CopyState.COPY_RETIRED },
  ])
  await reconcileVolumes(c)
}

/** The volume is emptied for a dump, and the restore is cancelled before a task has started. */
async function partlyLoaded(t: ExecutionContext): Promise<Cluster> {
  const c = await setUp(t, DUMPED)
  await c.restore()
  await stageAndSwitch(c)
  await c.backups.cancelRun({ name: 'db' })
  await c.wait(0)
  return c
}

const stepOf = async (c: Cluster): Promise<string | undefined> =>
  (await c.backups.status()).jobs.find((job) => job.id === 'volume/db')?.runs.at(-1)?.progress?.step

test("a restore that would part a task's volumes is refused, also by force", async (t) => {
  const c = await setUp(t, {}, ['db', 'files'])
  const message = /on m1: service db also needs volume files, which is on w1. .*shoal volume move db m1/
  for (const more of [{}, { force: true }, { dryRun: true }])
    await t.throwsAsync(c.restore({ node: 'm1', ...more }), { code: 'restoreStrandsTasks', message })
  t.deepEqual(c.runs(), [])
  t.deepEqual((await c.restore({ node: 'm1', newName: 'copy', dryRun: true })).warnings, [])
  t.deepEqual((await c.restore({ node: 'w1' })).warnings, [])
})

test("a restore is refused if the task's other volume has no home, or if the service cannot run on the node", async (t) => {
  const c = await setUp(t, {})
  await c.deploy({}, ['node.hostname==w1'])
  await t.throwsAsync(c.restore({ node: 'm1' }), { message: /the placement of service db does not allow m1/ })
  await c.deploy({}, [], ['db', 'files'])
  await c.report('w1', [{ name: 'db', id: volumeOf(c)!.copyId }, { name: 'files' }])
  await t.throwsAsync(c.restore({ node: 'm1' }), { message: /also needs volume files/ })
})

test('after the loss of a node, the first restore names the volume that is missing, and the second follows it', async (t) => {
  const c = await setUp(t, {}, ['db', 'files'])
  await c.addNode('w2', {})
  await c.setDown('w1')
  const first = await c.restore({ node: 'w2', force: true })
  t.regex(first.warnings.join(), /also needs volume files, which is on a node that is down: restore it too/)
  t.like(await c.restore({ volume: 'files', force: true }), { runs: [{ run: { nodeId: 'w2' } }], warnings: [] })
})

for (const force of [false, true])
  test(`a restore on another node ${force ? 'that is forced goes on' : 'fails'} if the home goes down meanwhile`, async (t) => {
    const c = await setUp(t, {})
    await c.restore({ node: 'm1', force })
    await c.setDown('w1')
    await c.report('m1', [{ name: 'db', id: c.runs()[0]!.id, state: CopyState.COPY_STAGED }])
    await reconcileVolumes(c)
    t.like(volumeOf(c), { home: force ? 'm1' : 'w1', move: null })
    t.regex(c.runs()[0]!.error, force ? /^$/ : /node w1 went down, and may still take writes: use --force/)
  })

for (const [mode, labels] of Object.entries({ pause: HOURLY, command: DUMPED }))
  test(`${mode}: a restore that is cancelled before the switch leaves the data, and its backups go on`, async (t) => {
    const c = await setUp(t, labels)
    const { copyId } = volumeOf(c)!
    await c.restore()
    t.truthy(volumeOf(c)!.move)
    await c.backups.cancelRun({ name: 'db' })
    await stageAndSwitch(c)
    t.like(volumeOf(c), { copyId, move: null })
    await c.wait(31 * MINUTE)
    t.like(c.runs(), [{ error: 'cancelled' }, { result: JobResult.RUN_COMPLETE }])
  })

test('a cancelled restore leaves no record without a home for a volume that had none', async (t) => {
  const c = await Cluster.create(t)
  await c.addTarget()
  await c.restore()
  t.truthy(volumeOf(c))
  await c.backups.cancelRun({ name: 'db' })
  t.is(volumeOf(c), null)
})

test('once the files are replaced, a cancel is refused and the restore ends', async (t) => {
  const c = await setUp(t, HOURLY)
  await c.restore()
  const { id } = c.runs()[0]!
  await c.report('w1', [{ name: 'db', id, state: CopyState.COPY_STAGED }])
  await reconcileVolumes(c)
  await t.throwsAsync(c.backups.cancelRun({ name: 'db' }), { code: 'tooLate' })
  await c.report('w1', [{ name: 'db', id }])
  await reconcileVolumes(c)
  t.is(c.runs()[0]!.result, JobResult.RUN_COMPLETE)
})

test('a switch that never happens says what it waits for, times out, and is not made later', async (t) => {
  const c = await setUp(t, HOURLY)
  await c.restore()
  t.is(await stepOf(c), 'Waiting for w1 to switch to the restored data')
  await c.wait(11 * MINUTE)
  t.regex(c.runs()[0]!.error, /^timed out \(Waiting for w1/)
  t.is(volumeOf(c)!.move, null)
})

test('a restore command says that it waits for a task, and fails when the node goes down', async (t) => {
  const c = await setUp(t, DUMPED)
  await c.restore()
  await stageAndSwitch(c)
  t.is(await stepOf(c), 'Waiting for a task of db to start')
  await c.setDown('w1')
  t.regex(c.runs()[0]!.error, /^the node went down/)
})

test('a restore command that waits for a stopped service says how to start it', async (t) => {
  const c = await setUp(t, DUMPED)
  await c.restore()
  await stageAndSwitch(c)
  const update = (change: Partial<Service>) =>
    c.store.update((tx) => tx.update('service', { ...tx.get('service', 's')!, ...change }))
  await update({ halt: Halt.create({ all: true }) })
  t.is(await stepOf(c), 'Waiting for a task of db to start: it is stopped: run "shoal service start db"')
  const spec = c.store.view().get('service', 's')!.spec!
  await update({ halt: null, spec: { ...spec, mode: ServiceMode.create({ replicated: { replicas: 0 } }) } })
  t.regex((await stepOf(c))!, /it has 0 replicas: run "shoal service scale db=1"$/)
})

test('a schedule ends when the service is updated to a mount without labels, but not for another such service', async (t) => {
  const c = await setUp(t, HOURLY)
  const labelled = c.store.view().get('service', 's')!.spec
  const isScheduled = async (): Promise<boolean> => {
    await reconcileVolumes(c)
    return Boolean(c.store.view().get('backupJob', 'volume/db')?.next)
  }
  await c.deploy({})
  t.true(await isScheduled(), 'this service has never had the labels')
  await c.store.update((tx) => tx.update('service', { ...tx.get('service', 's')!, previousSpec: labelled }))
  await c.report('w1', [{ name: 'db', id: volumeOf(c)!.copyId, labels: HOURLY }])
  t.false(await isScheduled())
  t.deepEqual([...c.problems(), ...unconfirmedBackupProblems(c.store.view(), c.clock.now())], [])
})

test("a command's output that cannot be read leaves the volume as it was", async (t) => {
  const c = await setUp(t, DUMPED)
  const before = volumeOf(c)
  c.answers.stageVolume = { failure: { kind: 'unavailable', code: 'repositoryDamaged', message: 'damaged' } }
  await c.restore()
  const { stageVolume } = c.received.find(({ operation }) => operation.stageVolume)!.operation
  t.like(stageVolume, { snapshot: null, dump: { id: SNAPSHOT.id } })
  t.is(c.runs()[0]!.error, 'damaged')
  t.deepEqual(volumeOf(c), before)
})

test('the remedy for a failed restore names the same backup again', async (t) => {
  const failed = await setUp(t, HOURLY)
  failed.answers.stageVolume = { failure: { kind: 'unavailable', code: 'diskFull', message: 'no space left' } }
  await failed.restore()
  for (const c of [failed, await partlyLoaded(t)]) {
    const [problem] = backupProblems(c.store.view(), c.clock.now())
    t.regex(problem!.remedy, new RegExp(`shoal volume restore --snapshot ${SNAPSHOT.id} db`))
  }
})

test('a volume that a restore has emptied is backed up by no path, whatever runs follow', async (t) => {
  const c = await partlyLoaded(t)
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

test("an emptied volume stays so after a move, and by an older leader's record", async (t) => {
  const c = await partlyLoaded(t)
  await c.store.update((tx) => tx.update('backupJob', { ...tx.get('backupJob', 'volume/db')!, partlyLoadedCopyId: '' }))
  await t.throwsAsync(c.backUp(), { code: 'volumePartlyLoaded' })
  const volume = volumeOf(c)!
  const moved = {
    copyId: 'moved',
    lastMove: { ...volume.lastMove!, copyId: 'moved' },
    state: VolumeState.VOLUME_CREATED,
  }
  await c.store.update((tx) => tx.update('volume', { ...volume, ...moved }))
  await c.wait(0)
  await t.throwsAsync(c.backUp(), { code: 'volumePartlyLoaded' })
})

test('after going back to the retired copy, the volume is backed up again', async (t) => {
  const c = await partlyLoaded(t)
  const request = VolumeRequest.create({ name: 'db', nodeId: 'w1', retired: true })
  await c.store.update((tx) => adoptVolume(tx, request, newObjectId))
  await c.report('w1', [{ name: 'db', id: 'retired' }])
  await reconcileVolumes(c)
  await c.backUp()
  t.is(c.runs().at(-1)!.result, JobResult.RUN_COMPLETE)
})

test('after two failed restores, going back skips the copy that the first one has left', async (t) => {
  const c = await partlyLoaded(t)
  const { id: volumeId, generation } = volumeOf(c)!
  await c.restore()
  await stageAndSwitch(c)
  await c.backups.cancelRun({ name: 'db' })
  const retired = { name: 'db', volumeId, state: CopyState.COPY_RETIRED }
  await c.report('w1', [
    { name: 'db', id: volumeOf(c)!.copyId },
    { ...retired, id: '1-former', generation: generation - 1 },
    { ...retired, id: '2-partly-loaded', generation },
  ])
  const request = VolumeRequest.create({ name: 'db', nodeId: 'w1', retired: true })
  await c.store.update((tx) => adoptVolume(tx, request, newObjectId))
  t.is(volumeOf(c)!.copyId, '1-former')
})

test('a volume is not listed as ready while its dump is loaded, nor after that has failed', async (t) => {
  const c = await setUp(t, DUMPED)
  const status = (): string => listVolumes(c.store.view())[0]!.status
  t.is(status(), 'ready')
  await c.restore()
  await stageAndSwitch(c)
  t.is(status(), 'being restored')
  await c.backups.cancelRun({ name: 'db' })
  await c.wait(0)
  t.is(status(), 'incomplete after a failed restore')
  await c.backUp({ volumes: ['db'], resume: true })
  t.is(status(), 'ready')
})

test('a restore command that waits for a healthy task says that the health check fails on the empty volume', async (t) => {
  const c = await setUp(t, DUMPED)
  await c.restore()
  await stageAndSwitch(c)
  await c.runTask('w1')
  await c.store.update((tx) =>
    tx.update('task', {
      ...tx.get('task', 't')!,
      desiredState: TaskState.TASK_SHUTDOWN,
      status: TaskStatus.create({ state: TaskState.TASK_FAILED, err: UNHEALTHY_ERROR }),
      volumes: [TaskVolume.create({ name: 'db', copyId: volumeOf(c)!.copyId })],
    }),
  )
  await c.wait(0)
  const remedy = /unhealthy container; .* a health check that passes without data/
  t.regex((await stepOf(c))!, remedy)
  await c.wait(31 * MINUTE)
  t.regex(c.runs()[0]!.error, remedy)
})

test('a command that could run in two different services is reported by deploys and backups, and restores refuse it', async (t) => {
  const c = await setUp(t, DUMPED)
  const setSecond = async (mount: Partial<Mount>): Promise<string> => {
    const { spec } = c.store.view().get('service', 's')!
    const container = spec!.task!.container!
    const task = { ...spec!.task!, container: { ...container, mounts: [{ ...container.mounts[0]!, ...mount }] } }
    const second = Service.create({
      id: 'second',
      spec: { ...spec!, annotations: { name: 'agent', labels: {} }, task },
    })
    await c.store.update((tx) => {
      const stored = tx.get('service', second.id)
      if (stored) tx.update('service', { ...stored, spec: second.spec })
      else tx.create('service', second)
    })
    return commandWarnings(c.store.view(), c.store.view().get('service', 's')!).join()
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
})

test("--into empties the destination for another volume's dump, on the destination's node", async (t) => {
  const c = await setUp(t, DUMPED)
  await c.addNode('w2', { volumes: ['production'] })
  const into = { volume: 'production', newName: 'db', mayReplace: true }
  await t.throwsAsync(c.restore({ ...into, mayReplace: false }), { message: /exists already.*--into/ })
  await t.throwsAsync(c.restore({ ...into, newName: 'typo' }), { message: /there is no volume typo/ })
  await t.throwsAsync(c.restore({ ...into, volume: 'db', newName: 'production' }), { code: 'noRestoreCommand' })
  await c.restore(into)
  await stageAndSwitch(c)
  t.like(c.runs().at(-1), { nodeId: 'w1', restore: { volume: 'production', isEmptied: true } })
  await c.backups.cancelRun({ name: 'db' })
  t.regex(backupProblems(c.store.view(), c.clock.now())[0]!.remedy, /restore --snapshot abcd production --into db/)
})

test('a dump that is not loaded after two minutes is a problem', async (t) => {
  const c = await setUp(t, DUMPED)
  await c.restore()
  await stageAndSwitch(c)
  const after = (ms: number) => backupProblems(c.store.view(), c.clock.now() + ms)
  t.deepEqual(after(MINUTE), [])
  const remedy = 'wait, or if the command hangs: shoal backup cancel db'
  t.like(after(3 * MINUTE), [{ kind: 'restore_waiting', remedy }])
})
