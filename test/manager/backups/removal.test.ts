// `shoal backup rm` on the leader.
import { StartRemovalRequest } from '#proto'
import { backupId } from '../../../src/manager/backups/jobs.js'
import { lostBackupProblems } from '../../../src/manager/backups/restorable.js'
import { lastBackupMs } from '../../../src/manager/objects/index.js'
import { removeService, updateService } from '../../simulation/cluster/commands.js'
import { DB, FILES, GROUP, Shop } from './group-script.js'
import { type BackupScript, testBackups } from './script.js'

async function remove(shop: Shop, request: Partial<StartRemovalRequest>): Promise<string> {
  const { runs } = await shop.c.backups.startRemoval(StartRemovalRequest.create({ volume: GROUP, ...request }))
  await shop.idle()
  return shop.c.runs(runs[0]!.jobId).at(-1)!.error
}
const idsOf = async (shop: Shop): Promise<string[]> => (await shop.list(GROUP)).map(backupId)
async function withBackups(c: BackupScript, count: number): Promise<Shop> {
  const shop = await Shop.create(c)
  for (let i = 0; i < count; i++) await shop.backUp()
  return shop
}

testBackups('a backup is removed by its ID, but a pinned one and the last good one only by force', async (t, c) => {
  const shop = await withBackups(c, 3)
  const [first, second, third] = (await idsOf(shop)) as [string, string, string]
  const [firstMs] = (await shop.list(GROUP)).map(({ timeMs }) => timeMs)
  const refusal = (request: Partial<StartRemovalRequest>, code: string) =>
    t.throwsAsync(remove(shop, request), { code })

  await remove(shop, { snapshots: [third], dryRun: true })
  await refusal({ snapshots: [first, second, third] }, 'lastBackup')
  await refusal({ isAll: true }, 'lastBackup')
  await refusal({ isAll: true, volume: DB, force: true }, 'volumeInGroup')
  await refusal({ isAll: true, snapshots: [first] }, 'noBackupChosen')
  await refusal({ snapshots: [first, 'ffffffff'] }, 'noBackup')
  await refusal({ snapshots: ['latest'] }, 'badBackupId')
  await c.backups.pin({ volume: GROUP, target: '', snapshot: second, isPinned: true })
  await refusal({ snapshots: [second] }, 'backupPinned')
  t.deepEqual(await idsOf(shop), [first, second, third])

  t.is(await remove(shop, { volume: '', snapshots: [third.slice(0, 8)] }), '')
  t.is(await remove(shop, { volume: FILES, snapshots: [second], force: true }), '')
  t.is(lastBackupMs(c.sim.view(), DB), firstMs!, 'the cluster knows which backup is the last now')
  await refusal({ snapshots: [first] }, 'lastBackup')
  t.is(await remove(shop, { snapshots: [first], force: true }), '')
  t.deepEqual(
    lostBackupProblems(c.store.view(), c.now()).map(({ subject }) => subject.name),
    [GROUP],
  )
})

testBackups('the backup with the last good dump is removed only by force', async (t, c) => {
  const shop = await Shop.create(c)
  for (const command of ['dump 100', 'dump 100', 'false']) {
    await updateService(c.sim, DB, (spec) => ({
      ...spec,
      annotations: { ...spec.annotations!, labels: { 'shoal.dump': command } },
    }))
    await c.settle()
    await shop.backUp()
  }
  const [first, second] = (await idsOf(shop)) as [string, string]
  await t.throwsAsync(remove(shop, { snapshots: [first, second] }), { code: 'lastDump' })
  t.is(await remove(shop, { snapshots: [second] }), '')
  await t.throwsAsync(remove(shop, { snapshots: [first] }), { code: 'lastDump' })
  t.is(await remove(shop, { snapshots: [first], force: true }), '')
})

testBackups('a damaged backup does not count as a good one, and a damaged repository is left alone', async (t, c) => {
  const shop = await withBackups(c, 2)
  const [first, second] = (await idsOf(shop)) as [string, string]
  c.sim.repositories.get(`/mnt/b/volumes/${GROUP}`)!.at(-1)!.damage = 'missing'
  t.regex(await remove(shop, { snapshots: [first] }), /^no backup was removed: the repository is damaged/)
  await t.throwsAsync(remove(shop, { snapshots: [first] }), { code: 'lastBackup' })
  t.deepEqual(await idsOf(shop), [first, second])
})

testBackups('all backups of a removed group go without force, and leave no problem', async (t, c) => {
  const shop = await withBackups(c, 2)
  for (const name of [DB, FILES]) await removeService(c.sim, name)
  await shop.idle()
  await t.throwsAsync(remove(shop, { isAll: true }), { code: 'lastBackup' })
  const home = c.sim.host(c.sim.view().byName('volume', GROUP)!.home)!
  for (const name of [DB, FILES])
    await c.sim.laptop('ann').start(['volume', 'rm', name], { cwd: c.sim.directory, host: home.name }).ended
  await shop.idle()
  t.is(await remove(shop, { isAll: true }), '')
  t.deepEqual([await idsOf(shop), c.problems()], [[], []])
})

testBackups('a removal waits for no backup', async (t, c) => {
  const shop = await withBackups(c, 2)
  const snapshots = (await idsOf(shop)).slice(0, 1)
  c.answers.backupVolume = null
  await c.backUp({ volumes: [DB] })
  await t.throwsAsync(remove(shop, { snapshots }), { code: 'runInProgress' })
})
