// Dumps in the backups of a group. On simulated nodes, the command `dump N` writes N bytes, and any other fails.
import { BackupFailure } from '#proto'
import { errorOf } from '../../../src/api/convert/backup.js'
import { AUTO_DUMP_SCRIPT } from '../../../src/manager/backups/auto-dump.js'
import { dumpCommands, dumpProblems } from '../../../src/manager/backups/dumps.js'
import { createService, updateService } from '../../simulation/cluster/commands.js'
import { DB, FILES, GROUP, GROUPED, Shop } from './group-script.js'
import { type BackupScript, MINUTE, testBackups } from './script.js'

const JOB = `volume/${GROUP}`
const KEEPS_ONE = { ...GROUPED, 'shoal.backup.keep': 'last=1,manual=1' }

async function setDump(c: BackupScript, name: string, command: string): Promise<void> {
  await updateService(c.sim, name, (spec) => ({
    ...spec,
    annotations: { ...spec.annotations!, labels: { 'shoal.dump': command } },
  }))
  await c.settle()
}

const problems = (c: BackupScript) => dumpProblems(c.sim.view(), c.now())
const listed = async (shop: Shop): Promise<string[]> =>
  (await shop.list(GROUP)).map(
    ({ dumps, isPinned }) =>
      dumps.map((d) => `${d.service}=${d.sizeBytes}${d.hasShrunk ? ' shrunk' : ''}`).join() +
      (isPinned ? ' pinned' : ''),
  )

testBackups('a failed dump stops neither the files nor other dumps, and the last good one stays', async (t, c) => {
  const shop = await Shop.create(c, KEEPS_ONE)
  const [task] = c.running(DB)
  await setDump(c, DB, 'dump 100')
  await setDump(c, FILES, 'dump 7')
  await shop.backUp()
  t.deepEqual(c.received.find(({ operation }) => operation.saveDump)!.operation.saveDump!.taskIds, [task!.id])
  t.deepEqual(problems(c), [])

  await setDump(c, DB, 'false')
  for (const _ of [1, 2, 3]) await shop.backUp()
  t.deepEqual(await listed(shop), ['shop_db=100,shop_files=7', 'shop_files=7', 'shop_files=7'])
  t.is(shop.job(GROUP)!.lastBackup!.id, c.runs(JOB).at(-1)!.id)
  t.regex(errorOf(c.runs(JOB).at(-1)!), /^the files were backed up, but the dump of shop_db has failed: .* status 1$/)
  t.like(problems(c), [{ kind: 'dump_failed', remedy: `fix the cause, then: shoal backup run ${GROUP}` }])
  t.is(c.running(DB)[0]!.id, task!.id)

  for (const name of [DB, FILES]) await setDump(c, name, 'none')
  t.deepEqual(problems(c), [])
  await shop.backUp()
  t.deepEqual(await listed(shop), [''])
})

testBackups('a dump that has shrunk is reported until the larger one is unpinned', async (t, c) => {
  const shop = await Shop.create(c, KEEPS_ONE)
  for (const bytes of [100, 10, 10]) {
    await setDump(c, DB, `dump ${bytes}`)
    await shop.backUp()
  }
  t.deepEqual(await listed(shop), ['shop_db=100 pinned', 'shop_db=10 shrunk', 'shop_db=10 shrunk'])
  const [, , volume, snapshot] = problems(c)[0]!.remedySteps![1]!.command!
  await c.backups.pin({ volume: volume!, snapshot: snapshot!, target: '', isPinned: false })
  await setDump(c, DB, 'dump 11')
  await shop.backUp()
  t.deepEqual(problems(c), [])
  t.is((await listed(shop)).at(-1), 'shop_db=11')
})

testBackups('a dump that is newly compressed has not shrunk, but a later one can', async (t, c) => {
  const shop = await Shop.create(c)
  for (const command of ['dump 100', 'dump -z 10', 'dump -z 1']) {
    await setDump(c, DB, command)
    await shop.backUp()
  }
  t.deepEqual(await listed(shop), ['shop_db=100', 'shop_db=10 pinned', 'shop_db=1 shrunk'])
  await setDump(c, DB, 'Auto')
  t.deepEqual(dumpCommands(c.sim.view(), GROUP).get(DB), ['/bin/sh', '-c', AUTO_DUMP_SCRIPT])
})

testBackups('a new leader goes on with the dumps, and a cancel reaches the command', async (t, c) => {
  const shop = await Shop.create(c)
  await setDump(c, DB, 'dump 100')
  c.answers.saveDump = null
  await c.backUp({ volumes: [GROUP] })
  await c.wait(12 * MINUTE)
  await c.elect()
  delete c.answers.saveDump
  await shop.idle()
  t.is(c.volumeBackups().length, 1)
  t.deepEqual(await listed(shop), ['shop_db=100'])

  c.answers.saveDump = null
  await c.backUp({ volumes: [GROUP] })
  await c.wait(MINUTE)
  await c.backups.cancelRun({ name: GROUP })
  await shop.idle()
  t.is(c.last('cancel').operation.id, c.last('saveDump').operation.id)
})

testBackups('a dump is repeated after the mode stop, and a service without replicas has none', async (t, c) => {
  const shop = await Shop.create(c, { ...GROUPED, 'shoal.backup.mode': 'stop' })
  await setDump(c, DB, 'dump 100')
  c.answers.saveDump = { failure: BackupFailure.create({ kind: 'unavailable', code: 'commandFailed' }) }
  await c.backUp({ volumes: [GROUP] })
  await c.sim.until('the dump has failed once', () => c.last('saveDump') !== undefined)
  await c.sim.clock.sleep(1000)
  delete c.answers.saveDump
  await shop.idle()
  t.deepEqual(await listed(shop), ['shop_db=100'])

  await updateService(c.sim, DB, (spec) => ({ ...spec, mode: { ...spec.mode!, replicated: { replicas: 0 } } }))
  await shop.idle()
  await shop.backUp()
  t.regex(problems(c)[0]!.cause, /the dump of shop_db has failed: it has 0 replicas/)
})

testBackups('the label needs a group and a valid command', async (t, c) => {
  await Shop.create(c, KEEPS_ONE)
  await t.throwsAsync(createService(c.sim, 'web', { labels: { 'shoal.dump': 'dump 1' } }), {
    message: /mounts no volume with shoal.group/,
  })
  await t.throwsAsync(setDump(c, DB, '["dump", 1]'), { message: /JSON array of strings/ })
})
