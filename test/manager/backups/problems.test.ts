import { BackupResult, TaskReadiness } from '#proto'
import { downtimeProblems } from '../../../src/manager/backups/downtime-problems.js'
import { clusterMs } from '../../../src/manager/objects/index.js'
import { nodeUnavailability } from '../../../src/manager/volume-model/availability.js'
import { VolumeIndex } from '../../../src/manager/volume-model/volume-index.js'
import { type BackupScript, HOURLY, MINUTE, SNAPSHOT, testBackups } from './script.js'

async function setUp(c: BackupScript): Promise<void> {
  await c.addTarget()
  await c.deploy({ ...HOURLY, 'shoal.backup.max-pause': '10m' })
}

for (const [suspendedMs, limitMs] of [
  [20_000, 2 * MINUTE],
  [0, 11 * MINUTE],
] as const)
  testBackups(`after a pause of ${suspendedMs} ms, a backup's pause is a problem after ${limitMs} ms`, async (t, c) => {
    await setUp(c)
    c.answers.backupVolume = { result: BackupResult.create({ snapshots: [SNAPSHOT], suspendedMs }) }
    await c.backUp()
    c.answers.backupVolume = null
    await c.backUp()
    await c.store.update((tx) => {
      const task = c.running('db')[0]!
      tx.update('task', {
        ...task,
        status: { ...task.status!, appliedAt: tx.now, readiness: TaskReadiness.READINESS_SUSPENDED },
      })
    })
    const after = (ms: number) => downtimeProblems(c.store.view(), c.now() + ms, clusterMs(c.store.now()) + ms)
    t.deepEqual(after(limitMs - 1000), [])
    t.like(after(limitMs + 1000), [
      { kind: 'backup_downtime', isCritical: true, remedy: 'to resume it now: shoal backup cancel db' },
    ])
  })

for (const hasBackup of [false, true])
  testBackups(
    `a restore is ${hasBackup ? 'a remedy for a volume with' : 'no remedy for a volume without'} a backup`,
    async (t, c) => {
      await setUp(c)
      if (hasBackup) await c.backUp()
      await c.disconnect('w1')
      const view = c.store.view()
      const { remedy } = nodeUnavailability(new VolumeIndex(view), 'db', view.get('node', 'w1')!)!
      t.deepEqual(remedy.match(/(?<=shoal volume )[^`]+/g), [
        ...(hasBackup ? ['restore --force db'] : []),
        'abandon db',
      ])
    },
  )

testBackups('a failed backup stays a problem during a restore', async (t, c) => {
  await setUp(c)
  c.answers.backupVolume = { failure: { kind: 'unavailable', code: 'diskFull', message: 'no space left' } }
  await c.backUp()
  c.answers.stageVolume = null
  await c.restore()
  t.regex(c.problems().join(), /^backup_failed/)
})
