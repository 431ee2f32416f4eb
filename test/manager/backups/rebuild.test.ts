// Which backups a rebuild restores.

import test from 'ava'
import { BackupResult } from '#proto'
import { newObjectId } from '../../../src/common/index.js'
import { checkOtherClusters } from '../../../src/manager/backups/other-clusters.js'
import { planRebuild } from '../../../src/manager/backups/rebuild.js'
import { type BackupScript, MINUTE, SNAPSHOT, testBackups, withBackups } from './script.js'

function rebuild(old: BackupScript, key: string): ReturnType<typeof planRebuild> {
  const saved = old.savedState()
  const access = { url: '/mnt/b', key, credentials: {} }
  return planRebuild(saved, { access, atMs: 0, isReadOnly: false, restoresVolumes: true, nowMs: 0, newId: newObjectId })
}

test.serial("a rebuild restores the volume that the service used, not a later backup of another node's", async (t) => {
  const stray = { ...SNAPSHOT, id: 'ffff', timeMs: 2000, nodeId: 'w2' }
  const { state } = await withBackups(async (old) => {
    const key = await old.addTarget()
    await old.deploy({})
    await old.addVolume('w2', 'db')
    old.answers.backupVolume = { result: BackupResult.create({ snapshots: [stray] }) }
    await old.backUp({ volumes: ['db'], node: 'w2' })
    return rebuild(old, key)
  })
  await withBackups(async (c) => {
    c.setBackups([SNAPSHOT, stray])
    await c.addVolume('w2', 'db')
    for (const name of ['w1', 'w2']) await c.disconnect(name)
    await c.importState(state)
    t.is(c.last('stageVolume').operation.stageVolume!.snapshot?.id, SNAPSHOT.id)
  })
})

testBackups('a rebuild warns before it restores a backup that has shrunk', async (t, old) => {
  const key = await old.addTarget()
  await old.deploy({})
  await old.backUp()
  t.deepEqual(rebuild(old, key).plan.warnings, [])
  const shrinkage = { previous: { ...SNAPSHOT, sizeBytes: 589_000 }, sizeBytes: 7, timeMs: 2000 }
  old.answers.backupVolume = {
    result: BackupResult.create({ snapshots: [{ ...SNAPSHOT, id: 'ffff', timeMs: 2000 }], shrinkage }),
  }
  await old.backUp()
  t.regex(rebuild(old, key).plan.warnings.join(), /^db: the backup has shrunk .* restore --snapshot abcd db/)
})

test('the empty state of a new cluster that was given the target is not rebuilt in place of the old one', (t) => {
  const state = (clusterId: string, day: number) => ({ ...SNAPSHOT, clusterId, timeMs: Date.UTC(2026, 0, day) + 500 })
  const all = [state('old', 1), state('old', 2), state('new', 3)]
  const choice = 'for cluster old, use --at 2026-01-02T00:00:00Z'
  t.throws(() => checkOtherClusters(all, all[2]!, { atMs: 0, hasServices: false }), {
    message: `the latest state is of cluster new, which had no services: ${choice}`,
  })
  const warnings = [`the target also has the backups of another cluster: ${choice}`]
  t.deepEqual(checkOtherClusters(all, all[2]!, { atMs: 0, hasServices: true }), warnings)
  t.deepEqual(checkOtherClusters(all, all[2]!, { atMs: Date.UTC(2026, 0, 3), hasServices: false }), warnings)
  t.deepEqual(checkOtherClusters(all, all[1]!, { atMs: Date.UTC(2026, 0, 2), hasServices: true }), [])
  t.deepEqual(checkOtherClusters(all.slice(2), all[2]!, { atMs: 0, hasServices: false }), [])
})

for (const [restoresVolumes, delayMs, expected] of [
  [true, MINUTE, ['volume', 'state']],
  [false, MINUTE, ['state']],
  [true, 31 * MINUTE, []],
] as const)
  testBackups(
    `${delayMs} ms after a rebuild ${restoresVolumes ? 'with' : 'without'} volumes, only the first backups remove locks, of: ${expected.join(', ') || 'nothing'}`,
    async (t, c) => {
      const access = { url: '/mnt/b', key: await c.addTarget(), credentials: {} }
      await c.deploy({})
      await c.backUp()
      await c.wait(MINUTE)
      const saved = c.savedState()
      const options = { access, atMs: 0, isReadOnly: false, restoresVolumes, nowMs: c.now(), newId: newObjectId }
      const { state } = planRebuild(saved, options)
      await c.store.update((tx) => {
        for (const { id, rebuiltMs } of state.backupJobs)
          tx.update('backupJob', { ...tx.get('backupJob', id)!, rebuiltMs })
      })
      await c.wait(delayMs)
      for (const _ of ['first', 'second']) {
        await c.backUp()
        await c.wait(MINUTE)
      }
      const unlocked = c.received.flatMap(({ operation: { backupVolume, backupState } }) =>
        backupVolume?.removeLocks ? ['volume'] : backupState?.removeLocks ? ['state'] : [],
      )
      t.deepEqual(unlocked, [...expected])
    },
  )
