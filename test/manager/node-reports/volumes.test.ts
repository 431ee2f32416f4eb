import test from 'ava'
import {
  BackupJob,
  BackupSnapshot,
  NodeRole,
  Schedule,
  StartBackupRequest,
  StartRestoreRequest,
  VolumeRequest,
} from '#proto'
import { endRun } from '../../../src/manager/backups/jobs.js'
import { startBackup, startRestore } from '../../../src/manager/backups/requests.js'
import { VolumeCatalog } from '../../../src/manager/backups/volume-catalog.js'
import { unavailability } from '../../../src/manager/volume-model/availability.js'
import { findVolume } from '../../../src/manager/volume-model/lookup.js'
import { VolumeIndex } from '../../../src/manager/volume-model/volume-index.js'
import { adoptVolume } from '../../../src/manager/volumes/adopt.js'
import { EVERY_MINUTE, ReportingCluster } from './cluster.js'

const MINUTE = 60_000
const home = (c: ReportingCluster): string | undefined => findVolume(c.store.view(), 'data')?.home
const obstacle = (c: ReportingCluster): string | undefined =>
  unavailability(new VolumeIndex(c.store.view()), findVolume(c.store.view(), 'data')!)?.cause
const adopt = (c: ReportingCluster, nodeId: string): Promise<unknown> =>
  c.store.update((tx) => adoptVolume(tx, VolumeRequest.create({ name: 'data', nodeId }), () => c.base.id('v')))

/** A service whose volume `data` has its home on w1. */
async function withHome(c: ReportingCluster): Promise<string> {
  await c.reportCopies('w1', { name: 'data' })
  const db = await c.createService('db', [], { source: 'data', volumeLabels: { 'shoal.home': 'one' } })
  await c.reportCopies('w1', c.currentCopy('data'))
  return db
}

/** `backup run`, whose runs succeed. */
const backUp = (c: ReportingCluster, request: Partial<StartBackupRequest>): Promise<void> =>
  c.store.update((tx) => {
    for (const { jobId, run } of startBackup(tx, c.context(), StartBackupRequest.create(request)).runs)
      endRun(tx, jobId, run!.id, {}, c.context().nowMs)
  })

test('a node that reports the current copy while the home is down gets it only by `volume adopt`', async (t) => {
  const c = await ReportingCluster.create(t)
  const db = await withHome(c)
  await c.lose('w1')
  await c.reportCopies('w2', c.currentCopy('data'))
  t.is(home(c), 'w1')
  t.false(c.base.tasks(db).some((task) => task.nodeId === 'w2'))
  t.regex(c.problems('volume_unavailable')[0]!.remedy, /shoal volume adopt data w2/)
  await adopt(c, 'w2')
  t.is(home(c), 'w2')
})

test('a host that joins again is the home, but not a node that joined long before the home went down', async (t) => {
  const c = await ReportingCluster.create(t)
  await withHome(c)
  await c.join('early')
  await c.wait(11 * MINUTE)
  await c.lose('w1')
  await c.reportCopies('early', c.currentCopy('data'))
  t.is(home(c), 'w1')
  await c.join('again', { volumes: c.node('w1').description!.volumes })
  await c.wait(1000)
  t.is(home(c), 'again')
})

test("a worker's later generation blocks a volume only after a swarm restore, until the operator chooses", async (t) => {
  const c = await ReportingCluster.create(t)
  await withHome(c)
  await c.reportCopies('w2', { ...c.currentCopy('data'), id: 'other', generation: 7 })
  await c.reportCopies('w3', { ...c.currentCopy('data'), id: 'other', generation: Number.MAX_SAFE_INTEGER })
  t.is(obstacle(c), undefined)
  t.regex(c.problems('volume_newer_copy')[0]!.cause, /^stays on w1, although w2 reports/)
  await c.store.update((tx) => tx.update('volume', { ...findVolume(tx, 'data')!, isFromBackup: true }))
  t.regex(obstacle(c)!, /^has a newer copy on w2/)
  await adopt(c, 'w1')
  t.like(findVolume(c.store.view(), 'data'), { home: 'w1', generation: 8, isFromBackup: false })
  t.deepEqual([obstacle(c), c.problems('volume_newer_copy')], [undefined, []])
})

test("a worker's backup labels count once an operator has run a backup, and only as they were then", async (t) => {
  const c = await ReportingCluster.create(t)
  await c.reportCopies('w1', { name: 'data', labels: EVERY_MINUTE })
  await backUp(c, {})
  await c.wait(2 * MINUTE)
  t.is(c.store.view().get('backupJob', 'volume/data'), null)
  t.regex(c.problems('backup_unconfirmed')[0]!.remedy, /shoal backup run --node w1 data$/)
  await backUp(c, { volumes: ['data'], node: 'w1' })
  await c.reportCopies('w2', { name: 'data', labels: EVERY_MINUTE })
  await c.wait(MINUTE + 2000)
  t.deepEqual(c.backupNodes('data'), ['w1', 'w1'])
  t.deepEqual(
    c.problems('backup_unconfirmed').map(({ subject }) => subject.id),
    ['w2'],
  )
  await c.reportCopies('w1', { name: 'data', labels: { ...EVERY_MINUTE, 'shoal.backup.target': 'other' } })
  t.deepEqual(new VolumeCatalog(c.store.view()).labels('data'), {})
  t.is(c.problems('backup_unconfirmed').length, 2)
})

test("a home does not confirm a worker's backup labels, and keeps them once they are confirmed", async (t) => {
  const c = await ReportingCluster.create(t)
  const labels = { ...EVERY_MINUTE, 'shoal.home': 'one' }
  await c.reportCopies('w1', { name: 'data', labels })
  await c.createService('db', [], { source: 'data' })
  await c.reportCopies('w1', { ...c.currentCopy('data'), labels })
  await c.wait(2 * MINUTE)
  t.deepEqual([home(c), c.backupNodes('data'), c.problems('backup_unconfirmed').length], ['w1', [], 1])
  await backUp(c, { volumes: ['data'] })
  t.deepEqual(findVolume(c.store.view(), 'data')!.spec!.annotations!.labels, labels)
  t.deepEqual(c.problems('backup_unconfirmed'), [])
})

test("an older version's schedule goes on, and so does that of a manager that is demoted", async (t) => {
  const c = await ReportingCluster.create(t)
  await c.reportCopies('w1', { name: 'data', labels: EVERY_MINUTE })
  await c.reportCopies('m1', { name: 'own', labels: EVERY_MINUTE })
  await c.store.update((tx) =>
    tx.create('backupJob', BackupJob.create({ id: 'volume/data', schedule: Schedule.create() })),
  )
  await c.wait(1000)
  await c.setRole('m1', NodeRole.WORKER)
  await c.reportCopies('w2', ...['data', 'own'].map((name) => ({ name, labels: EVERY_MINUTE })))
  await c.wait(MINUTE + 2000)
  t.deepEqual([c.backupNodes('data'), c.backupNodes('own')], [['w1'], ['m1']])
})

test('a worker that only reports the name of a volume is not given its restore', async (t) => {
  const c = await ReportingCluster.create(t)
  await c.reportCopies('w2', { name: 'data' })
  const restore = (node: string, madeBy: string) =>
    c.store.update((tx) => {
      const request = StartRestoreRequest.create({ volume: 'data', node, dryRun: true })
      return startRestore(tx, c.context(), request, BackupSnapshot.create({ nodeId: madeBy })).runs[0]!.run!.nodeId
    })
  await t.throwsAsync(restore('', 'w1'), { message: /reported by w2.*shoal volume restore --node NODE data/ })
  t.deepEqual([await restore('w2', 'w1'), await restore('', 'w2')], ['w2', 'w2'])
})
