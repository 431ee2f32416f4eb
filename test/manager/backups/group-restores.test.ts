// Restores of groups of volumes, and of their members.

import test from 'ava'
import { BackupResult, BackupSnapshot, BackupTarget, MovePhase, StartRestoreRequest, VolumeRequest } from '#proto'
import { newObjectId } from '../../../src/common/index.js'
import { withoutStaleRun } from '../../../src/manager/backups/jobs.js'
import { backupProblems } from '../../../src/manager/backups/problems.js'
import { planRebuild } from '../../../src/manager/backups/rebuild.js'
import { listVolumes } from '../../../src/manager/volume-model/listing.js'
import { findVolume } from '../../../src/manager/volume-model/lookup.js'
import { dataOf } from '../../simulation/cluster/model/disk.js'
import { writesIn } from '../../simulation/cluster/model/writes.js'
import { DB, FILES, GROUP, GROUPED, PLAIN, QUEUE, Shop } from './group-script.js'
import { type BackupScript, MINUTE, testBackups, withBackups } from './script.js'

const groupOn = (c: BackupScript) => findVolume(c.sim.view(), GROUP)!
const retired = (c: BackupScript, host = 'w1') =>
  [...c.host(host).disk.inactive.values()].filter(({ state, record }) => state === 'retired' && record.name === GROUP)

testBackups('a group is restored in one switch, and its former copy is retired', async (t, c) => {
  const shop = await Shop.create(c)
  await shop.backUp()
  shop.write({ [DB]: 3, [FILES]: 4 })
  const { generation } = groupOn(c)
  t.deepEqual(await shop.restore({ volume: GROUP }), [])
  t.deepEqual(shop.read(), [[1], [2]])
  t.is(groupOn(c).generation, generation + 1)
  for (const name of [DB, FILES]) t.is(c.running(name)[0]!.volumes[0]!.copyId, groupOn(c).copyId)
  t.deepEqual(writesIn(dataOf(retired(c)[0]!.record, DB)), [1, 3])
})

testBackups('a member is restored alone, also on another node, and the others keep their last writes', async (t, c) => {
  const shop = await Shop.create(c)
  await c.sim.join('w2')
  await shop.backUp()
  shop.write({ [DB]: 3 })
  const { warnings } = await c.backups.startRestore(StartRestoreRequest.create({ volume: DB }))
  t.regex(warnings.join(), /only shop_db .* data of shop_files is kept.* shoal volume restore shop_data\.group$/)
  await c.sim.until('the others are copied', () => groupOn(c).move?.phase === MovePhase.MOVE_COPYING, MINUTE)
  shop.write({ [FILES]: 4 })
  await c.elect()
  await shop.idle()
  t.deepEqual(shop.read(), [[1], [2, 4]])
  t.is(retired(c).length, 1)

  shop.write({ [DB]: 5 })
  await shop.restore({ volume: FILES, node: 'w2' })
  t.deepEqual(shop.read(), [[1, 5], [2]])
  t.deepEqual([c.hostsOf(DB), c.hostsOf(FILES), shop.groupOf(DB)], [['w2'], ['w2'], GROUP])

  await shop.restore({ volume: FILES, newName: 'shop_copy' })
  t.deepEqual([shop.read('shop_copy'), shop.groupOf('shop_copy')], [[[2]], ''])
  await shop.restore({ volume: FILES, newName: DB, mayReplace: true })
  t.deepEqual(shop.read(), [[2], [2]])
  await t.throwsAsync(c.restore({ volume: GROUP, newName: DB, mayReplace: true }), { message: /name a member/ })

  const staging = GROUP.replace('shop', 'staging')
  const readStaging = () => [DB, FILES].flatMap((name) => shop.read(name.replace('shop', 'staging')))
  const into = { volume: GROUP, newName: staging, mayReplace: true }
  await t.throwsAsync(c.restore(into), { message: /create it with --create$/ })
  await t.throwsAsync(c.restore({ ...into, newName: 'other', mayCreateGroup: true }), { message: /use --as$/ })
  const plain = await c.restore({ volume: GROUP, newName: staging, dryRun: true })
  t.deepEqual(plain.runs[0]!.run!.restore!.members, [], '--as makes one plain volume, whatever its name')
  await shop.restore({ ...into, mayCreateGroup: true })
  t.deepEqual(readStaging(), [[1], [2]])
  await shop.backUp()
  await shop.restore({ volume: GROUP, newName: staging, mayReplace: true })
  t.deepEqual(readStaging(), [[2], [2]])
})

testBackups("a member's restore that is cancelled or interrupted changes nothing", async (t, c) => {
  const shop = await Shop.create(c)
  await shop.backUp()
  shop.write({ [DB]: 3, [FILES]: 4 })
  const interruptions = [
    () => c.backups.cancelRun({ name: DB }),
    () => c.features.volumes.cancelMove(VolumeRequest.create({ name: FILES })),
    () => c.createService(QUEUE, { volumes: [QUEUE], volumeLabels: GROUPED }),
  ]
  for (const interrupt of interruptions) {
    await c.backups.startRestore(StartRestoreRequest.create({ volume: DB }))
    await c.sim.until('the others are copied', () => groupOn(c).move?.sourcePort === 0, MINUTE)
    await interrupt()
    await shop.idle()
    t.regex(c.runs(`volume/${GROUP}`).at(-1)!.error, /cancelled|shop_queue has joined the group meanwhile/)
    t.deepEqual(
      [shop.read(), c.hostsOf(DB), c.hostsOf(FILES)],
      [
        [
          [1, 3],
          [2, 4],
        ],
        ['w1'],
        ['w1'],
      ],
    )
  }
  t.regex(backupProblems(c.sim.view(), c.now())[0]!.remedy, /restore --snapshot \w+ shop_db, which discards/)
})

testBackups('a member that the backup lacks keeps its data, or is reported as missing', async (t, c) => {
  const shop = await Shop.create(c)
  await shop.backUp()
  await shop.deploy([QUEUE], GROUPED)
  shop.write({ [DB]: 3, [QUEUE]: 4 })
  t.regex((await shop.restore({ volume: GROUP })).join(), /lacks volume shop_queue, which keeps its present data/)
  t.deepEqual(shop.read(DB, FILES, QUEUE), [[1], [2], [4]])

  await c.sim.join('w2')
  await c.disconnect('w1')
  await t.throwsAsync(c.restore({ volume: DB, force: true }), { message: /"shoal volume restore shop_data\.group"/ })
  t.regex((await shop.restore({ volume: GROUP, force: true })).join(), /shop_queue, whose data is lost/)
  t.deepEqual([shop.read(), c.running(DB)[0]!.nodeId], [[[1], [2]], c.host('w2').nodeId])
  t.deepEqual(c.running(QUEUE), [])
  t.regex(listVolumes(c.sim.view()).find(({ name }) => name === QUEUE)!.status, /missing/)
})

testBackups('a member gets its backups from before it joined, and a former member those of the group', async (t, c) => {
  const shop = await Shop.create(c, PLAIN)
  await shop.backUp()
  await shop.convert([DB, FILES])
  shop.write({ [DB]: 3, [FILES]: 4 })
  await shop.restore({ volume: DB })
  t.deepEqual(shop.read(), [[1], [2, 4]])

  await shop.backUp()
  await shop.restore({ volume: FILES })
  t.deepEqual(shop.read(FILES), [[2, 4]])
  await shop.restore({ volume: FILES, newName: 'shop_old', snapshot: (await shop.list(FILES))[0]!.id })
  t.deepEqual(shop.read('shop_old'), [[2]])

  await shop.convert([FILES], { 'shoal.group': 'none' })
  shop.write({ [FILES]: 5 })
  t.regex((await shop.restore({ volume: GROUP })).join(), /shop_files is not in the group now/)
  t.deepEqual(shop.read(), [[1], [2, 4, 5]])
  await shop.backUp(GROUP)
  await shop.restore({ volume: FILES })
  t.deepEqual([shop.read(FILES), shop.groupOf(FILES)], [[[2, 4]], ''])
})

testBackups("a member's restore command loads its dump from before it joined", async (t, c) => {
  const shop = await Shop.create(c)
  await shop.backUp()
  c.setBackups([BackupSnapshot.create({ id: 'dddd', mode: 'command', hasHome: true })], DB)
  const request = { volume: DB, snapshot: 'dddd' }
  await t.throwsAsync(c.restore(request), { code: 'noRestoreCommand' })
  await shop.deploy([DB], { ...GROUPED, 'shoal.backup.restore-command': 'load' })
  await t.throwsAsync(shop.restore(request), { message: /not simulated/ })
  await t.throwsAsync(c.restore({ volume: FILES }), { code: 'groupDataLost' })
  c.answers.loadDump = { result: BackupResult.create() }
  await shop.restore(request)
  t.deepEqual(shop.read(), [[], [2]])
  t.like(c.last('loadDump').operation, {
    repository: { url: `/mnt/b/volumes/${DB}` },
    loadDump: { snapshotId: 'dddd', taskIds: [c.running(DB)[0]!.id] },
  })
  t.deepEqual(c.problems(), [])
})

/** Runs `script` on a new cluster that has the repositories of the old one. */
async function afterLoss(
  prepare: (c: BackupScript) => Promise<Shop & { key: string }>,
  script: (shop: Shop, old: { key: string; saved: ReturnType<BackupScript['savedState']> }) => Promise<void>,
): Promise<void> {
  const old = await withBackups(async (c) => {
    const { key } = await prepare(c)
    return { key, saved: c.savedState(), repositories: [...c.sim.repositories] }
  })
  await withBackups(async (c) => {
    for (const [url, backups] of old.repositories) c.sim.repositories.set(url, backups)
    await script(new Shop(c), old)
  })
}

async function backedUp(c: BackupScript, labels: Record<string, string> = GROUPED): Promise<Shop & { key: string }> {
  const shop = await Shop.create(c, labels)
  await shop.backUp()
  return shop
}

test.serial('a new cluster restores a member or the group before the stack is deployed', (t) =>
  afterLoss(backedUp, async (shop, { key }) => {
    await shop.c.backups.addTarget(BackupTarget.create({ id: 'main', url: '/mnt/b', key }))
    await shop.restore({ volume: FILES, newName: 'copy' })
    t.deepEqual(shop.read('copy'), [[2]])
    await shop.restore({ volume: GROUP, node: 'w1' })
    await shop.deploy([DB, FILES], GROUPED)
    t.deepEqual([shop.read(), shop.c.hostsOf(DB), shop.groupOf(FILES)], [[[1], [2]], ['w1'], GROUP])
  }),
)

testBackups('a group comes back after its members were removed', async (t, c) => {
  const shop = await backedUp(c)
  for (const name of [DB, FILES]) await c.removeService(name)
  await shop.idle()
  for (const name of [DB, FILES]) await c.features.volumes.remove(VolumeRequest.create({ name }))
  await c.removeVolume('w1', GROUP)
  t.deepEqual(c.problems(), [])
  await shop.restore({ volume: GROUP })
  t.deepEqual([shop.read(), shop.groupOf(DB)], [[[1], [2]], GROUP])
})

const REBUILDS: Record<string, (c: BackupScript) => Promise<Shop & { key: string }>> = {
  'from its backup': backedUp,
  'that was formed after the last backup': async (c) => {
    const shop = await backedUp(c, PLAIN)
    await shop.convert([DB, FILES], { 'shoal.group': 'data' })
    return shop
  },
  'that a volume has joined since its backup': async (c) => {
    const shop = await Shop.create(c, PLAIN)
    await shop.convert([DB])
    await shop.backUp()
    await shop.convert([FILES])
    return shop
  },
}

for (const [title, prepare] of Object.entries(REBUILDS))
  test.serial(`a rebuild restores a group ${title}`, (t) =>
    afterLoss(prepare, async (shop, { key, saved }) => {
      const access = { url: '/mnt/b', key, credentials: {} }
      const options = { access, atMs: 0, isReadOnly: false, restoresVolumes: true, nowMs: 0, newId: newObjectId }
      const { state, plan } = planRebuild(saved, options)
      t.deepEqual([plan.restores.map(({ jobId }) => jobId), plan.withoutBackup], [[`volume/${GROUP}`], []])
      await shop.c.store.update((tx) => {
        for (const service of state.services) tx.create('service', service)
        // The simulation's nodes have the same ids in every cluster.
        for (const volume of state.volumes) tx.create('volume', { ...volume, home: volume.home && 'lost' })
        tx.create('backupTarget', state.backupTargets[0]!)
        for (const job of state.backupJobs) tx.create('backupJob', withoutStaleRun(job))
      })
      await shop.idle()
      t.is(shop.c.runs(`volume/${GROUP}`).at(-1)!.error, '')
      t.deepEqual([shop.read(), shop.c.hostsOf(DB), shop.c.hostsOf(FILES)], [[[1], [2]], ['w1'], ['w1']])
      t.deepEqual([DB, FILES].map(shop.groupOf), [GROUP, GROUP])
    }),
  )
