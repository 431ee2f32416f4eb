// What the managers do so that a bad backup displaces no good one.
import { BackupJob, BackupResult, BackupSnapshot, PinBackupRequest } from '#proto'
import { followRuns, requireNoFailure } from '../../../src/api/backup-progress.js'
import { volumeJobId } from '../../../src/manager/index.js'
import { type BackupScript, HOURLY, MINUTE, SNAPSHOT, testBackups } from './script.js'

const saved = (snapshot: Partial<BackupSnapshot>, more: Partial<BackupResult> = {}) => ({
  result: BackupResult.create({ snapshots: [{ ...SNAPSHOT, ...snapshot }], ...more }),
})
const pin = (c: BackupScript, request: Partial<PinBackupRequest>) =>
  c.backups.pin(PinBackupRequest.create({ volume: 'db', snapshot: 'abcd', isPinned: true, ...request }))

testBackups('a manual backup is sent as one, and so is that of the state after it', async (t, c) => {
  await c.addTarget()
  await c.deploy({})
  await c.backUp()
  const [volume, state] = [c.last('backupVolume'), c.last('backupState')].map(({ operation }) => operation)
  t.like(volume?.backupVolume?.retention, { isManual: true, nodeId: 'w1', hasHome: false, maxShrinkPercent: 50 })
  t.true(state?.backupState?.retention?.isManual)
})

testBackups("a deployer's backup waits silently for the state, unless that waits for another volume", async (t, c) => {
  await c.addTarget()
  await c.deploy(HOURLY)
  c.answers.backupState = null
  const { runs } = await c.backUp()
  const follow = (status: BackupScript['backups']['status']) => {
    const [abort, outcome] = [new AbortController(), { isDone: false, names: new Set<string | undefined>() }]
    const onProgress = ({ id }: { id?: string | undefined }) => void outcome.names.add(id)
    t.teardown(() => abort.abort())
    followRuns(
      { backups: { status }, clock: c.sim.clock, signal: abort.signal, onProgress, hidesState: true },
      runs,
    ).then(
      () => Object.assign(outcome, { isDone: true }),
      () => {},
    )
    return outcome
  }
  const withOtherBackup = async () => {
    const status = await c.backups.status()
    const other = BackupJob.create({ id: volumeJobId('other'), runs: [{ ...runs[0]!.run!, id: 'other' }] })
    return {
      ...status,
      jobs: [other, ...status.jobs.map((job) => (job.id === runs[0]!.jobId ? job : { ...job, runs: [] }))],
    }
  }
  const [alone, besideOther] = [follow(() => c.backups.status()), follow(withOtherBackup)]
  await c.wait(5000)
  t.deepEqual(alone, { isDone: false, names: new Set(['db']) })
  t.deepEqual(besideOther, { isDone: true, names: new Set(['db']) })
  c.answers.backupState = saved({})
  await c.wait(5 * MINUTE)
  t.deepEqual(alone, { isDone: true, names: new Set(['db']) })
})

testBackups('a volume with the label shoal.backup.prune of 0.7.0 is backed up', async (t, c) => {
  await c.addTarget()
  await c.deploy({ ...HOURLY, 'shoal.backup.prune': 'always' })
  await c.backUp()
  t.truthy(c.last('backupVolume').operation.backupVolume)
})

testBackups(
  'a backup that has shrunk is in the output, and a problem until the operator decides or the size returns',
  async (t, c) => {
    await c.addTarget()
    await c.deploy(HOURLY)
    const previous = { ...SNAPSHOT, id: 'ffff', firstId: 'abcd', sizeBytes: 589_000, isPinned: true }
    c.setBackups([previous])
    const shrink = () => {
      c.answers.backupVolume = saved({ sizeBytes: 7 }, { shrinkage: { previous, sizeBytes: 7, timeMs: c.now() } })
      return c.backUp()
    }
    const lines: string[] = []
    const { signal } = new AbortController()
    const { runs } = await shrink()
    await followRuns({ backups: c.backups, clock: c.sim.clock, signal, onProgress: (m) => lines.push(m.status!) }, runs)
    t.regex(lines.at(-1)!, /^WARNING: db: the backup has shrunk from 589kB to 7B, so backup abcd .*unpin db abcd$/)

    c.answers.backupVolume = saved({ sizeBytes: 8 })
    await c.wait(31 * MINUTE)
    t.regex(c.problems().join(), /^backup_shrunk: has a backup that has shrunk from 589kB to 7B/)
    c.setBackups([previous, { ...SNAPSHOT, id: 'eeee', timeMs: c.now() }])
    await t.throwsAsync(c.restore({ force: true }), {
      message: /has shrunk .* --snapshot abcd, or the latest with --snapshot eeee$/,
    })
    t.regex(
      (await c.restore({ dryRun: true, snapshot: 'eeee' })).warnings.join(),
      /has shrunk .* --snapshot restores that one/,
    )
    t.deepEqual((await c.restore({ dryRun: true, snapshot: 'abcd' })).warnings, [])
    c.answers.pin = { result: BackupResult.create() }
    await pin(c, { isPinned: false })
    t.deepEqual(c.received.at(-1)!.operation.pin, { snapshotId: 'abcd', isPinned: false })
    t.deepEqual(c.problems(), [])

    await shrink()
    t.is(c.problems().length, 1)
    c.answers.backupVolume = saved({ sizeBytes: 500_000 })
    await c.backUp()
    t.deepEqual(c.problems(), [])
  },
)

testBackups('a pin is refused for a wrong ID, and during a run', async (t, c) => {
  await c.addTarget()
  c.setBackups([SNAPSHOT, { ...SNAPSHOT, id: 'ab00' }])
  await t.throwsAsync(pin(c, { snapshot: 'shop_db' }), { code: 'badBackupId' })
  await t.throwsAsync(pin(c, { snapshot: '' }), { code: 'badBackupId' })
  await t.throwsAsync(pin(c, { snapshot: 'ab' }), { code: 'ambiguousBackup' })
  await t.throwsAsync(pin(c, { snapshot: 'ff' }), { code: 'noBackup' })
  c.answers.backupVolume = null
  await c.backUp()
  await t.throwsAsync(pin(c, {}), { code: 'runInProgress' })
  t.false(c.received.some(({ operation }) => operation.pin))
})

testBackups("a restore takes the node's own backup, not a later one of another node's volume", async (t, c) => {
  await c.addTarget()
  await c.addVolume('w2', 'db')
  c.setBackups([
    BackupSnapshot.create({ id: 'a1', timeMs: 1000, hostname: 'w1' }),
    BackupSnapshot.create({ id: 'a2', timeMs: 2000, hostname: 'w2', nodeId: 'w2' }),
  ])
  const chosen = async (node: string, snapshot = '') =>
    (await c.restore({ node, snapshot, dryRun: true })).runs[0]!.run!.snapshot!.id
  t.deepEqual([await chosen('w1'), await chosen('w2'), await chosen('w1', 'a2')], ['a1', 'a2', 'a2'])
})

testBackups(
  'a backup says that it waits for its node, and one that cannot begin has failed when the request returns',
  async (t, c) => {
    await c.addTarget()
    c.operations.unreachable = 'w1'
    await c.backUp()
    await c.sim.clock.sleep(30_000)
    const { jobs } = await c.backups.status()
    t.is(jobs.find((job) => job.id === 'volume/db')!.runs[0]!.progress?.step, 'Waiting for the node to answer')
    await c.wait(2 * MINUTE)
    await c.disconnect('w1')
    const { runs } = await c.backUp()
    t.throws(() => requireNoFailure(runs), { message: 'db: node w1 is down' })
  },
)
