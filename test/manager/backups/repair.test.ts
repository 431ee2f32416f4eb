import { BackupDamage, BackupResult, StartRepairRequest, StartVerificationRequest } from '#proto'
import { followRepairs } from '../../../src/api/backup-repair.js'
import { damageProblems } from '../../../src/manager/backups/damage.js'
import { lostBackupProblems } from '../../../src/manager/backups/restorable.js'
import { lastBackupMs, mayHaveBackup } from '../../../src/manager/objects/index.js'
import type { StoredBackup } from '../../simulation/cluster/model/backup-node.js'
import { DB, GROUP, Shop } from './group-script.js'
import { type BackupScript, HOURLY, MINUTE, SNAPSHOT, testBackups } from './script.js'

const URL = '/mnt/b/volumes/db'
const READ_ERROR = BackupDamage.create({ cause: 'wrong checksum', needsCheck: true })

const stored = (c: BackupScript): StoredBackup[] => c.sim.repositories.get(URL)!
const states = (c: BackupScript): string =>
  stored(c)
    .map(({ damage }) => damage ?? 'ok')
    .join(' ')
const problems = (c: BackupScript) => damageProblems(c.store.view(), c.now())

/** Makes two backups, which is as many as are kept. */
async function setUp(c: BackupScript, damageOfLast?: StoredBackup['damage']): Promise<void> {
  c.setBackups([])
  await c.addTarget()
  await c.deploy({ 'shoal.backup': '0 3 * * *', 'shoal.backup.keep': 'last=2,manual=2' })
  await c.backUp()
  await c.backUp()
  if (damageOfLast) stored(c).at(-1)!.damage = damageOfLast
}

async function repair(c: BackupScript, removesDamaged = false, backsUp = true): Promise<void> {
  const request = StartRepairRequest.create({
    volumes: ['db'],
    repair: { readsData: true, removesDamaged: false, removedIds: [] },
  })
  const { runs } = await c.backups.startRepair(request)
  const follower = { backups: c.backups, clock: c.sim.clock, onProgress() {}, signal: new AbortController().signal }
  await followRepairs(follower, runs, { removesDamaged, backsUp })
}

const FINDERS: Record<string, (c: BackupScript) => Promise<unknown>> = {
  'a restore': (c) => c.restore(),
  'a verification': (c) => c.backups.startVerification(StartVerificationRequest.create({ volumes: ['db'] })),
  'a copy': (c) => c.backups.reportFinding({ url: URL, damage: READ_ERROR, hasReadData: false }),
}

for (const [finder, find] of Object.entries(FINDERS))
  testBackups(`damage that ${finder} finds lasts through elections and backups, until a repair`, async (t, c) => {
    await setUp(c, 'corrupted')
    await find(c)
    await c.settle()
    await c.elect()
    t.like(problems(c), [{ kind: 'backup_damaged', isCritical: true }])
    await c.backUp()
    t.is(states(c), 'ok missing ok')
    t.like(problems(c), [{ isCritical: false }])
    await t.throwsAsync(repair(c), { message: /repair --remove-damaged --target main db, which discards/ })
    await repair(c, true)
    t.deepEqual([...problems(c), ...c.problems()], [])
    await c.backUp()
    t.is(states(c), 'ok ok')
  })

testBackups('a backup that restores does not expire in favour of one that reuses corrupted data', async (t, c) => {
  await setUp(c, 'corrupted')
  await c.backUp()
  t.is(states(c), 'ok missing missing ok')
  t.is(c.runs().at(-1)!.snapshot!.id, stored(c).at(-1)!.snapshot.id)
})

testBackups('a backup that has read no data does not end damage that was found while it ran', async (t, c) => {
  await setUp(c)
  c.answers.backupVolume = null
  await c.backUp()
  await FINDERS['a copy']!(c)
  delete c.answers.backupVolume
  await c.wait(MINUTE)
  t.is(problems(c).length, 1)
  await c.backUp()
  t.deepEqual(problems(c), [])
})

testBackups('a repair removes nothing if the backup that could restore the missing data fails', async (t, c) => {
  await setUp(c, 'missing')
  c.answers.backupVolume = { failure: { kind: 'unavailable', code: 'targetFull', message: 'full' } }
  await t.throwsAsync(repair(c, true), { message: /--no-backup$/ })
  t.is(states(c), 'ok missing')
})

testBackups('findings about a repository that the node was not given are ignored', async (t, c) => {
  await setUp(c)
  const findings = [{ url: '/mnt/b/volumes/other', damage: READ_ERROR, hasReadData: false }]
  c.answers.backupVolume = { result: BackupResult.create({ snapshots: [SNAPSHOT] }), findings }
  await c.backUp()
  t.deepEqual(problems(c), [])
})

testBackups('removing the volume ends a failed restore, and its repository can still be repaired', async (t, c) => {
  await setUp(c, 'missing')
  await c.restore()
  t.regex(c.problems().join(), /^restore_failed/)
  await c.removeService()
  await c.removeVolume('w1', 'db')
  t.deepEqual(c.problems(), [])
  t.is(problems(c).length, 1)
  await repair(c, true)
  t.deepEqual(problems(c), [])
})

testBackups('removing the target ends its damage and its failed restores', async (t, c) => {
  await setUp(c, 'missing')
  await c.restore({ newName: 'copy' })
  t.regex(c.problems().join(), /restore_failed/)
  await c.backups.removeTarget({ name: 'main' })
  t.notRegex(c.problems().join(), /restore_failed/)
  t.deepEqual(problems(c), [])
})

testBackups('a repair that finds all backups deleted says so, and its own backup lets none expire', async (t, c) => {
  await setUp(c)
  const earlier = stored(c).splice(0)
  await c.backups.startRepair(
    StartRepairRequest.create({ volumes: ['db'], repair: { readsData: true, removesDamaged: false, removedIds: [] } }),
  )
  await c.settle()
  t.deepEqual(c.runs().at(-1)!.dataWarnings, [`all backups at ${URL} have disappeared`])
  stored(c).push(...earlier)
  await c.backUp()
  t.is(states(c), 'ok ok ok')
  await c.backUp()
  t.is(states(c), 'ok ok')
})

testBackups('a repair fails if all backups are lost, and makes a new one', async (t, c) => {
  await setUp(c)
  stored(c).length = 0
  await t.throwsAsync(repair(c), { message: 'db: earlier backups on main are lost' })
  t.is(states(c), 'ok')
})

const restorableMs = (c: BackupScript, volume = 'db') => lastBackupMs(c.store.view(), volume)
const lost = (c: BackupScript): string[] => lostBackupProblems(c.store.view(), c.now()).map((p) => p.subject.name)

const LISTERS: Record<string, (c: BackupScript) => Promise<unknown>> = {
  'a repair': (c) => repair(c, false, false),
  'a listing': (c) => c.backups.list({ volume: 'db', target: '' }),
  'a restore': (c) => c.restore({ dryRun: true }),
  'a verification': FINDERS['a verification']!,
}

testBackups('every command that lists a repository updates the newest backup that restores', async (t, c) => {
  await setUp(c)
  const all = [...stored(c)]
  for (const [lister, list] of Object.entries(LISTERS))
    for (const count of [1, 0, 2]) {
      c.sim.repositories.set(URL, all.slice(0, count))
      await list(c).catch(() => {})
      await c.settle()
      t.is(restorableMs(c), all[count - 1]?.snapshot.timeMs ?? null, `${lister} with ${count} backups`)
      t.is(mayHaveBackup(c.store.view(), 'db'), count > 0)
      t.deepEqual(lost(c), count === 0 ? ['db'] : [])
    }
})

testBackups('a job of an older version has its last backup, until that is found to be damaged', async (t, c) => {
  await setUp(c, 'corrupted')
  const [first, second] = stored(c).map(({ snapshot }) => snapshot.timeMs)
  await c.store.update((tx) => tx.update('backupJob', { ...tx.get('backupJob', 'volume/db')!, restorable: [] }))
  t.is(restorableMs(c), second!)
  await c.restore()
  t.is(restorableMs(c), null)
  await t.throwsAsync(repair(c))
  t.is(restorableMs(c), first!)
})

testBackups("the loss of a group's backups is that of its members, until the next backup", async (t, c) => {
  const shop = await Shop.create(c)
  await shop.backUp(GROUP)
  c.setBackups([], GROUP)
  await shop.list(DB)
  t.deepEqual([restorableMs(c, DB), restorableMs(c, GROUP), lost(c)], [null, null, [GROUP]])
  await shop.backUp(GROUP)
  t.truthy(restorableMs(c, DB))
  t.deepEqual(lost(c), [])
})

testBackups("a repair's backup is restored only by its ID, and does not end a failed restore", async (t, c) => {
  await setUp(c, 'missing')
  await c.restore()
  await repair(c, true)
  t.regex(c.problems().join(), /^restore_failed/)
  const [good, saved] = stored(c).map(({ snapshot }) => snapshot.id)
  const chosen = async (request = {}) => (await c.restore({ ...request, dryRun: true })).runs[0]!.run!.snapshot!.id
  t.deepEqual([await chosen(), await chosen({ atMs: c.now() }), await chosen({ snapshot: saved })], [good, good, saved])
  stored(c).shift()
  await t.throwsAsync(chosen(), { message: /made by a repair.*--snapshot/ })
  await c.backups.cancelRun({ name: 'db' })
  t.deepEqual(c.problems(), [])
})

testBackups('scheduled backups neither replace nor expire the backup of a failed restore', async (t, c) => {
  c.setBackups([])
  await c.addTarget()
  await c.deploy({ ...HOURLY, 'shoal.backup.keep': 'last=1' })
  await c.wait(40 * MINUTE)
  const { id } = stored(c)[0]!.snapshot
  c.answers.stageVolume = { failure: { kind: 'unavailable', code: 'diskFull', message: 'full' } }
  await c.restore()
  delete c.answers.stageVolume
  await c.wait(60 * MINUTE)
  t.regex(c.problems().join(), /^restore_failed/)
  await t.throwsAsync(c.restore(), { code: 'backupAmbiguous' })
  await c.restore({ snapshot: id })
  await c.wait(MINUTE)
  t.deepEqual(c.problems(), [])
})
