import test, { type ExecutionContext } from 'ava'
import { BackupResult, TaskReadiness } from '#proto'
import { downtimeProblems } from '../../../src/manager/backups/downtime-problems.js'
import { nodeUnavailability } from '../../../src/manager/volumes/availability.js'
import { VolumeIndex } from '../../../src/manager/volumes/volume-index.js'
import { Cluster, HOURLY, MINUTE, SNAPSHOT } from './cluster.js'

async function setUp(t: ExecutionContext): Promise<Cluster> {
  const c = await Cluster.create(t)
  await c.addTarget()
  await c.deploy({ ...HOURLY, 'shoal.backup.max-pause': '10m' })
  await c.runTask('w1')
  return c
}

test("a backup's pause is a problem once it is far longer than the last one, or than its limit", async (t) => {
  for (const [suspendedMs, limitMs] of [
    [20_000, 2 * MINUTE],
    [0, 11 * MINUTE],
  ] as const) {
    const c = await setUp(t)
    c.answer = { result: BackupResult.create({ snapshots: [SNAPSHOT], suspendedMs }) }
    await c.backUp()
    c.answer = null
    await c.backUp()
    await c.store.update((tx) => {
      const task = tx.get('task', 't')!
      tx.update('task', {
        ...task,
        status: { ...task.status!, appliedAt: tx.now, readiness: TaskReadiness.READINESS_SUSPENDED },
      })
    })
    const after = (ms: number) => downtimeProblems(c.store.view(), c.clock.now() + ms)
    t.deepEqual(after(limitMs - 1000), [])
    t.like(after(limitMs + 1000), [
      { kind: 'backup_downtime', isCritical: true, remedy: 'to resume it now: shoal backup cancel db' },
    ])
  }
})

test('a restore is a remedy only for a volume that has a backup', async (t) => {
  for (const hasBackup of [false, true]) {
    const c = await setUp(t)
    if (hasBackup) await c.backUp()
    await c.setDown('w1')
    const view = c.store.view()
    const { remedy } = nodeUnavailability(new VolumeIndex(view), 'db', view.get('node', 'w1')!)!
    t.deepEqual(remedy.match(/(?<=shoal volume )[^`]+/g), [...(hasBackup ? ['restore --force db'] : []), 'abandon db'])
  }
})

test('a failed backup stays a problem during a restore', async (t) => {
  const c = await setUp(t)
  c.answer = { failure: { kind: 'unavailable', code: 'diskFull', message: 'no space left' } }
  await c.backUp()
  c.answers.stageVolume = null
  await c.restore()
  t.regex(c.problems().join(), /^backup_failed/)
})
