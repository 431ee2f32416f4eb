import test from 'ava'
import { BackupJob, BackupResult, BackupRun, BackupSnapshot } from '#proto'
import { chooseSnapshot } from '../../../src/manager/backups/jobs.js'
import { inJobOrder, misdatedWarnings } from '../../../src/manager/backups/order.js'
import { MINUTE, SNAPSHOT, testBackups } from './script.js'

const DAY = 24 * 60 * MINUTE
const backup = (id: string, day: number, sequenceMin = 0) =>
  BackupSnapshot.create({ id, timeMs: day * DAY, sequenceMin })

testBackups(
  "a restore takes the job's last backup, although an older node has given an earlier one a later time",
  async (t, c) => {
    await c.addTarget()
    await c.deploy({})
    const listed: BackupSnapshot[] = []
    for (const [id, aheadMs] of [
      ['aaaa', 30 * MINUTE],
      ['bbbb', 0],
    ] as const) {
      const snapshot = { ...SNAPSHOT, id, timeMs: c.now() + aheadMs }
      c.answers.backupVolume = { result: BackupResult.create({ snapshots: [snapshot] }) }
      listed.unshift(snapshot)
      c.setBackups(listed)
      await c.backUp()
      await c.wait(MINUTE)
    }
    t.like(await c.restore(), { runs: [{ run: { snapshot: { id: 'bbbb' } } }] })
  },
)

test('in a restored swarm, backups that its job does not know stay the latest, unless they are misdated', (t) => {
  const listed = [backup('known', 1), backup('later', 2), backup('misdated', 30), backup('latest', 3, 30 * DAY + 1)]
  const job = BackupJob.create({ lastBackup: BackupRun.create({ snapshot: listed[0]! }) })
  t.deepEqual(
    inJobOrder(listed, job, 4 * DAY).map((s) => s.id),
    ['misdated', 'known', 'later', 'latest'],
  )
  t.deepEqual(
    listed.map((s) => misdatedWarnings(s, 4 * DAY).length),
    [0, 0, 1, 0],
  )
})

test('a backup from a clock that was behind is the latest, but is not taken for an earlier time', (t) => {
  const all = [backup('before', 10), backup('behind', 1, 10 * DAY + 1)]
  t.deepEqual(
    [0, 11 * DAY].map((atMs) => chooseSnapshot(all, { atMs }, '').id),
    ['behind', 'before'],
  )
})
