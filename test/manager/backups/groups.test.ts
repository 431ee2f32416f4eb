// Backups of groups of volumes.
import test from 'ava'
import {
  BackupResult,
  BackupRetention,
  BackupSnapshot,
  MoveVolumeRequest,
  StackAllowlist,
  StartVerificationRequest,
} from '#proto'
import { lastBackupOf } from '../../../src/manager/objects/index.js'
import { authorizeBackup } from '../../../src/manager/stack-policy/volumes.js'
import { expiredBackups, shrunkFrom } from '../../../src/worker/backups/retention.js'
import { deployer } from '../../simulation/cluster/commands.js'
import { DB, FILES, GROUP, GROUPED, PLAIN, Shop } from './group-script.js'
import { MINUTE, testBackups } from './script.js'

const JOB = `volume/${GROUP}`

testBackups('a group has one schedule and one backup, whichever of its names is used', async (t, c) => {
  const shop = await Shop.create(c, { ...GROUPED, 'shoal.backup': '0 * * * *' })
  await c.wait(35 * MINUTE)
  t.deepEqual(
    c.volumeBackups().map((o) => [o.repository!.url, o.backupVolume!.members, o.backupVolume!.taskIds.length]),
    [[`/mnt/b/volumes/${GROUP}`, [DB, FILES], 2]],
  )
  for (const names of [[], [DB], [DB, FILES, GROUP]]) t.deepEqual(await shop.backUp(...names), [JOB])
  const backups = await shop.list(FILES)
  t.deepEqual(
    backups.map(({ group, members }) => [group, ...members].join()),
    Array(4).fill(`${GROUP},${DB},${FILES}`),
  )
  t.is(lastBackupOf(c.sim.view(), DB)?.id, shop.job(GROUP)!.lastBackup!.id)

  await c.backups.pin({ volume: DB, target: '', snapshot: backups[0]!.id, isPinned: true })
  t.true((await shop.list(GROUP))[0]!.isPinned)
  c.answers.backupVolume = null
  await c.backUp({ volumes: [DB] })
  await c.backups.cancelRun({ name: FILES })
  t.is(c.runs(JOB).at(-1)!.error, 'cancelled')
  t.is(c.problems().length, 1)
})

testBackups("a group's backup is verified with the command of each member", async (t, c) => {
  const shop = await Shop.create(c)
  await shop.deploy([DB], { ...GROUPED, 'shoal.backup.verify-command': 'test -f rows' })
  await shop.backUp()
  const { runs } = await c.backups.startVerification(StartVerificationRequest.create({ volumes: [DB, FILES] }))
  await shop.idle()
  t.deepEqual(
    runs.map(({ jobId }) => jobId),
    [JOB],
  )
  t.like(c.last('verify').operation.verify, {
    command: [],
    memberCommands: [{ member: DB, command: ['/bin/sh', '-c', 'test -f rows'], image: 'app:1' }],
  })
  t.truthy(shop.job(GROUP)!.verification!.lastSuccess)
})

testBackups('a volume keeps its own backups until it is converted, and they stay listed', async (t, c) => {
  const shop = await Shop.create(c, PLAIN)
  await shop.deploy([DB, FILES], { ...GROUPED })
  t.deepEqual(await shop.backUp(), [`volume/${DB}`, `volume/${FILES}`])
  c.answers.backupVolume = null
  await c.backUp({ volumes: [DB] })
  await c.features.volumes.move(MoveVolumeRequest.create({ name: DB, nodeId: 'w1' }))
  await shop.idle()
  delete c.answers.backupVolume
  t.regex(c.runs(`volume/${DB}`).at(-1)!.error, /has joined group shop_data\.group/)
  t.like(shop.job(DB), { schedule: null, next: null })
  t.truthy(shop.job(GROUP)!.next)
  t.is(lastBackupOf(c.sim.view(), GROUP), null)
  t.deepEqual(c.problems(), [])
  await t.throwsAsync(c.restore({ volume: GROUP }), { message: /no backup of group .* only of shop_db and shop_files/ })

  await shop.backUp()
  t.deepEqual(
    (await shop.list(DB)).map(({ group }) => group),
    ['', GROUP],
  )
  t.is((await shop.list(GROUP)).length, 1)
})

testBackups('a volume that a restore has left incomplete does not join a group', async (t, c) => {
  const shop = await Shop.create(c, { ...PLAIN, 'shoal.backup.restore-command': 'load' })
  c.setBackups([BackupSnapshot.create({ id: 'dddd', mode: 'command', hasHome: true })], DB)
  await t.throwsAsync(shop.restore({ volume: DB }), { message: /not simulated/ })
  await shop.deploy([DB, FILES], GROUPED)
  const move = () => c.features.volumes.move(MoveVolumeRequest.create({ name: FILES, nodeId: 'w1' }))
  await t.throwsAsync(move(), { code: 'volumePartlyLoaded' })
  c.answers.loadDump = { result: BackupResult.create() }
  await shop.deploy([DB], { ...GROUPED, 'shoal.backup.restore-command': 'load' })
  await shop.restore({ volume: DB })
  await t.notThrowsAsync(move())
})

testBackups('labels that a group cannot honour are refused', async (t, c) => {
  const shop = new Shop(c)
  await t.throwsAsync(shop.deploy([DB], { ...GROUPED, 'shoal.backup.command': 'pg_dump' }), {
    message: /shop_db: .* remove that label, or set shoal\.group=none/,
  })
  const volumeLabels = { ...GROUPED, 'shoal.group': 'data{{.Task.Slot}}', 'shoal.backup.replicas': 'one' }
  await t.throwsAsync(c.createService(DB, { volumes: ['shop_db{{.Task.Slot}}'], volumeLabels }), {
    message: /remove shoal\.backup\.replicas=one/,
  })
})

testBackups("a deployer needs the right to all that a group's restore replaces or stops", async (t, c) => {
  await Shop.create(c)
  await c.store.update((tx) =>
    tx.create(
      'stackAllowlist',
      StackAllowlist.create({ id: 'shop', grants: [{ kind: 'backup-target', value: 'main' }] }),
    ),
  )
  const check = (stack: string, volume: string, verb: 'restore' | 'back up' = 'restore') =>
    authorizeBackup(c.sim.view(), deployer('dev', stack), { verb, volume, target: 'main', destination: '' })
  for (const name of [DB, GROUP]) {
    t.notThrows(() => check('shop', name))
    t.notThrows(() => check('shop', name, 'back up'))
    t.throws(() => check('blog', name), { code: 'otherStack' })
  }
  await c.createService('blog_web', { volumes: [FILES] })
  t.throws(() => check('shop', DB), { message: /a service of another stack mounts volume shop_data\.group/ })
})

test('the last backup of a former member does not expire, and its absence is no shrinkage', (t) => {
  const backup = (timeMs: number, sizeBytes: number, members: string[]) =>
    BackupSnapshot.create({ id: `${timeMs}`, timeMs, sizeBytes, members, hasHome: true })
  const [a, b, c, d] = [backup(1, 99, [DB, FILES]), backup(2, 99, [DB, FILES]), backup(3, 9, [DB]), backup(4, 1, [DB])]
  t.deepEqual(expiredBackups([a, b, c], d, BackupRetention.create({ keep: { last: 1 } }).keep), [c, a])
  t.is(shrunkFrom([a, b], c, 50), null)
  t.is(shrunkFrom([a, b, c], d, 50), c)
})
